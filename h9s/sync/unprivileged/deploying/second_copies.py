"""Keeps a stack from getting a second copy with empty volumes, as after its folder was renamed or moved.

A folder whose stack does not exist yet is refused if another stack, which no other folder deploys, may be the
*original*:

1. It has the same name in another namespace.
2. It has volumes, and its services have the same names as the folder's.
3. It has volumes, and was deployed from this folder.
4. It has volumes, its folder has left the repository, and it still runs one of this folder's services.

A stack's last revision says where it came from, and which services it had even if it was removed since. A
stack without a revision is judged by the services that it runs.

The option `name` answers the question that rules 2 to 4 ask, and turns them off. The option `namespace`
limits all rules to that namespace.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field

from h9s._pb.stack_history_pb2 import StackRevision
from h9s._pb.sync_pb2 import SyncObject
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks import syncs
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.client.client import Client
from h9s.compose.conversion.context import label_value
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, list_labelled, services_in, stack_of
from h9s.stacks.syncs import read_histories, stack_named_by
from h9s.sync.unprivileged.deploying.due_folder import DueFolder
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.deploying.stack_folder import StackFolder

#: A stack exists while it has an object of these kinds.
_KINDS = (*WORKLOAD_KINDS, PersistentVolumeClaim)


@dataclass
class ExistingStack:
    """What the rules need to know of a stack in the cluster."""

    running_services: set[str] = field(default_factory=set)
    has_volumes: bool = False
    #: Its last revision. This is empty if it has none, or no volumes.
    revision: StackRevision = field(default_factory=StackRevision)


class ExistingStacks:
    """The stacks of the cluster. They are read when first needed, and then serve all folders of a round."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._by_namespace: dict[str, dict[Stack, ExistingStack]] = {}

    async def in_namespace(self, namespace: str) -> dict[Stack, ExistingStack]:
        """Return the stacks of a namespace, or with "" of all. Raises ForbiddenError."""
        if namespace not in self._by_namespace:
            self._by_namespace[namespace] = await self._read(namespace)
        return self._by_namespace[namespace]

    async def is_known_to_exist(self, stack: Stack) -> bool:
        """Return whether the stack has a workload or a claim among the kinds that the account may list."""
        for kind in _KINDS:
            with suppress(ForbiddenError):
                if await list_labelled(self._client, [kind], stack.namespace, stack.selector):
                    return True
        return False

    async def _read(self, namespace: str) -> dict[Stack, ExistingStack]:
        stacks: dict[Stack, ExistingStack] = {}
        for each in await list_labelled(self._client, _KINDS, namespace, f"{STACK_LABEL},{STACK_LABEL}!="):
            existing = stacks.setdefault(Stack(stack_of(each), each.metadata.namespace), ExistingStack())
            if isinstance(each, Workload):
                existing.running_services |= _service_names(services_in(each))
            else:
                existing.has_volumes = True
        with_volumes = [stack for stack, existing in stacks.items() if existing.has_volumes]
        for stack, history in (await read_histories(self._client, with_volumes)).items():
            if history.revisions:
                stacks[stack].revision = history.revisions[-1]
        return stacks


async def require_no_second_copy(
    state: RunState, due: DueFolder, content: StackFolder, existing_stacks: ExistingStacks
) -> None:
    """Raise RefusedError if the folder's stack is new and may have an original. Note the originals in
    `due`."""
    if content.is_stack_of(due.record):
        return
    namespace = due.folder.options.namespace
    try:
        stacks = await existing_stacks.in_namespace(namespace)
    except ForbiddenError:
        if await existing_stacks.is_known_to_exist(content.stack):
            return
        _warn_of_skipped_check(due, namespace)
        stacks = {}
    if content.stack in stacks:
        due.possible_originals.clear()
        return

    taken = _stacks_of_other_folders(state, due)
    refusals = {}
    for other, existing in stacks.items():
        if other not in taken and (refusal := _refusal(state, due, content, other, existing)):
            refusals[other] = refusal
    due.possible_originals = set(refusals)
    if refusals:
        # Rule 1 is the surest, so its message comes first.
        likeliest = min(refusals, key=lambda other: other.name != content.stack.name)
        raise RefusedError(refusals[likeliest])
    if due.record.HasField("stack"):
        due.reporter.warn(
            "this is a new stack, with new volumes. If it needs the ports of the old one, run"
            f" `howbectl stack rm {stack_named_by(due.record.stack).arguments}`"
        )


def _refusal(
    state: RunState, due: DueFolder, content: StackFolder, other: Stack, existing: ExistingStack
) -> str:
    """Return the refusal if the other stack may be the original, or else ""."""
    own = content.stack
    if other.name == own.name:
        return (
            f"the stack {own.name} is in namespace {other.namespace}: set the folder's `namespace` in "
            f"{syncs.OPTIONS_FILE}"
        )
    if due.folder.options.name or not existing.has_volumes:
        return ""

    services = _service_names(content.project.services)
    if _has_same_services(existing, services):
        likeness = f"it has the same services as the stack {other.name}"
    elif _is_from_folder(state, due, other, existing.revision):
        likeness = f"the stack {other.name} was deployed from this folder"
    elif services & existing.running_services and _has_left(state, other):
        likeness = f"it has services of the stack {other.name}, whose folder has left the repository"
    else:
        return ""
    options = f"`name: {other.name}`"
    if other.arguments != other.name:
        options += f" and `namespace: {other.namespace}`"
    return (
        f"{likeness}. To keep that stack and its volumes, give the folder {options} in {syncs.OPTIONS_FILE}."
        f" For a new stack with empty volumes, give it `name: {own.name}`"
    )


def _has_same_services(existing: ExistingStack, services: set[str]) -> bool:
    if services == existing.running_services:
        return True
    return services == _service_names(existing.revision.services)


def _is_from_folder(state: RunState, due: DueFolder, other: Stack, revision: StackRevision) -> bool:
    if _stands_for(due.record.stack, other):
        return True
    if revision.git.sync == state.name and revision.git.folder == due.path:
        return True
    # Of a deploy by howbectl, only the folder's name is known.
    return not revision.HasField("git") and revision.folder == due.folder.directory.name


def _has_left(state: RunState, stack: Stack) -> bool:
    orphans = [orphan for record in state.records.values() for orphan in record.orphans]
    return any(_stands_for(orphan, stack) for orphan in orphans)


def _stands_for(entry: SyncObject, stack: Stack) -> bool:
    return syncs.is_stack(entry) and stack_named_by(entry) == stack


def _stacks_of_other_folders(state: RunState, due: DueFolder) -> set[Stack]:
    stacks = set()
    for record in state.other_records(due.record).values():
        if record.HasField("stack"):
            stacks.add(stack_named_by(record.stack))
    for other in state.due:
        if isinstance(other.content, StackFolder):
            stacks.add(other.content.stack)
    return stacks


def _service_names(names: Iterable[str]) -> set[str]:
    """Return the names as labels have them."""
    return {label_value(name) for name in names}


def _warn_of_skipped_check(due: DueFolder, namespace: str) -> None:
    place = f"namespace {namespace}" if namespace else "all namespaces"
    due.reporter.warn(
        f"the sync's account may not list workloads and claims in {place}, so the sync cannot check"
        " whether this stack already runs under another name or in another namespace. If it does, this"
        f" one starts with empty volumes: set the folder's `name` and `namespace` in {syncs.OPTIONS_FILE}"
    )
