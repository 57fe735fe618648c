"""The leader answers approved CertificateSigningRequests, and deletes old ones.

This runs in the apiservers instead of a controller, because they have the CA's key and write Users. Each
certificate names a User, which is created if it is missing, so it can be revoked like any user's certificate.
"""

from __future__ import annotations

import asyncio
import copy
import logging
import math
from collections.abc import Mapping
from typing import cast

from h9s import pki
from h9s._pb.access_pb2 import IssueCertificateRequest, User
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.api import conditions
from h9s.api.access import certificate_requests
from h9s.api.access.certificate_requests import APPROVED, DENIED, FAILED, LONGEST_SECONDS
from h9s.api.kinds import kind_of
from h9s.api.objects import decode
from h9s.apiserver.audit.log import AuditLog
from h9s.apiserver.auth.credentials import certificate_attributes
from h9s.apiserver.auth.server_certificate import ServerIdentity
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.stored_objects import find
from h9s.client import operations
from h9s.clock import Clock
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import (
    AlreadyExistsError,
    ConflictError,
    ForbiddenError,
    H9sError,
    InvalidError,
    NotFoundError,
)
from h9s.store.model import KeyValue
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

_KIND = kind_of(CertificateSigningRequest)
_LOOK_SECONDS = 0.5
_RETRY_SECONDS = 2.0
#: How long a request is kept after its answer, as in Kubernetes.
_ANSWERED_SECONDS = 3600
#: How long it is kept without an answer.
_UNANSWERED_SECONDS = 24 * 3600
#: Requests between two pauses for the event loop.
_SLICE = 200


class Signer:
    """Answers approved CertificateSigningRequests and deletes old ones, while this replica leads."""

    def __init__(
        self, store: Store, committer: Committer, *, identity: ServerIdentity, audit: AuditLog, clock: Clock
    ) -> None:
        self._store = store
        self._committer = committer
        self._identity = identity
        self._audit = audit
        self._clock = clock
        #: The stored requests of the last check, and when there is something to do for them.
        self._checked: Mapping[str, KeyValue] | None = None
        self._due = math.inf

    async def run(self) -> None:
        """Check periodically, until cancelled."""
        while True:
            await sleep_until_next(_LOOK_SECONDS)
            await self.check()

    async def check(self) -> None:
        """Do what is due for all requests."""
        # `group` returns the same object for as long as no request changes, so `is` tells whether one has.
        stored = self._store.view().group(f"{_KIND.key_prefix}/")
        if not self._store.leadership().ready or (stored is self._checked and self._clock.wall() < self._due):
            return
        self._checked, self._due = stored, math.inf
        for count, found in enumerate(stored.values(), 1):
            request = cast("CertificateSigningRequest", decode(_KIND, found.value, found.mod_revision))
            try:
                if self._clock.wall() >= (end := _end_of(request)):
                    await self._committer.commit_own(operations.delete_unchanged(request))
                elif _awaits_answer(request):
                    await self._answer(request)
                self._due = min(self._due, end)
            except H9sError as error:
                if not isinstance(error, AlreadyExistsError | ConflictError | NotFoundError):
                    logger.warning("cannot handle the request %s: %s", request.metadata.name, error.message)
                self._due = min(self._due, self._clock.wall() + _RETRY_SECONDS)
            if not count % _SLICE:
                await asyncio.sleep(0)

    async def _answer(self, request: CertificateSigningRequest) -> None:
        try:
            await self._issue(copy.deepcopy(request))
        except (InvalidError, ForbiddenError) as error:
            request.status.conditions.add(
                type=FAILED, status="True", reason="SignerValidationFailure", message=error.message
            )
            await self._committer.commit_own(operations.update_status(request))

    async def _issue(self, request: CertificateSigningRequest) -> None:
        wanted = certificate_requests.requested_user(request)
        name = wanted.metadata.name
        if find(self._store.view(), User, "", name) is None:
            # The User is created first, because the certificate needs its uid. That happens only if the
            # request is still stored and unchanged.
            await self._committer.commit_own(operations.unchanged(request), operations.create(wanted))
        user = find(self._store.view(), User, "", name)
        if user is None or user.metadata.HasField("deletion_timestamp"):
            raise InvalidError(f"the user {name!r} has been revoked")
        # The certificate would have the groups of the User, but the approver has seen only those of the
        # request.
        if {*user.spec.groups} != {*wanted.spec.groups}:
            raise InvalidError(
                f"the user {name!r} exists, with other groups than the request's organizations (O): "
                f"compare `howbectl get user {name}`"
            )
        request.status.certificate = pki.sign_csr(
            self._identity.current.ca,
            request.spec.request,
            common_name=name,
            organization=pki.ROLE_USER,
            uid=user.metadata.uid,
            days=min(request.spec.expiration_seconds or LONGEST_SECONDS, LONGEST_SECONDS) / pki.DAY_SECONDS,
            is_approved=True,
            clock=self._clock,
        )
        await self._committer.commit_own(operations.update_status(request))
        issued = certificate_attributes(IssueCertificateRequest(user=name))
        self._audit.record(SYSTEM, issued, certificateSigningRequest=request.metadata.name)


def _awaits_answer(request: CertificateSigningRequest) -> bool:
    status = request.status
    is_open = not status.certificate and not conditions.is_true(status.conditions, FAILED)
    return (
        is_open and conditions.is_true(status.conditions, APPROVED) and certificate_requests.is_ours(request)
    )


def _end_of(request: CertificateSigningRequest) -> float:
    """Return when the request is to be deleted, in seconds since 1970."""
    status = request.status
    if request.metadata.HasField("deletion_timestamp"):
        return math.inf
    for name in (DENIED, FAILED, APPROVED):
        if condition := conditions.get(status.conditions, name):
            is_answered = name != APPROVED or status.certificate
            return condition.last_update_time.seconds + (
                _ANSWERED_SECONDS if is_answered else _UNANSWERED_SECONDS
            )
    return request.metadata.creation_timestamp.seconds + _UNANSWERED_SECONDS
