"""Stops a stack before its removal, and waits until the stack, or the pods of its services, are gone."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Pod
from h9s.api.stacks.stack_labels import DEPENDS_ON
from h9s.api.workloads.pods import is_on_lost_node, is_terminal
from h9s.cli.errors import print_warning
from h9s.cli.printers.objects import object_name
from h9s.cli.resources.delete import wait_until_deleted
from h9s.cli.resources.read import watch_selected
from h9s.cli.resources.waiting import waiting_for
from h9s.client import operations
from h9s.client.reporter import Reporter
from h9s.errors import CommandError, ForbiddenError
from h9s.stacks import removal
from h9s.stacks.controls import Control, control_services
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, read_members, service_of

if TYPE_CHECKING:
    from h9s.client.client import Client


async def stop_in_order(client: Client, stack: Stack, *, timeout: float) -> None:
    """Stop a stack that is about to be removed, if its services depend on each other. A removal alone ends
    them all at once. If they cannot be stopped, this warns, so that the removal can go on."""
    workloads = [
        each for each in await read_members(client, stack, WORKLOAD_KINDS) if isinstance(each, Workload)
    ]
    if not any(DEPENDS_ON in each.spec.template.metadata.annotations for each in workloads):
        return
    # A user who may not remove the stack must not be left with a stopped one.
    await client.commit([operations.delete(each) for each in workloads], dry_run=True)
    try:
        outcomes = await control_services(client, stack, Control.STOP, (), Reporter())
        await wait_until_stopped(client, stack, [each.service for each in outcomes], timeout=timeout)
    except (ForbiddenError, CommandError) as error:
        print_warning(f"the services of stack {stack.name} do not end in order: {error.message}")


async def wait_until_removed(client: Client, stack: Stack, done: removal.Removal, *, timeout: float) -> None:
    """Wait until the deleted objects and the stack's pods are gone. Pods on lost nodes are not waited for.
    Raises CommandError after `timeout` seconds (0: no limit)."""
    remaining: list[str] = []
    async with waiting_for(lambda: f"the deletion of {', '.join(remaining)}", timeout):
        stranded = await _wait_for_pods(client, stack, lambda _: True, remaining)
        # Claims and the namespace stay as long as pods use them. So if pods are left on lost nodes, the
        # deleted objects are not waited for.
        if not stranded:
            for message in done.deleted:
                remaining[:] = [object_name(message)]
                await wait_until_deleted(client, [message], timeout=0)


async def wait_until_stopped(
    client: Client, stack: Stack, services: Sequence[str], *, timeout: float
) -> None:
    """Wait until no pod of these services runs. Pods on lost nodes are not waited for. Raises CommandError
    after `timeout` seconds (0: no limit)."""
    remaining: list[str] = []
    async with waiting_for(lambda: f"the end of {', '.join(remaining)}", timeout):
        await _wait_for_pods(
            client, stack, lambda it: service_of(it) in services and not is_terminal(it), remaining
        )


async def _wait_for_pods(
    client: Client, stack: Stack, counts: Callable[[Pod], bool], remaining: list[str]
) -> bool:
    """Wait until the stack's pods for which `counts` is true are gone, and keep the names of those that still
    exist in `remaining`. Return whether any stay on lost nodes."""
    async with aclosing(watch_selected(client, Pod, stack.namespace, stack.selector)) as states:
        async for pods in states:
            # A pod without an owner does not end with a workload, so it is not waited for.
            own = [pod for pod in pods if pod.metadata.owner_references and counts(pod)]
            remaining[:] = [object_name(pod) for pod in own if not is_on_lost_node(pod)]
            if not remaining:
                break
    for pod in own:
        print_warning(f"{object_name(pod)} ends when node {pod.spec.node_name} is back or deleted")
    return bool(own)
