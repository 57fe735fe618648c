"""`howbectl top pods|nodes`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from h9s._pb import api_pb2, core_pb2
from h9s.cli.errors import print_warning
from h9s.cli.options import (
    HowbectlGroup,
    all_namespaces_option,
    no_headers_option,
    pass_session,
    selector_option,
)
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.errors import InvalidError, NotFoundError
from h9s.syntax import quantity

if TYPE_CHECKING:
    from h9s.client.client import Client

_sort_option = click.option(
    "--sort-by",
    type=click.Choice(["cpu", "memory"]),
    default=None,
    help="Sort by this resource, highest usage first.",
)
_ALIASES = {"pod": "pods", "po": "pods", "node": "nodes", "no": "nodes"}
_MEBIBYTE = 2**20
UNKNOWN = "<unknown>"


class _TopGroup(HowbectlGroup):
    """A group of commands that also accepts the short and singular names of the kinds."""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return super().get_command(ctx, _ALIASES.get(cmd_name, cmd_name))


@click.group("top", cls=_TopGroup)
def top_command() -> None:
    """Show the current resource usage of nodes and pods.

    \b
    howbectl top pods --sort-by=memory
    howbectl top nodes
    """


@top_command.command("pods")
@click.argument("name", required=False)
@selector_option
@click.option(
    "--field-selector", default="", metavar="SELECTOR", help="A field selector, such as spec.nodeName=n1."
)
@all_namespaces_option
@click.option("--containers", is_flag=True, help="Show the usage of each container.")
@click.option("--sum", "with_sum", is_flag=True, help="Add a line with the total.")
@_sort_option
@no_headers_option
@pass_session
def _pods(
    session: Session,
    name: str | None,
    selector: str,
    field_selector: str,
    all_namespaces: bool,
    containers: bool,
    with_sum: bool,
    sort_by: str | None,
    no_headers: bool,
) -> None:
    """Show the resource usage of pods. CPU is the average since the last request, or over one second."""
    namespace = "" if all_namespaces else session.namespace

    async def work(client: Client) -> list[api_pb2.PodUsage]:
        usage = await client.usage(namespace)
        _warn_of_missing(usage)
        if not selector and not field_selector:
            return [pod for pod in usage.pods if name in (None, pod.name)]
        listing = await client.list(
            core_pb2.Pod, namespace, label_selector=selector, field_selector=field_selector
        )
        wanted = {pod.metadata.uid for pod in listing.items}
        return [pod for pod in usage.pods if pod.uid in wanted and name in (None, pod.name)]

    usages = session.run(work)
    if name and not usages:
        raise NotFoundError(f"the usage of pod {name!r} is not known: is it running?")
    if not usages:
        click.echo("No resources found", err=True)
        return
    rows = pod_rows(
        usages,
        all_namespaces=all_namespaces,
        containers=containers,
        sort_by=sort_by or "",
        with_sum=with_sum,
    )
    click.echo(align(rows[1:] if no_headers else rows), nl=False)


@top_command.command("nodes")
@click.argument("name", required=False)
@selector_option
@_sort_option
@no_headers_option
@pass_session
def _nodes(session: Session, name: str | None, selector: str, sort_by: str | None, no_headers: bool) -> None:
    """Show the resource usage of nodes. This covers the whole machine, not only its pods."""

    async def work(client: Client) -> list[list[str]]:
        listing = await client.list(core_pb2.Node, label_selector=selector)
        usage = await client.usage(node_name=name or "")
        _warn_of_missing(usage)
        shown = [node for node in listing.items if name in (None, node.metadata.name)]
        names = {node.metadata.name for node in shown}
        usages = [each for each in usage.nodes if each.name in names]
        return node_rows(usages, shown, usage.missing, sort_by=sort_by or "")

    rows = session.run(work)
    click.echo(align(rows[1:] if no_headers else rows), nl=False)


def _warn_of_missing(usage: api_pb2.UsageResponse) -> None:
    for name in sorted(usage.missing):
        print_warning(f"node {name} did not respond: {usage.missing[name]}")


class Usage(NamedTuple):
    """CPU and memory that something uses."""

    cpu_millis: int
    memory_bytes: int

    def cells(self) -> list[str]:
        """Return the cells for CPU and memory, such as `12m` and `34Mi`. Memory is rounded up."""
        return [f"{self.cpu_millis}m", f"{-(-self.memory_bytes // _MEBIBYTE)}Mi"]


def pod_amount(pod: api_pb2.PodUsage) -> Usage:
    """Return the usage of all containers of a pod together."""
    return total(Usage(one.cpu_millis, one.memory_bytes) for one in pod.containers)


def total(amounts: Iterable[Usage]) -> Usage:
    """Return the sum of these usages."""
    cpu = memory = 0
    for amount in amounts:
        cpu += amount.cpu_millis
        memory += amount.memory_bytes
    return Usage(cpu, memory)


def _sort_key(sort_by: str, name: Sequence[str], amount: Usage) -> tuple[int, Sequence[str]]:
    """Return the key that sorts by the resource `sort_by`, highest usage first, and then by name. If
    `sort_by` is "", only the name decides."""
    return (-amount[("cpu", "memory").index(sort_by)] if sort_by else 0), name


def pod_rows(
    usages: Iterable[api_pb2.PodUsage],
    *,
    all_namespaces: bool,
    containers: bool,
    sort_by: str,
    with_sum: bool = False,
) -> list[list[str]]:
    """Return the table of pods or containers, header first. `sort_by` is "", "cpu" or "memory"."""
    amounts: list[tuple[list[str], Usage]] = []
    for pod in usages:
        name = [pod.namespace, pod.name] if all_namespaces else [pod.name]
        if containers:
            amounts += (
                ([*name, one.name], Usage(one.cpu_millis, one.memory_bytes)) for one in pod.containers
            )
        else:
            amounts.append((name, pod_amount(pod)))
    amounts.sort(key=lambda row: _sort_key(sort_by, *row))
    header = [*(["NAMESPACE"] if all_namespaces else []), *(["POD", "NAME"] if containers else ["NAME"])]
    rows = [[*header, "CPU(cores)", "MEMORY(bytes)"], *([*name, *amount.cells()] for name, amount in amounts)]
    if with_sum:
        rows.append([*[""] * len(header), *total(amount for _, amount in amounts).cells()])
    return rows


def node_rows(
    usages: Iterable[api_pb2.NodeUsage],
    nodes: Iterable[core_pb2.Node],
    missing: Mapping[str, str],
    *,
    sort_by: str,
) -> list[list[str]]:
    """Return the table of nodes, header first; nodes that did not answer come last."""
    allocatable: dict[str, Mapping[str, str]] = {
        node.metadata.name: node.status.allocatable for node in nodes
    }
    amounts = [(usage.name, Usage(usage.cpu_millis, usage.memory_bytes)) for usage in usages]
    amounts.sort(key=lambda row: _sort_key(sort_by, row[0], row[1]))
    rows = [["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"]]
    for name, amount in amounts:
        capacity = allocatable.get(name, {})
        cpu, memory = amount.cells()
        rows.append(
            [
                name,
                cpu,
                _percent(amount.cpu_millis, capacity.get("cpu", ""), quantity.cpu_millis),
                memory,
                _percent(amount.memory_bytes, capacity.get("memory", ""), quantity.byte_count),
            ]
        )
    return rows + [[name, *[UNKNOWN] * 4] for name in sorted(missing) if name in allocatable]


def _percent(used: int, allocatable: str, read: Callable[[str], int]) -> str:
    try:
        capacity = read(allocatable) if allocatable else 0
    except InvalidError:
        capacity = 0
    return f"{100 * used // capacity}%" if capacity else UNKNOWN
