"""Waits until the services of a stack are up, and says what holds them back."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

import click

from h9s._pb.core_pb2 import Event
from h9s._pb.services_pb2 import Service
from h9s.api.stacks.stack_labels import ROLLBACK
from h9s.cli.errors import print_warning
from h9s.client.retry import is_retriable
from h9s.diagnosis.last_lines import last_lines
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.stacks import ServiceState, service_state
from h9s.diagnosis.verdict import State, one_line, sentence
from h9s.errors import CommandError, ForbiddenError, H9sError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, read_members, service_of
from h9s.stacks.standing import rollback_advice
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

#: Seconds between two looks at the stack.
INTERVAL = 0.5
#: A container without a health check is ready as soon as it starts. It must stay ready for this many seconds,
#: so that a container that exits at once does not count as up.
SETTLE_SECONDS = 2.0


async def wait_for_services(
    client: Client,
    stack: Stack,
    services: Sequence[str],
    *,
    timeout: float,
    has_changed: bool,
    quiet: bool,
    rolled_back: Collection[str] = (),
) -> None:
    """Wait until these services are up; print each change unless `quiet`. Raises CommandError with the causes
    if one has failed, or after `timeout` seconds (0: no limit). `rolled_back` are the services whose rollback
    happened earlier, and is no failure of this change. If the command `has_changed` the stack, the services
    must also stay up for `SETTLE_SECONDS`."""
    began = steady_since = client.clock.monotonic()
    settle = SETTLE_SECONDS if has_changed else 0.0
    before: list[ServiceState] = []
    printed: dict[str, str] = {}
    logs_printed: set[str] = set()
    deadline = began + timeout if timeout else math.inf
    while True:
        states = await _read_patiently(client, stack, services, deadline, rolled_back)
        now = client.clock.monotonic()
        if states != before:
            before, steady_since = states, now
        for state in states:
            line = _line(state)
            if not quiet and printed.get(state.name) != line:
                printed[state.name] = line
                click.echo(printable(line))
                if state.problem and state.problem.is_unwell and not state.has_failed:
                    # Print a log only once: a crashing container usually logs the same each time.
                    if state.problem.log and state.name not in logs_printed:
                        logs_printed.add(state.name)
                        for text in await _log_lines(client, stack, state):
                            click.echo(printable(text), err=True)
                    with _unless_busy("find the next step"):
                        for step in await _next_step(client, stack, state):
                            click.echo(printable(step), err=True)
        is_late = now >= deadline
        if all(state.is_up for state in states):
            if now - steady_since >= settle or is_late:
                with _unless_busy("check whether the published ports are free"):
                    await _warn_of_ports_in_use(client, stack)
                return
        elif is_late or any(state.has_failed for state in states):
            raise CommandError(await _explain(client, stack, states))
        await asyncio.sleep(INTERVAL)


@contextmanager
def _unless_busy(task: str) -> Iterator[None]:
    """Turn a retriable error of the block into a warning. Starting the services can keep small servers too
    busy to answer, which is no failure of the deploy."""
    try:
        yield
    except H9sError as error:
        if not is_retriable(error):
            raise
        print_warning(printable(f"cannot {task} now: {error.message}"))


async def _warn_of_ports_in_use(client: Client, stack: Stack) -> None:
    """Warn of published ports that a program of a machine has taken. Only the node's proxy knows that, and
    reports it in an event."""
    try:
        events = (await client.list(Event, stack.namespace, field_selector="reason=PortInUse")).items
    except ForbiddenError:
        return
    if not events:
        return
    for service in await read_members(client, stack, [Service]):
        for text in sorted({e.message for e in events if e.involved_object.uid == service.metadata.uid}):
            print_warning(printable(f"service {service_of(service)} may not be reached: {text}"))


async def _read_patiently(
    client: Client, stack: Stack, services: Sequence[str], deadline: float, rolled_back: Collection[str]
) -> list[ServiceState]:
    """Read the states, and retry after temporary errors until `deadline`."""
    while True:
        try:
            return await _read_states(client, stack, services, rolled_back)
        except H9sError as error:
            if not is_retriable(error) or client.clock.monotonic() >= deadline:
                raise
            print_warning(printable(f"cannot read the state of the services now: {error.message}"))
        await asyncio.sleep(INTERVAL)


async def _read_states(
    client: Client,
    stack: Stack,
    services: Sequence[str],
    rolled_back: Collection[str],
    *,
    asks_scheduler: bool = False,
) -> list[ServiceState]:
    """Return the state of each of these services.

    With `asks_scheduler`, the whole cluster is read to explain why a pod fits on no node. That is too
    expensive to do at every poll.
    """
    members = await read_members(client, stack, WORKLOAD_KINDS)
    workloads = {service_of(each): each for each in members if isinstance(each, Workload)}
    if gone := [name for name in services if name not in workloads]:
        raise CommandError(f"service {gone[0]} of stack {stack.name} was deleted meanwhile")
    # Hide the earlier rollbacks from the diagnosis. This changes only the copies that were just read.
    for name in rolled_back:
        workloads[name].metadata.annotations.pop(ROLLBACK, None)
    reader = Reader(client, asks_scheduler=asks_scheduler)
    return await reader.ask_each(service_state, [workloads[name] for name in services])


def _line(state: ServiceState) -> str:
    if state.is_up and not state.problem:
        return f"{state.name}: {state.replicas}, up"
    if state.is_up:
        # The service matches no node. It counts as up, because a deploy does not wait for such a node.
        word = "not running"
    elif state.has_failed:
        word = "failed"
    else:
        word = "waiting"
    cause = f": {one_line(state.problem.cause)}" if state.problem else ""
    return f"{state.name}: {state.replicas}, {word}{cause}"


async def _log_lines(client: Client, stack: Stack, state: ServiceState) -> list[str]:
    return [f"    | {line}" for line in await last_lines(client, stack.namespace, state.problem)]


async def _next_step(client: Client, stack: Stack, state: ServiceState) -> list[str]:
    if state.problem and state.problem.state is State.UNSCHEDULABLE:
        # A rollback of this change would have been reported instead, so any rollback here is an old one.
        names = [state.name]
        [state] = await _read_states(client, stack, names, rolled_back=names, asks_scheduler=True)
    return (
        [f"    next step: {one_line(state.problem.next_step)}"]
        if state.problem and state.problem.next_step
        else []
    )


async def _explain(client: Client, stack: Stack, states: Sequence[ServiceState]) -> str:
    lines = [f"stack {stack.name} is deployed, but not all of its services are up"]
    for state in states:
        if not state.is_up:
            lines.append(f"  {_line(state)}")
            lines += await _log_lines(client, stack, state)
            lines += await _next_step(client, stack, state)
    lines.append(f"`howbectl stack ps {stack.arguments}` shows its pods.")
    with _unless_busy("read the stack's history"):
        if advice := await Reader(client).ask(rollback_advice, stack):
            lines.append(sentence(advice))
    return "\n".join(lines)
