"""Creates the StorageClasses of the built-in provisioners, and creates them again if they are deleted."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import ClassVar

from h9s._pb import meta_pb2, volumes_pb2
from h9s.api.volumes import replication, storage
from h9s.client import operations
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision


def decide(name: str, classes: Collection[volumes_pb2.StorageClass]) -> Decision:
    """Create the class if it is missing. Changes by users are kept."""
    if any(each.metadata.name == name for each in classes):
        return NOTHING_TO_DO
    new = _BUILT_IN[name]()
    default = storage.default_class(classes)
    if default is not None and default.provisioner == replication.PROVISIONER:
        # The user has made a replicated class the default. The newest default class wins, so if the new class
        # were a default too, new claims would silently get one copy instead of two.
        new.metadata.annotations.pop(storage.IS_DEFAULT_CLASS, None)
    return Decision((operations.create(new),))


def local_path_class() -> volumes_pb2.StorageClass:
    """Return the class of local volumes as it is created. It is the default class."""
    return volumes_pb2.StorageClass(
        metadata=meta_pb2.ObjectMeta(
            name=storage.LOCAL_PATH_CLASS, annotations={storage.IS_DEFAULT_CLASS: "true"}
        ),
        provisioner=storage.LOCAL_PATH,
        reclaim_policy="Delete",
        volume_binding_mode=storage.WAIT_FOR_FIRST_CONSUMER,
    )


def replicated_class() -> volumes_pb2.StorageClass:
    """Return the class of replicated volumes as it is created."""
    return volumes_pb2.StorageClass(
        metadata=meta_pb2.ObjectMeta(name=replication.CLASS),
        provisioner=replication.PROVISIONER,
        reclaim_policy="Delete",
        volume_binding_mode=storage.WAIT_FOR_FIRST_CONSUMER,
        allow_volume_expansion=True,
    )


_BUILT_IN = {storage.LOCAL_PATH_CLASS: local_path_class, replication.CLASS: replicated_class}


class StorageClassController(Controller[str]):
    """Creates the built-in StorageClasses that are missing. Its keys are their names."""

    name: ClassVar[str] = "storageclass"
    workers: ClassVar[int] = 1

    def watches(self) -> Sequence[Watch[str]]:
        return (Watch(self._cluster.storage_classes, lambda _old, _new: _BUILT_IN),)

    def initial_keys(self) -> Iterable[str]:
        return _BUILT_IN

    async def decide(self, key: str) -> Decision:
        return decide(key, self._cluster.storage_classes.items())
