"""Keeps a Submission from taking over a stack that its sender does not mean.

1. A stack from Git is changed only by commits, unless its sync is gone or has orphaned it.
2. `ifNew` refuses a name that has services, volumes or a history.
3. Files that only have their namespace's name replace a stack only if that was made in the same way, was not
   changed since, and shares a service with them.

A bare text that has `name:` says which stack it means, so none of the rules applies to it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from h9s._pb.stack_history_pb2 import RevisionContent, StackHistory
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_history import COMPARED_KINDS, Change, differences
from h9s.client import Client
from h9s.compose import Project
from h9s.compose.conversion.context import label_value
from h9s.compose.decrypting_source import new_prefix
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.verdict import listed
from h9s.errors import ForbiddenError, InvalidError, RefusedError
from h9s.gateway.own_api.submissions.budget import Budget
from h9s.gateway.own_api.submissions.stack_files import is_nameless_text
from h9s.stacks.history.storage import ContentGoneError, History, read_content, read_history
from h9s.stacks.members import Stack, Workload, advising_own_namespace, read_members, services_in
from h9s.stacks.syncs import Origin, find_origin


@dataclass(frozen=True)
class Present:
    """What the cluster has under a stack's name."""

    stack: Stack
    members: Sequence[ApiObject]
    history: History
    origin: Origin | None

    @property
    def revision(self) -> int:
        """The number of its last revision, or 0."""
        return self.history.latest.number if self.history.latest else 0

    @property
    def exists(self) -> bool:
        """Whether it has any object, or a history."""
        return bool(self.members or self.revision)

    @property
    def services(self) -> list[str]:
        """The names of its services."""
        workloads = [each for each in self.members if isinstance(each, Workload)]
        return sorted({name for each in workloads for name in services_in(each)})

    @property
    def title(self) -> str:
        """The stack in words, with what it has."""
        has = f"runs {listed(self.services)}" if self.services else "has kept volumes or a history"
        return f"stack {self.stack.name} in namespace {self.stack.namespace}, which {has}"

    def document(self) -> dict[str, Any]:
        """Return the fields that the answer has about it."""
        return {"exists": self.exists, "lastRevision": self.revision}


async def read_present(client: Client, stack: Stack) -> Present:
    """Read only what a deploy reads too, and Syncs if the user may. Raises ForbiddenError."""
    with advising_own_namespace(client, stack):
        members = await read_members(client, stack, (*COMPARED_KINDS, PersistentVolumeClaim))
    try:
        history = await read_history(client, stack)
    except InvalidError:
        # The deploy warns of a damaged history.
        history = History(stack, StackHistory())
    origin = await Reader(client).ask(partial(find_origin, stack), members)
    return Present(stack, members, history, origin)


async def last_content(client: Client, history: History) -> RevisionContent | None:
    """Return the content of the last revision, or None if there is none that the user can read."""
    if history.latest is None:
        return None
    try:
        return await read_content(client, history.stack, history.latest)
    except (ContentGoneError, ForbiddenError):
        return None


def require_not_from_git(present: Present) -> None:
    """Raise RefusedError if a sync deploys the stack."""
    origin = present.origin
    if origin is not None and not origin.is_orphaned:
        commit = f", and it is at commit {origin.commit}" if origin.commit else ""
        raise RefusedError(
            f"sync {origin.name} deploys stack {present.stack.name} from Git{commit}: change its files in the"
            " repository"
        )


def require_new(present: Present) -> None:
    """Raise RefusedError if the name is taken."""
    if present.exists:
        raise RefusedError(f"there is already a {present.title}: choose another name, or edit that stack")


async def require_same_nameless_stack(
    client: Client, budget: Budget, present: Present, project: Project
) -> None:
    """Raise RefusedError unless files without a name are new, or are clearly the next version of the
    stack."""
    if not present.exists:
        return
    shares_service = any(label_value(name) in present.services for name in project.services)
    # An earlier howbectl may have deployed other files since, which only shows as a difference.
    gap = differences(present.history.record, present.members)
    if shares_service and all(each.change in (Change.SCALED, Change.ROLLED_BACK) for each in gap):
        content = await last_content(client, present.history)
        if content is not None and await budget.run(is_nameless_text, content, new_prefix(client.rng)):
            return
    raise RefusedError(
        f"this file has no name, so it would replace the {present.title}. To deploy it beside that stack, add"
        f" a line with another name, such as `name: {present.stack.name}-2`. To replace that stack, add"
        f" `name: {present.stack.name}`"
    )
