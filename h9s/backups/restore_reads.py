"""Reads what a restore has to know about the cluster. It changes nothing."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupRestoreSpec
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.network_pb2 import Allocation
from h9s._pb.networking_pb2 import NetworkPolicy
from h9s._pb.services_pb2 import Endpoints
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolume, StorageClass
from h9s.api.cluster.gateways import API_NAMESPACE, API_SERVICE
from h9s.api.kinds import ApiObject, M, is_unknown_kind, kind_of
from h9s.api.stacks.stack_history import COMPARED_KINDS
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.backups import helm, objects, stack_histories
from h9s.backups.inventory import node_problem
from h9s.backups.present import Present
from h9s.client.client import Client
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import InvalidError
from h9s.stacks.members import list_labelled

#: The suffixes of the keys of the taints that a node keeps for a moment after it has become ready.
_PASSING_TAINTS = ("/not-ready", "/unreachable", "/network-unavailable")


async def read_present(client: Client, restore: BackupRestore, chosen: Sequence[ApiObject]) -> Present:
    """Return what the restore plan needs to know about the cluster as it is now. `chosen` are the objects of
    the backup that are to be restored."""
    spec = restore.spec
    found = await gather_bounded(current_object(client, spec, saved) for saved in chosen)
    pairs = zip(chosen, found, strict=True)
    stack_members = []
    if stack_histories.records_among(chosen):
        namespace = spec.copy_to or spec.namespace
        stack_members = await list_labelled(client, COMPARED_KINDS, namespace, STACK_LABEL)
    return Present(
        {saved.metadata.uid: current for saved, current in pairs if current is not None},
        await by_name(client, Node),
        await by_name(client, StorageClass),
        await by_name(client, PersistentVolume),
        await by_name(client, Allocation),
        await claim_restores_of(client, restore),
        (await client.list(Pod)).items,
        policies=(await client.list(NetworkPolicy, spec.copy_to)).items if spec.copy_to else (),
        api=(await client.look_up(Endpoints, API_SERVICE, API_NAMESPACE))[0] or Endpoints(),
        helm_records=await helm_records(client, spec.namespace) if any(map(helm.is_record, chosen)) else (),
        stack_members=stack_members,
    )


async def current_object(client: Client, spec: BackupRestoreSpec, saved: ApiObject) -> ApiObject | None:
    """Return the object that is where the saved one would be restored to, or None if there is none."""
    metadata = objects.renewed(saved, spec, []).metadata
    try:
        current, _ = await client.look_up(kind_of(saved), metadata.name, metadata.namespace)
    except InvalidError as error:
        # The definition of a custom kind may be missing too.
        if is_unknown_kind(error):
            return None
        raise
    return current


async def by_name(client: Client, cls: type[M]) -> dict[str, M]:
    """Return all objects of a kind that has no namespace."""
    return {each.metadata.name: each for each in (await client.list(cls)).items}


async def usable_nodes(client: Client) -> list[str]:
    """Return the names of the nodes that can take data, and have none of the `_PASSING_TAINTS`."""
    names = []
    for name, node in (await by_name(client, Node)).items():
        is_tainted = any(taint.key.endswith(_PASSING_TAINTS) for taint in node.spec.taints)
        if not is_tainted and not node_problem(node, name):
            names.append(name)
    return names


async def claim_restores_of(client: Client, restore: BackupRestore) -> dict[str, ClaimRestore]:
    """Return the ClaimRestores that attempts of this restore have created, by name.

    A user can create one that names the restore too, but cannot give it `status.backup`.
    """
    return {
        each.metadata.name: each
        for each in (await client.list(ClaimRestore)).items
        if each.spec.backup_restore_uid == restore.metadata.uid and each.status.HasField("backup")
    }


async def helm_records(client: Client, namespace: str) -> list[ApiObject]:
    """Return the Secrets and ConfigMaps in which Helm keeps the revisions of the namespace's releases."""
    secrets = await client.list(Secret, namespace, label_selector=helm.SELECTOR)
    config_maps = await client.list(ConfigMap, namespace, label_selector=helm.SELECTOR)
    return [*secrets.items, *config_maps.items]
