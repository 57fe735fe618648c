"""Creates the service account `default` in every namespace, and creates it again if it is deleted."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.client import operations
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision

DEFAULT = "default"


def decide(
    namespace: core_pb2.Namespace | None, account: config_pb2.ServiceAccount | None, *, name: str
) -> Decision:
    """Create the account in the namespace `name` if it is missing."""
    if namespace is None or namespace.metadata.HasField("deletion_timestamp") or account is not None:
        return NOTHING_TO_DO
    missing = config_pb2.ServiceAccount(metadata=meta_pb2.ObjectMeta(name=DEFAULT, namespace=name))
    return Decision((operations.create(missing),))


class ServiceAccountController(Controller[str]):
    """Keeps the service account `default` in every namespace. Its keys are the names of namespaces."""

    name: ClassVar[str] = "serviceaccount"

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._cluster.namespaces, lambda _old, new: () if new is None else (new.metadata.name,)),
            Watch(self._cluster.service_accounts, _keys_of_deleted_account),
        )

    async def decide(self, key: str) -> Decision:
        cluster = self._cluster
        return decide(cluster.namespaces.get("", key), cluster.service_accounts.get(key, DEFAULT), name=key)


def _keys_of_deleted_account(
    old: config_pb2.ServiceAccount | None, new: config_pb2.ServiceAccount | None
) -> Iterable[str]:
    return (old.metadata.namespace,) if old is not None and new is None else ()
