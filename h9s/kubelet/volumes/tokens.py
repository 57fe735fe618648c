"""The service account tokens in the volumes of this node's pods: requests them, and renews them in time.

A token is replaced only by a newer one, so a pod keeps its token while the apiservers are unavailable.
"""

from __future__ import annotations

import asyncio
import base64
import json
import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import NoReturn, Protocol

from h9s._pb import access_pb2, config_pb2, core_pb2
from h9s.api.access.token_volume import ROOT_CA_KEY
from h9s.client.client import Client
from h9s.concurrency.periods import sleep_until_next
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, UnavailableError
from h9s.kubelet.containers.environment import TokenSpec

logger = logging.getLogger(__name__)

#: As in Kubernetes, a token is renewed after this part of its life.
_RENEWED_AFTER = 0.8
#: A token is renewed at this age at the latest.
_MAX_AGE_SECONDS = 24 * 3600.0
_CHECK_SECONDS = 2.0
#: How long a request may take: longer than an election.
_TIMEOUT_SECONDS = 10.0
_MAX_RETRY_SECONDS = 30.0


class TokenReader(Protocol):
    """Gives the volumes of pods what they need to reach the API."""

    def root_ca(self, uid: str) -> config_pb2.ConfigMap:
        """Return what the ConfigMap kube-root-ca.crt has, without reading it. Until `release`, the pod is
        told of a change of the CA in the same way as of a new token."""
        ...

    async def get(self, pod: core_pb2.Pod, spec: TokenSpec, *, stored: Callable[[], bytes]) -> bytes:
        """Return the pod's newest token; it is renewed until `release`. `stored` reads the one that an
        earlier howbelet has written, b"" if there is none. Raises H9sError while there is no token."""
        ...

    def release(self, uid: str) -> None:
        """Stop renewing the tokens of a pod that needs them no more."""
        ...


@dataclass
class _Token:
    """One token of a pod. `value` is empty if there is none yet, and then `error` says why. The next request
    is due `wait_seconds` after `asked_at`, or when the cluster's CA certificates differ from `ca`."""

    pod: core_pb2.Pod
    spec: TokenSpec
    value: bytes
    error: H9sError | None = None
    ca: bytes = b""
    asked_at: float = 0.0
    wait_seconds: float = 0.0


class ServiceAccountTokens:
    """The `TokenReader` that asks the apiservers. It renews nothing before `run`."""

    def __init__(self, client: Client, *, on_change: Callable[[str], None]) -> None:
        """Create the object. `on_change` is called with the uid of a pod that has a new token, or gets other
        CA certificates."""
        self._client = client
        self._on_change = on_change
        self._tokens: dict[str, dict[TokenSpec, _Token]] = {}

    def root_ca(self, uid: str) -> config_pb2.ConfigMap:
        self._tokens.setdefault(uid, {})
        return config_pb2.ConfigMap(binary_data={ROOT_CA_KEY: self._client.config.ca})

    async def get(self, pod: core_pb2.Pod, spec: TokenSpec, *, stored: Callable[[], bytes]) -> bytes:
        of_pod = self._tokens.setdefault(pod.metadata.uid, {})
        token = of_pod.get(spec)
        if token is None:
            # A stored token is due at once: the cluster's CA may have changed meanwhile.
            token = _Token(pod, spec, stored())
            if not token.value or _has_expired(token.value, self._client.clock.wall()):
                await self._request(token)
            of_pod[spec] = token
        if not token.value and token.error is not None:
            raise token.error.with_traceback(None)
        return token.value

    def release(self, uid: str) -> None:
        self._tokens.pop(uid, None)

    async def run(self) -> NoReturn:
        """Renew tokens, and ask again for those that are missing, until cancelled."""
        known_ca = self._client.config.ca
        while True:
            await sleep_until_next(_CHECK_SECONDS)
            now, ca = self._client.clock.wall(), self._client.config.ca
            if ca != known_ca:
                known_ca = ca
                for uid in self._tokens:
                    self._on_change(uid)
            # This goes by the wall clock, which goes on while the machine sleeps, and may be set back.
            due = [
                token
                for of_pod in self._tokens.values()
                for token in of_pod.values()
                if token.ca != ca or not 0 <= now - token.asked_at < token.wait_seconds
            ]
            await asyncio.gather(*map(self._renew, due))

    async def _renew(self, token: _Token) -> None:
        was_failing = token.error is not None
        await self._request(token)
        pod = token.pod.metadata
        if token.error is not None and not was_failing:
            logger.warning(
                "cannot renew the token of pod %s/%s: %s", pod.namespace, pod.name, token.error.message
            )
        if token.error is None and pod.uid in self._tokens:
            self._on_change(pod.uid)

    async def _request(self, token: _Token) -> None:
        token.ca, token.asked_at = self._client.config.ca, self._client.clock.wall()
        try:
            token.value = await self._create(token.pod, token.spec)
        except H9sError as error:
            doubled = 2 * token.wait_seconds if token.error is not None else 1.0
            token.error, token.wait_seconds = error, min(doubled, _MAX_RETRY_SECONDS)
        else:
            token.error = None
            token.wait_seconds = min(token.spec.expiration_seconds * _RENEWED_AFTER, _MAX_AGE_SECONDS)

    async def _create(self, pod: core_pb2.Pod, spec: TokenSpec) -> bytes:
        metadata = pod.metadata
        try:
            async with time_limit(_TIMEOUT_SECONDS):
                answer = await self._client.access.create_token(
                    pod.spec.service_account_name or "default",
                    metadata.namespace,
                    audiences=[spec.audience] if spec.audience else [],
                    expiration_seconds=spec.expiration_seconds,
                    bound_object=access_pb2.BoundObject(kind="Pod", name=metadata.name, uid=metadata.uid),
                )
        except TimeoutError:
            raise UnavailableError("the apiservers are unavailable") from None
        return answer.token.encode()


def _has_expired(token: bytes, now: float) -> bool:
    """Return whether a token has expired, by what the JWT says of itself. One that cannot be read is replaced
    by the next renewal."""
    try:
        claims = json.loads(base64.urlsafe_b64decode(token.split(b".")[1] + b"=="))
        return bool(claims["exp"] <= now)
    except (LookupError, TypeError, ValueError):
        return False
