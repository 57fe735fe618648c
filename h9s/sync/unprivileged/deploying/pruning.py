"""Removes a stack or an object that has left the repository, unless data could go with it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Sequence

from h9s._pb.sync_pb2 import SyncFolder, SyncObject
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.ownership import DEFAULT_MANAGER, was_applied
from h9s.api.stacks import syncs
from h9s.api.stacks.syncs import identity
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.reporter import Reporter
from h9s.diagnosis.verdict import listed
from h9s.errors import H9sError
from h9s.stacks.members import Stack, Workload, read_members, service_of
from h9s.stacks.removal import remove_stack_in_batches
from h9s.stacks.synced_objects import entry_of, has_changed, read_entries
from h9s.sync.unprivileged.deploying.ledger import Ledger
from h9s.sync.unprivileged.deploying.owned_data import OwnedData
from h9s.sync.unprivileged.deploying.work import keep_orphans

_MOVED = "it may have moved to {}"
_KEEPS_CHANGE = (
    "the next deploy of the folder will prune it, because deploying now would revert a manual change"
)


async def stacks_to_prune(ledger: Ledger, client: Client) -> set[str]:
    """Return the folders whose deploy would remove services, and would revert no change by hand."""
    found, data = set(), OwnedData(client)
    for entry in ledger.entries.values() if ledger.prunes else ():
        if entry.orphan_services and entry.state == syncs.SYNCED:
            if await _why_services_stay(data, entry):
                continue
            pairs = zip(entry.objects, await read_entries(client, entry.objects), strict=True)
            if not any(isinstance(obj, H9sError) or has_changed(each, obj) for each, obj in pairs):
                found.add(entry.path)
    return found


async def prune(ledger: Ledger, client: Client) -> None:
    """Remove the orphans of all folders as far as that is allowed, and say why the others stay."""
    everything = (*ledger.entries.values(), *ledger.foreign.values())
    wanted = {identity(each) for it in everything for each in (it.stack, *it.objects)}
    awaited = {
        (each.kind, each.name): it.folder.path
        for it in ledger.works
        if it.content and it.entry.state == syncs.FAILED
        for each in it.content.wanted
    }
    unread = [it for it in ledger.works if it.content is None and not it.entry.HasField("stack")]
    is_on = ledger.spec.prune and not ledger.spec.plan_only
    general = "pruning has stopped" * (not ledger.prunes) if is_on else "pruning is off"
    data = OwnedData(client)
    for entry in list(ledger.entries.values()):
        reasons, kept = defaultdict(list), []
        for orphan in (each for each in entry.orphans if identity(each) not in wanted):
            heir = awaited.get((orphan.kind, orphan.name)) or next(
                (it.folder.path for it in unread if it.folder.options_error or orphan.name in it.words), ""
            )
            try:
                obstacle = general or (heir and _MOVED.format(heir))
                why = await _remove(ledger, client, data, orphan, wanted, obstacle)
            except H9sError as error:
                why = error.message
            if why:
                reasons[why].append(syncs.title(orphan, with_namespace=True))
                kept.append(identity(orphan))
        if entry.orphan_services:
            why = general or await _why_services_stay(data, entry) or _KEEPS_CHANGE
            reasons[why].extend(f"service {it}" for it in entry.orphan_services)
        keep_orphans(entry, kept)
        if entry.state in (syncs.SYNCED, syncs.ORPHANED):
            entry.message = "; ".join(
                f"the repository no longer has {listed(it)}; {why}" for why, it in reasons.items()
            )[:1000]
        if entry.state == syncs.ORPHANED and not kept:
            del ledger.entries[entry.path]


async def _why_services_stay(data: OwnedData, entry: SyncFolder) -> str:
    """Return why the services that have left a folder's files must not be deleted, or ""."""
    stack = Stack(entry.stack.name, entry.stack.namespace)
    return await data.obstacle_to_services(stack, lambda name: name in entry.orphan_services)


async def _remove(
    ledger: Ledger,
    client: Client,
    data: OwnedData,
    entry: SyncObject,
    wanted: Container[object],
    obstacle: str,
) -> str:
    """Return why something of it stays; "" if it is gone, or is somebody else's now. With an `obstacle`,
    nothing is deleted.

    `wanted`: the identities of all that the syncs deploy. Raises H9sError.
    """
    if syncs.is_stack(entry):
        stack = Stack(entry.name, entry.namespace)
        members = await read_members(client, stack)
        # Its printed manifests may have taken the place of its Compose file.
        if not members or any(
            syncs.identity(entry_of(it)) in wanted
            for it in members
            if not isinstance(it, PersistentVolumeClaim)
        ):
            return ""
        claims = [each.metadata.name for each in members if isinstance(each, PersistentVolumeClaim)]
        if len(claims) < len(members):
            if obstacle := obstacle or _heir_of(ledger, stack, members):
                return obstacle
            if not any(
                it.metadata.annotations.get(syncs.ORIGIN, "").startswith(f"{ledger.sync.metadata.name}@")
                for it in members
            ):
                return (
                    "somebody else has deployed or deleted its services since then, so only `howbectl stack "
                    f"rm {stack.arguments}` removes it"
                )
            if why := await data.obstacle(it for it in members if not isinstance(it, PersistentVolumeClaim)):
                return why
            await remove_stack_in_batches(
                client, stack, Reporter(), volumes=False, custom_kinds=(), is_pruning=True
            )
            ledger.note_pruned(syncs.title(entry, with_namespace=True))
        return (
            f"only its volumes are left, which `howbectl stack rm --volumes {stack.arguments}` deletes"
            * bool(claims)
        )
    (obj,) = await read_entries(client, [entry])
    if isinstance(obj, H9sError):
        raise obj
    if obj is None or not was_applied(obj, DEFAULT_MANAGER):
        return ""
    if why := await data.obstacle([obj]):
        return why
    if not obstacle:
        await client.commit([operations.delete(obj, propagation_policy="Background")])
        ledger.note_pruned(syncs.title(entry, with_namespace=True))
    return obstacle


def _heir_of(ledger: Ledger, stack: Stack, members: Sequence[ApiObject]) -> str:
    """Return why the stack waits for a failed folder that may be its own under a new name, or ""."""
    services = {service_of(each) for each in members if isinstance(each, Workload)}
    for work in ledger.works:
        is_unread = work.content is None and not work.entry.HasField("stack")
        if work.twin == stack or (is_unread and services and services <= work.words):
            return _MOVED.format(work.folder.path)
    return ""
