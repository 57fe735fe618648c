"""Publishes the cluster's certificate authorities in every namespace, as the ConfigMap kube-root-ca.crt."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import config_pb2, meta_pb2
from h9s.api.access.token_volume import ROOT_CA_CONFIG_MAP, ROOT_CA_KEY
from h9s.client import operations
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision

#: How often to check, in seconds, whether the authorities have changed.
_CHECK_SECONDS = 60.0


def decide(found: config_pb2.ConfigMap | None, *, namespace: str, ca: str) -> Decision:
    """Create the ConfigMap, or correct its data."""
    if found is None:
        metadata = meta_pb2.ObjectMeta(name=ROOT_CA_CONFIG_MAP, namespace=namespace)
        missing = config_pb2.ConfigMap(metadata=metadata, data={ROOT_CA_KEY: ca})
        return Decision((operations.create(missing),), requeue_after=_CHECK_SECONDS)
    if dict(found.data) == {ROOT_CA_KEY: ca}:
        return Decision(requeue_after=_CHECK_SECONDS)
    changed = copy.deepcopy(found)
    changed.ClearField("data")
    changed.ClearField("binary_data")
    changed.data[ROOT_CA_KEY] = ca
    return Decision((operations.update(changed),), requeue_after=_CHECK_SECONDS)


class RootCaPublisher(Controller[str]):
    """Keeps the ConfigMap kube-root-ca.crt in every namespace. Its keys are the names of namespaces."""

    name: ClassVar[str] = "root-ca-cert-publisher"

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._cluster.namespaces, lambda _old, new: () if new is None else (new.metadata.name,)),
            Watch(self._cluster.config_maps, _keys_of_changed),
        )

    async def decide(self, key: str) -> Decision:
        # The authorities that are trusted now; none in a cluster without TLS.
        ca = self._client.config.ca.decode()
        if not ca or not self._cluster.is_active_namespace(key):
            return NOTHING_TO_DO
        return decide(self._cluster.config_maps.get(key, ROOT_CA_CONFIG_MAP), namespace=key, ca=ca)


def _keys_of_changed(old: config_pb2.ConfigMap | None, _new: config_pb2.ConfigMap | None) -> Iterable[str]:
    return (old.metadata.namespace,) if old is not None and old.metadata.name == ROOT_CA_CONFIG_MAP else ()
