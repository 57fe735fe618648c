"""Finds out whether deleting an object could delete data.

The garbage collector deletes whatever a deleted object owns, then whatever that owns, and so on. A sync
cannot list all kinds to follow these chains downwards. So it starts at the objects that hold data, and
follows their owners upwards. If it may not read an owner, the chain could lead anywhere, and nothing in its
reach is deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from h9s._pb.apps_pb2 import StatefulSet
from h9s._pb.core_pb2 import Pod
from h9s._pb.meta_pb2 import OwnerReference
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import ApiObject, Kind, find_kind, kind_of, kinds_named
from h9s.api.objects import object_name
from h9s.api.volumes.storage import ephemeral_claim_name
from h9s.client.client import Client
from h9s.errors import ForbiddenError, H9sError
from h9s.stacks.members import Stack, read_members, service_of

KEEPS_DATA = "a sync never deletes anything that may contain data"
_WITH_DATA = ("Namespace", "PersistentVolumeClaim", "PersistentVolume", "CustomResourceDefinition", "Node")
#: An account must be allowed to list these. Other kinds count if it may list them.
_REQUIRED = ("PersistentVolumeClaim", "PersistentVolume", "Namespace")
_OPTIONAL = (
    *("StatefulSet", "CustomResourceDefinition", "Node"),
    *("ClaimSnapshot", "SnapshotGroup", "ReplicatedVolume", "BackupTarget", "ClusterBackup"),
)


def holds_data(obj: ApiObject) -> bool:
    """Return whether deleting the object may delete data, even if it owns nothing."""
    kind = kind_of(obj)
    if isinstance(obj, StatefulSet):
        return obj.spec.persistent_volume_claim_retention_policy.when_deleted == "Delete"
    if kind.is_custom:
        # An operator may delete claims or namespaces with its object.
        return bool(obj.metadata.finalizers) or not kind.namespaced
    return kind.built_in_name in _WITH_DATA or kind.group == "h9s.io"


@dataclass
class _Owners:
    """The objects that own data, directly or through others."""

    #: By the uid of an owner: the name of an object with data that would be deleted with it.
    data: dict[str, str] = field(default_factory=dict)
    #: Why there may be more owners; "" if all are known.
    doubt: str = ""


class OwnedData:
    """Answers from one look at the cluster: it reads the owners in each namespace once."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._custom = CustomKinds()
        self._owners: dict[str, _Owners] = {}

    async def obstacle(self, objects: Iterable[ApiObject]) -> str:
        """Return why these objects must not be deleted, or "" if no data goes with them. Raises H9sError."""
        for obj in objects:
            if holds_data(obj):
                return KEEPS_DATA
            # An object in a namespace can own only objects in that namespace; one outside can own any.
            namespace = obj.metadata.namespace
            if namespace not in self._owners:
                self._owners[namespace] = await self._read_owners(namespace)
            owners = self._owners[namespace]
            if data := owners.data.get(obj.metadata.uid):
                return f"{KEEPS_DATA}, and {object_name(obj)} owns {data}, directly or through other objects"
            if owners.doubt:
                return f"{KEEPS_DATA}, and {owners.doubt}"
        return ""

    async def obstacle_to_services(self, stack: Stack, is_leaving: Callable[[str], bool]) -> str:
        """Return the `obstacle` to deleting the services that leave a stack. Their claims are not deleted.

        An error is an obstacle too, so that the rest of the stack is still deployed.
        """
        try:
            leaving = []
            for member in await read_members(self._client, stack):
                service = service_of(member)
                if service and is_leaving(service) and not isinstance(member, PersistentVolumeClaim):
                    leaving.append(member)
            return await self.obstacle(leaving)
        except H9sError as error:
            return f"{KEEPS_DATA}, and it cannot check what they own: {error.message}"

    async def _read_owners(self, namespace: str) -> _Owners:
        self._custom = CustomKinds(await self._client.access.discover())
        owners = _Owners()
        for holder in await self._holders(namespace):
            await self._add_owners_of(holder, namespace, owners)
        return owners

    async def _add_owners_of(self, holder: ApiObject, namespace: str, owners: _Owners) -> None:
        """Follow the chains of owners upwards from an object with data."""
        waiting = [holder]
        while waiting:
            dependent = waiting.pop()
            for reference in dependent.metadata.owner_references:
                if reference.uid in owners.data:
                    continue
                try:
                    owner = await self._owner(reference, dependent, namespace)
                except ForbiddenError as error:
                    owners.doubt = f"it cannot see all owners of {object_name(holder)}: {error.message}"
                    owner = None
                if _is_ephemeral(dependent, owner):
                    continue
                owners.data[reference.uid] = object_name(holder)
                if owner is not None:
                    waiting.append(owner)

    async def _holders(self, namespace: str) -> list[ApiObject]:
        """Return the objects with data in a namespace, or in the whole cluster."""
        found: list[ApiObject] = []
        built_in = [find_kind(name) for name in (*_REQUIRED, *_OPTIONAL)]
        for kind in (*built_in, *self._custom):
            if namespace and not kind.namespaced:
                continue
            try:
                # Only a StatefulSet needs more than its metadata to tell whether it holds data.
                listing = await self._client.list(
                    kind, namespace, metadata_only=kind.message is not StatefulSet
                )
            except ForbiddenError:
                if kind.built_in_name in _REQUIRED:
                    raise
            else:
                found += filter(holds_data, listing.items)
        return found

    async def _owner(
        self, reference: OwnerReference, dependent: ApiObject, namespace: str
    ) -> ApiObject | None:
        """Return an owner, or None if it is gone, or if nothing in `namespace` can own it in turn."""
        kind = self._kind_of(reference)
        if kind is None:
            return None
        if kind.namespaced:
            if not dependent.metadata.namespace:
                return None
            owner, _ = await self._client.look_up(kind, reference.name, dependent.metadata.namespace)
        elif namespace:
            return None
        else:
            owner, _ = await self._client.look_up(kind, reference.name, "")
        return owner if owner is not None and owner.metadata.uid == reference.uid else None

    def _kind_of(self, reference: OwnerReference) -> Kind | None:
        """A built-in kind is found by its name alone, because its earlier versions had other groups."""
        custom = self._custom.by_name(reference.api_version.rpartition("/")[0], reference.kind)
        return custom or next(iter(kinds_named(reference.kind)), None)


def _is_ephemeral(claim: ApiObject, owner: ApiObject | None) -> bool:
    """Return whether it is the claim of a pod's ephemeral volume, which is meant to end with the pod."""
    if not isinstance(claim, PersistentVolumeClaim) or not isinstance(owner, Pod):
        return False
    return any(
        volume.HasField("ephemeral") and ephemeral_claim_name(owner, volume) == claim.metadata.name
        for volume in owner.spec.volumes
    )
