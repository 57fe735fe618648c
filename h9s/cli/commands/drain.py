"""`howbectl drain`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

import click

from h9s._pb import core_pb2
from h9s.api.kinds import kind_of
from h9s.api.labels import Selector
from h9s.api.network.paths import is_behind_bad_paths
from h9s.cli.completion import complete_nodes
from h9s.cli.errors import print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.options import (
    command,
    dry_run_option,
    grace_period_option,
    pass_session,
    selector_option,
    timeout_option,
)
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.delete import wait_until_deleted
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.cli.resources.waiting import waiting_for
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.client.nodes.drain_decision import DrainStep
from h9s.client.nodes.drain_selection import DrainOptions, select_pods
from h9s.client.nodes.drain_steps import cordon, next_step, pods_on, problems_when_off, read_state
from h9s.client.objects.commits import commit
from h9s.client.objects.served_objects import get_object
from h9s.client.objects.updates import write_operation
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import (
    CommandError,
    ConflictError,
    ForbiddenError,
    H9sError,
    InvalidError,
    NotFoundError,
    RefusedError,
    TooManyDisruptionsError,
    UsageError,
)
from h9s.presentation import plans
from h9s.programs.command_line import goes_on_despite

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How often to check whether the volumes have switched over. The interval only delays this command, not a
#: pod.
_SWITCH_SECONDS = 0.25


@command("drain")
@click.argument("nodes", nargs=-1, shell_complete=complete_nodes)
@selector_option
@click.option("--pod-selector", default="", metavar="SELECTOR", help="Evict only the pods with these labels.")
@click.option(
    "--ignore-daemonsets",
    "ignore_daemon_sets",
    is_flag=True,
    help="Leave the pods of DaemonSets where they are.",
)
@click.option(
    "--delete-emptydir-data",
    "delete_empty_dir_data",
    is_flag=True,
    help="Also evict pods with emptyDir volumes; their data is deleted.",
)
@click.option(
    "--force", is_flag=True, help="Also evict pods that have no controller. They are not recreated."
)
@click.option("--disable-eviction", is_flag=True, help="Delete the pods, regardless of disruption budgets.")
@click.option(
    "--allow-last-copy",
    is_flag=True,
    help="Drain the node even if it has the last usable copy of a replicated volume.",
)
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation, even if a workload would stop.")
@grace_period_option
@timeout_option(0.0, "How long to keep trying; 0 means no limit.")
@dry_run_option
@pass_session
def drain_command(
    session: Session,
    /,
    nodes: tuple[str, ...],
    selector: str,
    pod_selector: str,
    grace_period: int,
    dry_run: str,
    yes: bool,
    **options: Any,
) -> None:
    """Cordon nodes and evict their pods.

    The command first makes a plan. If a workload would stop or would not fit on the other nodes, it prints a
    warning, and at a terminal it asks before it continues. An eviction that a PodDisruptionBudget does not
    allow yet is retried until it succeeds. Finally, the command waits until replicated volumes have switched
    over to their other copies. To undo a drain, run `howbectl uncordon`.

    \b
    howbectl drain n1 --ignore-daemonsets
    """
    if bool(nodes) == bool(selector):
        raise UsageError("name the nodes, or choose them with -l")
    # A grace period of 0 would remove a pod without waiting until it has stopped. Only `delete --force` may
    # do that.
    seconds = max(grace_period, 1) if grace_period >= 0 else None
    draining = DrainOptions(grace_period=seconds, dry_run=dry_run != "none", **options)
    wanted = Selector.parse(pod_selector)

    async def plan(client: Client) -> tuple[list[str], bool]:
        names = await _node_names(client, nodes, selector)
        return names, await _warn_of_problems(client, names, wanted, draining)

    names, has_problems = session.run(plan)
    if has_problems and not goes_on_despite("Drain anyway?", yes=yes or draining.dry_run):
        raise CommandError("nothing was changed")

    async def work(client: Client) -> None:
        for count, name in enumerate(names, 1):
            with if_interrupted("nothing was changed" if draining.dry_run else _left_cordoned(names[:count])):
                await _drain(client, session, name, wanted, draining)

    session.run(work)


def _left_cordoned(names: list[str]) -> str:
    """Return what to say if the drain is interrupted after it has cordoned these nodes."""
    stay = "stays" if len(names) == 1 else "stay"
    return (
        f"the drain stops, but {', '.join(names)} {stay} cordoned: run this command again to finish it,"
        f" or `howbectl uncordon {' '.join(names)}` to undo it"
    )


async def _node_names(client: Client, nodes: tuple[str, ...], selector: str) -> list[str]:
    if selector:
        listing = await client.list(core_pb2.Node, label_selector=selector)
        if not listing.items:
            raise CommandError(f"no node matches {selector}")
        return sorted(node.metadata.name for node in listing.items)
    names = [node.removeprefix("node/") for node in nodes]
    await gather_bounded(get_object(client, core_pb2.Node, name, "") for name in names)
    return names


async def _warn_of_problems(
    client: Client, names: list[str], wanted: Selector, draining: DrainOptions
) -> bool:
    """Warn of the harm that the drain, or turning the machines off after it, would do. Return whether there
    is any."""
    changes = []
    try:
        for name in names:
            node = await get_object(client, core_pb2.Node, name, "")
            cordon(node)
            members = [pod for pod in await pods_on(client, name) if wanted.matches(pod.metadata.labels)]
            selection = select_pods(members, draining)
            if selection.errors:
                # The drain will fail at this node, so later nodes need no plan.
                break
            changes += [write_operation(node, patch=True), *map(draining.removal, selection.pods_to_evict)]
        if not changes:
            return False
        plan = await client.plan(changes, without_nodes=names)
    except H9sError as error:
        print_warning(f"the effects of the drain could not be predicted: {error.message}")
        return False
    cases = (
        ("after the drain", plans.problems(plan.change)),
        (f"with {' and '.join(names)} turned off", problems_when_off(plan)),
    )
    for when, findings in cases:
        for each in findings:
            print_warning(f"{when}, {plans.sentence(each)}. {each.advice}".rstrip())
    return any(findings for _, findings in cases)


async def _drain(
    client: Client, session: Session, name: str, wanted: Selector, draining: DrainOptions
) -> None:
    remark = " (dry run)" if draining.dry_run else ""
    ((_, done),) = await update_objects(
        client,
        [ObjectArgument(kind_of(core_pb2.Node), name)],
        cordon,
        session=session,
        done="cordoned",
        unchanged="already cordoned",
        dry_run="client" if draining.dry_run else "none",
    )
    click.echo(f"node/{name} {done}{remark}")
    state = await read_state(client, name)
    uids = {pod.metadata.uid for pod in state.pods if wanted.matches(pod.metadata.labels)}
    first = await next_step(client, state, uids, draining)
    for warning in first.warnings:
        print_warning(warning)

    def evicted(pod: core_pb2.Pod) -> None:
        done = "deleted" if draining.disable_eviction else "evicted"
        click.echo(f"pod/{pod.metadata.name} {done}{remark}")

    def refused(pod: core_pb2.Pod, message: str) -> None:
        again = f"trying again in {draining.retry_seconds:.0f}s"
        click.echo(f"pod/{pod.metadata.name} stays for now: {message}; {again}", err=True)

    if not first.is_drained:
        waits = not is_behind_bad_paths(state.node)
        await evict_pods(client, first.leaving, draining, on_evicted=evicted, on_delayed=refused, waits=waits)
        last = await _switch_over(client, name, draining)
        for warning in last.warnings:
            if warning not in first.warnings:
                print_warning(warning)
    click.echo(f"node/{name} drained{remark}")


async def _switch_over(client: Client, name: str, draining: DrainOptions) -> DrainStep:
    """Wait until the replicated volumes that can do without the node are served by their other copy, and
    return the last step of the drain. Its pods have gone."""
    what = f"replicated volumes to leave node {name}"
    awaited = ""
    async with waiting_for(lambda: what, draining.timeout):
        while True:
            step = await next_step(client, await read_state(client, name), (), draining)
            # Nothing moves in a dry run.
            if step.is_drained or draining.dry_run:
                return step
            if step.switching != awaited:
                awaited = step.switching
                click.echo(f"waiting for the volumes of {awaited} to switch over", err=True)
            await asyncio.sleep(_SWITCH_SECONDS)


async def evict_pods(
    client: Client,
    pods_to_evict: Iterable[core_pb2.Pod],
    draining: DrainOptions,
    *,
    on_evicted: Callable[[core_pb2.Pod], None],
    on_delayed: Callable[[core_pb2.Pod, str], None],
    waits: bool = True,
) -> None:
    """Evict pods and, with `waits`, wait until they are gone. Raises CommandError after the timeout, and,
    once the other pods are gone, if the cluster refuses to evict some of them."""
    failures: dict[str, str] = {}

    async def remove(pod: core_pb2.Pod) -> None:
        try:
            # Poll, because no event tells when a disruption budget allows the next eviction.
            while not await _evict(client, pod, draining, on_delayed):  # noqa: ASYNC110
                await asyncio.sleep(draining.retry_seconds)
        except (ForbiddenError, InvalidError, RefusedError) as error:
            failures[f"{pod.metadata.namespace}/{pod.metadata.name}"] = error.message
            return
        on_evicted(pod)
        if waits and not draining.dry_run:
            # 0 means no limit. `waiting_for` below limits the time for all pods together.
            await wait_until_deleted(client, [pod], timeout=0)
            remaining.remove(pod.metadata.name)

    members = list(pods_to_evict)
    # This is a list, because pods in different namespaces can have the same name.
    remaining = [pod.metadata.name for pod in members]
    async with waiting_for(lambda: f"the deletion of pods {', '.join(sorted(remaining))}", draining.timeout):
        # All at once: a pod that has to wait must not hold up the eviction of others.
        await asyncio.gather(*map(remove, members))
    if failures:
        reasons = "; ".join(f"{name}: {message}" for name, message in sorted(failures.items()))
        raise CommandError(f"some pods cannot be evicted: {reasons}")


async def _evict(
    client: Client, pod: core_pb2.Pod, draining: DrainOptions, on_delayed: Callable[[core_pb2.Pod, str], None]
) -> bool:
    """Try to evict a pod. Return whether it is being deleted, or gone already."""
    try:
        await commit(client, [draining.removal(pod)], TerminalReporter(), dry_run=draining.dry_run)
    except TooManyDisruptionsError as error:
        on_delayed(pod, error.message)
        return False
    except (NotFoundError, ConflictError):
        # It is gone, or another pod now has its name.
        return True
    return True
