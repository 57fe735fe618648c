"""What a server's notifier may do. Pure; each function named `authorize…` raises ForbiddenError or returns.

The notifier talks to an address outside the cluster, so it gets only what it needs:

- It reads the kinds that diagnoses read.
- Of Secrets, it reads the one that holds the settings of notifications. Of all others, it sees only an
  outline without any secret value.
- It writes only its own state: the ConfigMaps that list what it has reported, and its identity Lease.
  It reads no other ConfigMap.

It has a component's certificate, because apiservers that do not know this role accept that too.
"""

from __future__ import annotations

from contextlib import suppress

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.coordination_pb2 import Lease
from h9s.api.cluster import notifications
from h9s.api.kinds import Kind, find_kind, kind_of
from h9s.client.election import NAMESPACE as STATE_NAMESPACE
from h9s.errors import ForbiddenError, InvalidError
from h9s.monitoring.certificates import split
from h9s.pki import Identity

_CONFIG_MAP = kind_of(ConfigMap)
_LEASE = kind_of(Lease)
#: A test compares these with the kinds that `h9s.diagnosis` uses.
READABLE_KINDS = frozenset(
    find_kind(name)
    for names in (
        "Namespace Node Event Lease Secret ClusterSettings Maintenance Sync",
        "Pod ReplicationController ReplicaSet Deployment StatefulSet DaemonSet Job CronJob",
        "ResourceQuota PodDisruptionBudget HorizontalPodAutoscaler PriorityClass",
        "Service EndpointSlice Ingress IngressClass NetworkPolicy ClusterNetwork",
        "PersistentVolume PersistentVolumeClaim StorageClass ReplicatedVolume ClaimSnapshot ClaimRestore",
        "BackupTarget ClusterBackup BackupRestore SnapshotGroup GroupRestore ImagePull StackUpdate",
    )
    for name in names.split()
)
#: How the names of its own objects begin.
_OWN_PREFIXES = {_CONFIG_MAP: notifications.STATE_PREFIX, _LEASE: f"{notifications.NOTIFIER}-"}
_METHODS = frozenset(
    {
        *("Get", "List", "Watch", "Revisions"),
        *("Commit", "CommitStream", "KeepAlive"),
        *("Status", "Certificates", "RenewCertificate"),
    }
)
_TLS_TYPE, _CERTIFICATE_KEY = "kubernetes.io/tls", "tls.crt"


def authorize_method(notifier: Identity, method: str) -> None:
    """Check a call of a gRPC method."""
    if method not in _METHODS:
        raise _forbidden(notifier, f"call {method}")


def authorize_read(notifier: Identity, kind: Kind | None, key: api_pb2.ObjectKey) -> None:
    """Check a read. A read of all kinds (None) is allowed, because it leaves out the unreadable ones."""
    if kind is None or kind in READABLE_KINDS or _is_own(kind, key.namespace, key.name):
        return
    raise _forbidden(notifier, f"read {kind.plural}")


def authorize_operation(notifier: Identity, kind: Kind, namespace: str, name: str) -> None:
    """Check an operation of a Commit. That includes a mere precondition, whose answer shows the object."""
    if not _is_own(kind, namespace, name):
        raise _forbidden(notifier, f"write {kind.singular} {name!r}")


def authorize_keep_alive(notifier: Identity, lease: str) -> None:
    """Check that the identity Lease is a notifier's."""
    authorize_operation(notifier, _LEASE, STATE_NAMESPACE, lease)


def visible_part(secret: Secret) -> Secret:
    """Return what the notifier sees of a Secret.

    It sees all of the Secret with its settings. Of another Secret, it sees the name, the type, the names of
    the keys, and the certificates that a TLS Secret shows to every visitor.
    """
    metadata = secret.metadata
    if (metadata.namespace, metadata.name) == (notifications.NAMESPACE, notifications.NAME):
        return secret
    outline = Secret(metadata=metadata, type=secret.type, data=dict.fromkeys(secret.data, b""))
    # `kubectl apply` keeps the whole Secret in an annotation.
    outline.metadata.ClearField("annotations")
    if secret.type == _TLS_TYPE:
        # Some people put the private key into the same file. A file without a certificate stays empty.
        with suppress(InvalidError):
            outline.data[_CERTIFICATE_KEY] = b"".join(split(secret.data.get(_CERTIFICATE_KEY, b"")))
    return outline


def _is_own(kind: Kind, namespace: str, name: str) -> bool:
    return kind in _OWN_PREFIXES and namespace == STATE_NAMESPACE and name.startswith(_OWN_PREFIXES[kind])


def _forbidden(notifier: Identity, action: str) -> ForbiddenError:
    return ForbiddenError(f"{notifier.role} {notifier.name!r} may not {action}")
