"""What a message says, as fields that programs can read. Messages are for people, and may be reworded.

Kubernetes' reasons are too coarse for a diagnosis, and its statuses have no room for more. So an error
carries its details to the component that records an event, and the event has them as annotations. Readers
must expect to find none: events expire, and older versions write no details.

The detail `fault` is the code of an error. `Details` has the details that events carry too. An error may have
further ones, which docs/reference/extensions.md lists.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple, TypeVar

from h9s._pb.core_pb2 import Event
from h9s.errors import H9sError

E = TypeVar("E", bound=H9sError)

#: An event's annotation is this prefix and the name of a field. Neither ever changes.
PREFIX = "details.h9s.io/"
_LONGEST_FIELD = 1000


class Fault(StrEnum):
    """The code of something that went wrong. The values are stored and sent between versions, so they never
    change. The comments below say what the other fields of `Details`, such as `value`, hold for a code."""

    #: These are about the object with `kind` and `name`. `value` is the key, or the limits of the quota.
    NOT_FOUND = "NotFound"
    KEY_NOT_FOUND = "KeyNotFound"
    NOT_BOUND = "NotBound"
    GETTING_VOLUME = "GettingVolume"
    QUOTA_EXCEEDED = "QuotaExceeded"
    NOT_ADMITTED = "NotAdmitted"

    WEBHOOK_FAILED = "WebhookFailed"
    #: A backup target would refuse any other upload from the same machine too.
    TARGET_UNUSABLE = "TargetUnusable"
    #: A restore would replace what exists, and was not told to.
    WOULD_REPLACE = "WouldReplace"
    # An autoscaler needs a resource request that a container does not have.
    REQUEST_MISSING = "RequestMissing"
    #: `value` is the command.
    COMMAND_NOT_FOUND = "CommandNotFound"
    #: The howbelet stops `container` although it has not failed, for example for a restore.
    INTERRUPTED = "Interrupted"

    REGISTRY_UNREACHABLE = "RegistryUnreachable"
    RATE_LIMITED = "RateLimited"
    #: The registry answers with an error of its own, such as 503.
    REGISTRY_FAILING = "RegistryFailing"
    PULL_DENIED = "PullDenied"
    IMAGE_NOT_FOUND = "ImageNotFound"
    PINNED_IMAGE_GONE = "PinnedImageGone"
    # A node that runs pods as plain processes has no program for the image.
    NO_PROGRAM = "NoProgram"
    #: The disk of a node's images has no room for an image.
    NO_ROOM = "NoRoom"
    #: The image is built for an architecture that the node cannot run.
    WRONG_PLATFORM = "WrongPlatform"

    #: The apiserver does not know the kind `kind`, or the protobuf message `value`.
    UNKNOWN_KIND = "UnknownKind"
    UNKNOWN_MESSAGE = "UnknownMessage"
    #: Nothing can be created in the namespace `name`.
    NAMESPACE_NOT_FOUND = "NamespaceNotFound"
    NAMESPACE_TERMINATING = "NamespaceTerminating"
    #: The apiserver has no key with which it could encrypt a Secret.
    NO_SECRET_KEY = "NoSecretKey"
    #: A PodDisruptionBudget does not allow the eviction.
    DISRUPTION_BUDGET = "DisruptionBudget"
    TOO_MANY_FAILED_SIGN_INS = "TooManyFailedSignIns"
    #: A cluster that was restored from a backup has replaced that of the server, or that of the caller.
    SERVER_REPLACED = "ServerReplaced"
    CALLER_OUTDATED = "CallerOutdated"
    #: Why a gateway is not ready.
    NO_LEADER = "NoLeader"
    NO_APISERVER = "NoApiserver"

    #: A client finds these itself when it cannot connect.
    CONNECTION_REFUSED = "ConnectionRefused"
    CONNECTION_CLOSED = "ConnectionClosed"
    HANDSHAKE_FAILED = "HandshakeFailed"
    #: The TCP connection was established, but gRPC's time for the handshakes ran out.
    HANDSHAKE_TOO_SLOW = "HandshakeTooSlow"
    OTHER_PROTOCOL = "OtherProtocol"
    OTHER_AUTHORITY = "OtherAuthority"
    OTHER_SERVER_NAME = "OtherServerName"
    CERTIFICATE_EXPIRED = "CertificateExpired"
    CERTIFICATE_NOT_YET_VALID = "CertificateNotYetValid"


class Check(StrEnum):
    """A check that can fail while a container runs. The values are stored, so they never change."""

    STARTUP = "Startup"
    LIVENESS = "Liveness"
    READINESS = "Readiness"
    HEALTH = "Health"
    POST_START = "PostStart"


CHECK_NAMES: Mapping[str, str] = {
    Check.STARTUP: "startup probe",
    Check.LIVENESS: "liveness probe",
    Check.READINESS: "readiness probe",
    Check.HEALTH: "health check",
    Check.POST_START: "postStart hook",
}


class Details(NamedTuple):
    """The facts behind one message.

    Any field may be empty, and a newer version may write a fault or a check that this one lacks.
    """

    fault: str = ""
    kind: str = ""
    name: str = ""
    value: str = ""
    container: str = ""
    check: str = ""
    #: The reason with which the container waits because of this.
    waiting: str = ""
    #: Words for people, which programs only quote: `text` is the cause alone, and `advice` is what to do.
    text: str = ""
    advice: str = ""

    @classmethod
    def of_event(cls, event: Event) -> Details:
        """Return the details in an event's annotations."""
        return cls._read(event.metadata.annotations, PREFIX)

    @classmethod
    def of_error(cls, error: H9sError) -> Details:
        """Return the details of an error, or else those of the first error in its chain of causes that has
        any. Details without a text get the error's message as their text."""
        source = error
        details = cls._read(source.details, "")
        while not any(details) and isinstance(source.__cause__, H9sError):
            source = source.__cause__
            details = cls._read(source.details, "")
        return details._replace(text=details.text or error.message)

    @classmethod
    def _read(cls, fields: Mapping[str, str], prefix: str) -> Details:
        return cls(*(fields.get(prefix + name, "") for name in cls._fields))

    def written(self, prefix: str = "") -> dict[str, str]:
        """Return the fields that are set, each cut to a limited length."""
        return {prefix + name: value[:_LONGEST_FIELD] for name, value in self._asdict().items() if value}

    def attach_to(self, error: E) -> E:
        """Attach the details to an error, and return the error."""
        return error.with_details(**self.written())


NO_DETAILS = Details()
