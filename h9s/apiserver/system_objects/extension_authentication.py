"""The leader keeps the ConfigMap from which the servers of aggregated APIs learn how to recognize gateways.

It has the key `requestheader-client-ca-file`, but deliberately not the key `client-ca-file`. With the latter,
these servers would take the common name of any certificate of the cluster for a user: also that of a node, or
of a user who is revoked.
"""

from __future__ import annotations

import json
import logging

from h9s._pb import meta_pb2
from h9s._pb.config_pb2 import ConfigMap
from h9s.api.access import front_proxy
from h9s.apiserver.auth.server_certificate import ServerIdentity
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.stored_objects import find
from h9s.client import operations
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import H9sError
from h9s.pki import FRONT_PROXY_NAME
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

_NAMESPACE, _NAME = "kube-system", "extension-apiserver-authentication"
_LOOK_SECONDS = 2.0
#: The ConfigMap has each of these values as a JSON list with one item.
_LISTS = {
    "requestheader-allowed-names": FRONT_PROXY_NAME,
    "requestheader-username-headers": front_proxy.USER_HEADER,
    "requestheader-uid-headers": front_proxy.UID_HEADER,
    "requestheader-group-headers": front_proxy.GROUP_HEADER,
    "requestheader-extra-headers-prefix": front_proxy.EXTRA_PREFIX,
}
_FIXED = {key: json.dumps([value]) for key, value in _LISTS.items()}


class ExtensionAuthentication:
    """Keeps the ConfigMap as it should be. It does nothing on a follower."""

    def __init__(self, store: Store, committer: Committer, identity: ServerIdentity) -> None:
        self._store = store
        self._committer = committer
        self._identity = identity
        self._last_warning = ""

    async def run(self) -> None:
        """Check periodically, until cancelled."""
        while True:
            await sleep_until_next(_LOOK_SECONDS)
            await self.check()

    async def check(self) -> None:
        """Create the ConfigMap, or correct it."""
        if not self._store.leadership().ready:
            return
        data = {**_FIXED, "requestheader-client-ca-file": self._identity.current.ca.certificate.decode()}
        current = find(self._store.view(), ConfigMap, _NAMESPACE, _NAME)
        if current is None:
            metadata = meta_pb2.ObjectMeta(namespace=_NAMESPACE, name=_NAME)
            operation = operations.create(ConfigMap(metadata=metadata, data=data))
        elif dict(current.data) == data:
            return
        else:
            operation = operations.update(ConfigMap(metadata=current.metadata, data=data))
        try:
            await self._committer.commit_own(operation)
        except H9sError as error:
            if error.message != self._last_warning:
                self._last_warning = error.message
                logger.warning("cannot write the ConfigMap %s: %s", _NAME, error.message)
