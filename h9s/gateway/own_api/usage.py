"""PodUsage and NodeUsage: the last hour's CPU and memory usage, as the howbelets remember it."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from aiohttp import web

from h9s._pb import api_pb2, core_pb2
from h9s.api.kinds import M
from h9s.gateway import resource_metrics
from h9s.gateway.own_api.answers import Document, Row, send_items
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request

#: The most pods or nodes in one answer: each has some 6 KiB.
MAX_OBJECTS = 1000
_COLUMNS = ("Name", "CPU", "Peak CPU", "Memory", "Peak Memory", "Span")


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Get or list PodUsage or NodeUsage. A pod or node without measurements has empty series; a warning names
    each node that did not answer."""
    items = await (_pods(request) if request.resource.namespaced else _nodes(request))
    return await send_items(request, items, columns=_COLUMNS, rows=lambda item: [Row(item, _cells(item))])


async def _nodes(request: ApiRequest) -> list[Document]:
    nodes = await _selected(request, core_pb2.Node)
    answers = await _ask(request, {node.metadata.name: () for node in nodes})
    return [
        {
            "metadata": resource_metrics.metadata_of(node.metadata),
            "intervalSeconds": answer.interval_seconds,
            **_series(answer.node),
        }
        for node, answer in zip(nodes, answers, strict=True)
    ]


async def _pods(request: ApiRequest) -> list[Document]:
    pods = await _selected(request, core_pb2.Pod)
    uids = defaultdict(list)
    for pod in pods:
        if pod.spec.node_name:
            uids[pod.spec.node_name].append(pod.metadata.uid)
    found: dict[str, tuple[int, Mapping[str, api_pb2.UsageSeries]]] = {
        history.uid: (answer.interval_seconds, history.containers)
        for answer in await _ask(request, uids)
        for history in answer.pods
    }
    items = []
    for pod in pods:
        interval, containers = found.get(pod.metadata.uid, (0, {}))
        items.append(
            {
                "metadata": resource_metrics.metadata_of(pod.metadata),
                "intervalSeconds": interval,
                "containers": [{"name": name, **_series(containers[name])} for name in sorted(containers)],
            }
        )
        await asyncio.sleep(0)
    return items


async def _selected(request: ApiRequest, cls: type[M]) -> Sequence[M]:
    found = await resource_metrics.selected(request, cls)
    if len(found) > MAX_OBJECTS:
        what = cls.__name__.lower()
        raise bad_request(f"{len(found)} {what}s match, but at most {MAX_OBJECTS} may: use a selector")
    return found


async def _ask(request: ApiRequest, uids: Mapping[str, Sequence[str]]) -> list[api_pb2.UsageHistoryResponse]:
    """Ask each node in `uids` for the usage of the pods with its uids, and return the answers in that order.
    A node without uids is asked for its own usage."""

    async def ask(node: str) -> api_pb2.UsageHistoryResponse:
        return await request.client.usage_history(node, request.namespace, pod_uids=uids[node])

    answers = await asyncio.gather(*map(ask, uids))
    missing = sorted((node, each.missing) for node, each in zip(uids, answers, strict=True) if each.missing)
    request.warnings.extend(f"no usage from node {node}: {why}" for node, why in missing)
    return answers


def _series(series: api_pb2.UsageSeries) -> Document:
    return {
        "times": list(series.times),
        "cpuMillis": [micros / 1000 for micros in series.cpu_micros],
        "memoryBytes": [kibibytes * 1024 for kibibytes in series.memory_kibibytes],
    }


def _cells(item: Document) -> list[str]:
    # A pod has series for each container. A node has its series in the item itself.
    parts = item.get("containers", [item])
    cpu = _sums(parts, "cpuMillis")
    memory = _sums(parts, "memoryBytes")
    if not cpu:
        return [item["metadata"]["name"], *["<unknown>"] * (len(_COLUMNS) - 1)]
    latest = max(cpu)
    minutes, seconds = divmod(latest - min(cpu), 60)
    return [
        item["metadata"]["name"],
        *(f"{round(millis)}m" for millis in (cpu[latest], max(cpu.values()))),
        *(f"{round(count / 2**20)}Mi" for count in (memory[latest], max(memory.values()))),
        f"{minutes}m" if minutes else f"{seconds}s",
    ]


def _sums(parts: Sequence[Mapping[str, Any]], key: str) -> dict[int, float]:
    """Return the sum over the containers, by time. The containers of a pod are measured together."""
    sums: defaultdict[int, float] = defaultdict(float)
    for part in parts:
        for time, value in zip(part["times"], part[key], strict=True):
            sums[time] += value
    return sums
