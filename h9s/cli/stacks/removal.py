"""Waits until a removed stack, or the pods of its services, are gone."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Pod
from h9s.api.workloads.pods import is_on_lost_node, is_terminal
from h9s.cli.errors import print_warning
from h9s.cli.printers.objects import object_name
from h9s.cli.resources.delete import wait_until_deleted
from h9s.cli.resources.read import watch_selected
from h9s.cli.resources.waiting import waiting_for
from h9s.stacks import removal
from h9s.stacks.members import Stack, service_of

if TYPE_CHECKING:
    from h9s.client.client import Client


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
