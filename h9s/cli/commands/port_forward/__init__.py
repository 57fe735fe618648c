"""`howbectl port-forward`."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import TYPE_CHECKING, Any

import click

from h9s._pb import core_pb2, services_pb2
from h9s.api.workloads.pods import is_ready, is_terminal
from h9s.cli.commands.port_forward.forwarder import (
    LOCALHOST,
    PortForwarder,
    describe_listener,
    listen,
    parse_ports,
)
from h9s.cli.completion import complete_pods
from h9s.cli.options import command, pass_session, running_timeout_option
from h9s.cli.resources.object_arguments import parse_pod_argument
from h9s.cli.resources.pods import pod_selector
from h9s.cli.resources.read import Query, read_argument, watch_object, watch_selected
from h9s.cli.resources.waiting import first, waiting_for
from h9s.cli.session import Session
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import CommandError, TimeoutExpiredError, UnavailableError
from h9s.presentation.columns.pods import pod_status

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The pause before the pod is watched again if no replica answers, in seconds.
_PAUSE = 1.0


@command("port-forward")
@click.argument("argument", metavar="POD | KIND/NAME", shell_complete=complete_pods)
@click.argument("ports", nargs=-1, required=True, metavar="[LOCAL:]REMOTE...")
@click.option(
    "--address",
    "addresses",
    default=LOCALHOST,
    metavar="ADDRESS,...",
    help="The addresses to listen on; default localhost.",
)
@running_timeout_option
@pass_session
def port_forward_command(
    session: Session, argument: str, ports: tuple[str, ...], addresses: str, timeout: float
) -> None:
    """Forward local ports to a pod.

    Runs until it is interrupted or the pod ends. For a Service or a workload such as a Deployment, one of its
    pods is chosen. Ports of a Service are mapped to their targetPort. Ports may be given by name. Without
    LOCAL, the local port is the same as REMOTE. If LOCAL is empty or 0, a free port is chosen.

    \b
    howbectl port-forward pod/web 8080:80
    howbectl port-forward svc/web :http
    howbectl port-forward deploy/web 8080 8443 --address 0.0.0.0
    """
    wanted = parse_pod_argument(argument)

    async def work(client: Client) -> None:
        target: Any = (await read_argument(client, wanted, Query(session.namespace))).objects[0]
        async with waiting_for(lambda: f"a running pod of {wanted}", timeout):
            pod = await _running_pod(client, target)
        service = target if isinstance(target, services_pb2.Service) else None
        listeners = listen(parse_ports(ports, pod, service), addresses.split(","))
        forwarder = PortForwarder(client, namespace=session.namespace, pod=pod.metadata.name)
        async with forwarder.serving(listeners), _interruptible() as interrupted:
            for listener, pair in listeners:
                click.echo(describe_listener(listener, pair))
            ending = asyncio.create_task(_wait_for_pod_end(client, pod))
            stopping = asyncio.create_task(interrupted.wait())
            try:
                await asyncio.wait([ending, stopping], return_when=asyncio.FIRST_COMPLETED)
                if ending.done():
                    raise CommandError(f"lost connection to pod: {ending.result()}")
            finally:
                await cancel_and_wait(ending, stopping)

    session.run(work)


async def _running_pod(client: Client, target: Any) -> core_pb2.Pod:
    """Wait for a running pod: the pod itself, or one that the object selects, preferably a ready one.
    Raises CommandError if the pod is gone or has ended."""
    metadata = target.metadata
    if isinstance(target, core_pb2.Pod):
        states = watch_object(client, core_pb2.Pod, metadata.name, metadata.namespace)
        pod = await first(states, lambda pod: pod is None or is_terminal(pod) or _is_running(pod))
        if pod is None or is_terminal(pod):
            what = "is gone" if pod is None else f"is not running: its status is {pod_status(pod)}"
            raise CommandError(f'pod "{metadata.name}" {what}')
        return pod
    selected = watch_selected(client, core_pb2.Pod, metadata.namespace, pod_selector(target))
    pods = await first(selected, lambda pods: any(map(_is_running, pods)))
    return min(filter(_is_running, pods), key=lambda pod: (not is_ready(pod), pod.metadata.name))


def _is_running(pod: core_pb2.Pod) -> bool:
    return pod.status.phase == "Running" and not pod.metadata.HasField("deletion_timestamp")


async def _wait_for_pod_end(client: Client, pod: core_pb2.Pod) -> str:
    """Wait until the pod is gone or has ended; return the reason."""
    name = pod.metadata.name
    while True:
        try:
            async with aclosing(
                watch_object(client, core_pb2.Pod, name, pod.metadata.namespace)
            ) as pod_states:
                async for current in pod_states:
                    if current is None or current.metadata.uid != pod.metadata.uid:
                        return f'pod "{name}" is gone'
                    if is_terminal(current):
                        return f'pod "{name}" has ended ({current.status.phase})'
        except (UnavailableError, TimeoutExpiredError):
            # The pod may still run. If it does not, connections will fail.
            await asyncio.sleep(_PAUSE)


@contextlib.asynccontextmanager
async def _interruptible() -> AsyncIterator[asyncio.Event]:
    """Yield an event that Ctrl-C and SIGTERM set."""
    loop = asyncio.get_running_loop()
    interrupted = asyncio.Event()
    # Windows' event loop handles no signals. There, Ctrl-C ends this command like any other.
    numbers = () if sys.platform == "win32" else (signal.SIGINT, signal.SIGTERM)
    for number in numbers:
        loop.add_signal_handler(number, interrupted.set)
    try:
        yield interrupted
    finally:
        for number in numbers:
            loop.remove_signal_handler(number)
