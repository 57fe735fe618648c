"""Records in the stack's StackUpdate why an update was refused, until the next one is carried out."""

from __future__ import annotations

from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.updates_pb2 import StackUpdate, UpdateRefusal
from h9s.api.kinds import is_too_new, kind_of
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.updates import update_name
from h9s.client import operations
from h9s.client.objects.updates import read_merge_write
from h9s.client.reporter import Reporter
from h9s.clock import now_timestamp
from h9s.errors import ForbiddenError, H9sError, InvalidError, RefusedError
from h9s.stacks.members import Stack
from h9s.stacks.updating.update import Update

if TYPE_CHECKING:
    from h9s.client.client import Client

_MAX_CAUSE_LENGTH = 2000


class UpdateRefusedError(RefusedError):
    """A step has found that the update must not be carried out. Nothing that runs was changed.

    `step` is one of the steps in `api/stacks/updates.py`. `cause` is a clause without a variable's value or a
    line of a log, because everybody who may view the namespace can read it. `log` is POD/CONTAINER.
    `is_final` says that the same update would be refused again, so a sync does not repeat it.
    """

    def __init__(
        self, stack: Stack, step: str, cause: str, *, service: str = "", log: str = "", is_final: bool = False
    ) -> None:
        subject = f"service {service}: " if service else ""
        super().__init__(f"stack {stack.name} was not changed: {subject}{cause}")
        self.refusal = UpdateRefusal(step=step, service=service, cause=cause[:_MAX_CAUSE_LENGTH], log=log)
        self.is_final = is_final


class UpdateTimeoutError(UpdateRefusedError):
    """A step has not ended within the time that the caller has allowed."""


def new_stack_update(update: Update) -> StackUpdate:
    """Return a StackUpdate that says who updates the stack, and nothing else yet."""
    result = StackUpdate()
    result.metadata.namespace, result.metadata.name = update.stack.namespace, update_name(update.stack.name)
    result.metadata.labels[STACK_LABEL] = update.stack.name
    result.spec.action, result.spec.author = update.action, update.author
    if update.git is not None:
        result.spec.git.CopyFrom(update.git)
    return result


async def read_stack_update(client: Client, stack: Stack) -> StackUpdate | None:
    """Return the stack's StackUpdate, or None if there is none that the user can see."""
    try:
        return (await client.look_up(StackUpdate, update_name(stack.name), stack.namespace))[0]
    except ForbiddenError:
        return None
    except InvalidError as error:
        if not is_too_new(kind_of(StackUpdate), error):
            raise
        return None


async def record_refusal(client: Client, update: Update, refusal: UpdateRefusal, reporter: Reporter) -> None:
    """Store the refusal in place of an earlier one. If that fails, the user is warned."""

    async def write(current: StackUpdate | None) -> None:
        refused = new_stack_update(update)
        refused.spec.refusal.CopyFrom(refusal)
        refused.spec.refusal.time.CopyFrom(now_timestamp(client.clock))
        if current is None:
            await client.create(refused)
        else:
            refused.metadata.CopyFrom(current.metadata)
            if current.spec.HasField("rehearsal"):
                # Somebody else's rehearsal goes on.
                refused.spec.rehearsal.CopyFrom(current.spec.rehearsal)
            await client.update(refused)

    try:
        await read_merge_write(client, lambda: read_stack_update(client, update.stack), write)
    except H9sError as error:
        reporter.warn(f"`howbectl why` will not show that this update was refused: {error.message}")


async def forgetting_operations(client: Client, stack: Stack) -> list[api_pb2.Operation]:
    """Return the operations that delete the stack's StackUpdate, for the commit of an update."""
    current = await read_stack_update(client, stack)
    return [] if current is None else [operations.delete(current)]
