"""`howbectl rebalance`."""

from __future__ import annotations

import math
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import click

from h9s._pb.core_pb2 import Namespace, Pod
from h9s.api.scheduling import rebalancing
from h9s.api.workloads import pods
from h9s.cli.errors import print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.options import command, pass_session, timeout_option
from h9s.cli.resources.read import watch_object
from h9s.cli.resources.waiting import first, waiting_for
from h9s.cli.session import Session
from h9s.cli.setting_options import setting_option
from h9s.client.objects.commits import commit
from h9s.client.objects.served_objects import get_object
from h9s.client.objects.updates import write_operation
from h9s.client.reporter import Reporter
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import CommandError, ConflictError, NotFoundError, UsageError
from h9s.placement.rebalance import CLASSES, Rebalancer
from h9s.settings.table import Rebalancing
from h9s.syntax.durations import human_duration, parse_duration

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("rebalance")
@click.option("--dry-run", is_flag=True, help="Only show which pods would move.")
@setting_option(Rebalancing, "maxMoves", type=click.IntRange(min=1))
@setting_option(Rebalancing, "singleReplicas")
@setting_option(Rebalancing, "withVolumes")
@click.option(
    "--auto",
    metavar="DURATION|off",
    help="Rebalance with these options now, and automatically whenever a machine has been back online for "
    "this long.",
)
@timeout_option(900.0, "How long to wait for each move; default 15m, 0 means no limit.")
@pass_session
def rebalance_command(
    session: Session,
    dry_run: bool,
    max_moves: int | None,
    single_replicas: bool,
    with_volumes: bool,
    auto: str | None,
    timeout: float,
) -> None:
    """Move pods of Deployments to better nodes, in all namespaces or in the one given with -n.

    A pod moves only if the scheduler prefers the other node, and that node has at least two fewer of the
    replicas, 10% less load, or a better match for the pod's preferences. Pods move one at a time: the
    replacement starts first, and once it is available, the old pod is evicted as its disruption budget
    allows. If the replacement fails or is not ready within 10 minutes, the old pod stays. A move that has
    started continues if you interrupt the command. After a replica has left a node, no other replica moves to
    that node for an hour.

    \b
    howbectl rebalance --dry-run
    howbectl rebalance --max-moves 3
    howbectl rebalance --auto 10m
    """
    # The first value is `after`, which only --auto sets. A `max_moves` of 0 means no limit.
    setting = Rebalancing(0.0, max_moves or 0, single_replicas, with_volumes)
    namespace = session.explicit_namespace or ""
    if auto is not None and (dry_run or namespace):
        raise UsageError("--auto applies to the whole cluster, so it cannot be used with --dry-run or -n")
    saved = None if auto in (None, "off") else replace(setting, after=_seconds(auto or ""))

    async def work(client: Client) -> None:
        if auto is not None:
            await _save(client, saved)
        else:
            await rebalance(client, setting, namespace=namespace, dry_run=dry_run, timeout=timeout)

    session.run(work)


def _seconds(text: str) -> float:
    try:
        seconds = parse_duration(text)
    except ValueError:
        seconds = 0.0
    # `check` returns the problem with a value. It also refuses the 0 that stands for an unreadable duration.
    if Rebalancing.fields["after"].check(seconds):
        raise UsageError(f"--auto must be off, or a duration from 1s to a year such as 10m, not {text!r}")
    return seconds


async def _save(client: Client, setting: Rebalancing | None) -> None:
    """Save the setting for automatic rebalancing. None turns it off."""
    from h9s.client.cluster.settings import save_settings

    await save_settings(client, Rebalancing, setting)
    if setting is None:
        click.echo("the cluster does not rebalance automatically")
    else:
        after = human_duration(setting.after)
        click.echo(f"the cluster rebalances now, and whenever a machine has been back for {after}")


async def rebalance(
    client: Client, setting: Rebalancing, *, namespace: str = "", dry_run: bool = False, timeout: float = 0.0
) -> None:
    """Move pods to better nodes, and print each move. Raises CommandError at the end if a move has failed."""
    if namespace:
        await get_object(client, Namespace, namespace, "")
    read = partial(_read, client, setting, namespace, None if dry_run else timeout)
    rebalancer = await read()
    moved = failed = 0
    max_moves = setting.max_moves or math.inf
    # `search` yields None for each pod that has no better node.
    while (move := next(filter(None, rebalancer.search()), None)) and moved + failed < max_moves:
        line = f"{_title(move.pod)}: {move.pod.spec.node_name} -> {move.node} ({move.why})"
        if dry_run:
            click.echo(line)
            rebalancer.assume(move)
            moved += 1
            continue
        if await _request_move(client, move.pod):
            click.echo(line)
            if why := await _await_move(client, move.pod, timeout):
                print_warning(f"{_title(move.pod)} stays: {why}")
                failed += 1
            else:
                moved += 1
        rebalancer = await read()
    rest = "; more could move without --max-moves" if move else ""
    done = f"{_pod_count(moved)} {'would move' if dry_run else 'moved'}{rest}"
    click.echo(done if moved or failed else "no movable pod has a clearly better node")
    for why, count in sorted(rebalancer.left_alone().items()):
        click.echo(f"left alone: {_pod_count(count)} {why}")
    if failed:
        raise CommandError(f"{failed} of {moved + failed} moves failed")


def _pod_count(count: int) -> str:
    return "1 pod" if count == 1 else f"{count} pods"


async def _read(client: Client, setting: Rebalancing, namespace: str, timeout: float | None) -> Rebalancer:
    """Return a Rebalancer that knows the cluster at one revision.

    First wait until no move is under way, at most `timeout` seconds for each. A `timeout` of 0 means no
    limit, and None means not to wait at all.
    """
    listing = await client.list(Pod)
    while timeout is not None and (other := next(filter(rebalancing.is_moving, listing.items), None)):
        click.echo(f"waiting for the move of {_title(other)}", err=True)
        await _await_move(client, other, timeout)
        listing = await client.list(Pod)
    others = await gather_bounded(
        client.list(cls, revision=listing.revision) for cls in CLASSES if cls is not Pod
    )
    rebalancer = Rebalancer(setting, now=client.clock.wall(), namespace=namespace)
    for obj in (obj for each in (*others, listing) for obj in each.items):
        rebalancer.add(obj)
    return rebalancer


async def _request_move(client: Client, pod: Pod) -> bool:
    """Ask for the pod to be moved. Return False if it has changed since it was chosen."""
    try:
        await commit(client, [write_operation(rebalancing.marked_to_move(pod), patch=True)], Reporter())
    except (ConflictError, NotFoundError):
        return False
    return True


async def _await_move(client: Client, pod: Pod, timeout: float) -> str:
    """Wait for a pod's move. Return "" once the pod has stopped, or else the reason why it stays."""
    async with waiting_for(lambda: f"the move of {_title(pod)}, which continues", timeout):
        states = watch_object(client, Pod, pod.metadata.name, pod.metadata.namespace)
        with if_interrupted(f"the move of {_title(pod)} goes on, but this command starts no other"):
            last = await first(states, lambda each: each is None or not rebalancing.is_moving(each))
    if last is None or not pods.is_active(last):
        return ""
    return rebalancing.last_failure(last)[1] or "its node is lost, or the move was cancelled"


def _title(pod: Pod) -> str:
    return f"pod/{pod.metadata.name} in {pod.metadata.namespace}"
