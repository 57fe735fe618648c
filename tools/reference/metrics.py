"""The blocks of docs/reference/metrics.md.

Metrics of prometheus_client are read from the source, since no process has all of them. Those that are
computed for each scrape are read from a scrape of objects that have every field.
"""

from __future__ import annotations

import ast
import dataclasses
from collections.abc import Iterable, Iterator
from typing import Any

from google.protobuf.message import Message
from prometheus_client.parser import text_string_to_metric_families

from h9s.api.kinds import kind_of
from h9s.controllers.state_metrics.exporter import KINDS
from h9s.kubelet.kernel.counters import FileSystem, Interface, Traffic
from h9s.kubelet.metrics import ProbeSeries
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, PodIdentity, State
from h9s.kubelet.runtime.stats import ContainerStats, DeviceIo
from h9s.kubelet.stats import model, prometheus
from h9s.monitoring.exposition import Exposition
from tools.reference.markdown import code, plain, table
from tools.reference.sources import modules

_HEADINGS = ("metric", "type", "labels", "meaning")
#: The values of the example objects that "1" does not fit, by field.
_TEXTS = {"string_value": "1%", "schedule": "* * * * *", "time_zone": "UTC", "phase": "Succeeded"}
_CONDITIONS = ("Ready", "PodScheduled", "Complete", "Failed")
#: No metric comes from a field that lies deeper in its object.
_DEPTH = 5

Row = tuple[str, str, str, str]


def blocks() -> dict[str, str]:
    """The tables. Those of a node are named after their paths."""
    return {
        "programs": table(_HEADINGS, sorted(_declared())),
        "states": table(_HEADINGS, _scraped(_states())),
        **{path: table(_HEADINGS, _scraped(text)) for path, text in _node_scrapes().items()},
    }


def _declared() -> Iterator[Row]:
    for text in modules().values():
        if "from prometheus_client" not in text:
            continue
        for call in ast.walk(ast.parse(text)):
            match call:
                case ast.Call(
                    ast.Name("Counter" | "Gauge" | "Histogram" | "Summary" as kind), [name, meaning, *rest]
                ) | ast.Call(ast.Name("PerComponent"), [ast.Name(kind), name, meaning, *rest]):
                    given = [*rest, *(each.value for each in call.keywords if each.arg == "labelnames")]
                    labels = code(ast.literal_eval(given[0])) if given else ""
                    served = ast.literal_eval(name)
                    if kind == "Counter":
                        served = f"{served.removesuffix('_total')}_total"
                    yield f"`{served}`", kind.lower(), labels, plain(ast.literal_eval(meaning))


def _scraped(text: str) -> Iterable[Row]:
    return sorted(
        (
            f"`{family.samples[0].name}`",
            family.type,
            code(dict.fromkeys(label for sample in family.samples for label in sample.labels)),
            plain(family.documentation),
        )
        for family in text_string_to_metric_families(text)
    )


def _states() -> str:
    out = Exposition()
    for cls, add in KINDS.items():
        for status in ("True", "False"):
            example = cls()
            _fill(example, status, _DEPTH)
            example.metadata.labels["node-role.kubernetes.io/worker"] = ""
            if not kind_of(cls).namespaced:
                example.metadata.namespace = ""
            add(out, example)
    return out.text()


def _fill(message: Message, status: str, depth: int) -> None:
    """Give every field a value, and every condition this status."""
    for field in message.DESCRIPTOR.fields:
        below, value = field.message_type, getattr(message, field.name)
        if below is None:
            plain_values: dict[int, Any] = {
                field.TYPE_STRING: _TEXTS.get(field.name, "1"),
                field.TYPE_BYTES: b"1",
                field.TYPE_BOOL: False,
            }
            if field.is_repeated:
                value.append(plain_values.get(field.type, 1))
            else:
                setattr(message, field.name, plain_values.get(field.type, 1))
        elif below.GetOptions().map_entry:
            if below.fields_by_name["value"].type == field.TYPE_STRING:
                value.update(cpu="1", storage="1")
        elif field.name == "conditions":
            for condition in _CONDITIONS:
                value.add(type=condition, status=status).last_transition_time.seconds = 1
        elif depth:
            _fill(value.add() if field.is_repeated else value, status, depth - 1)


def _node_scrapes() -> dict[str, str]:
    numbers: dict[str, Any] = {each.name: 1 for each in dataclasses.fields(ContainerStats)}
    stats = ContainerStats(**{**numbers, "devices": (DeviceIo("sda", 1, 1, 1, 1),)})
    container = ObservedContainer("id", "web", 0, State.RUNNING, started_at=1.0)
    pods = (ObservedPod(PodIdentity("uid", "shop", "web"), containers=(container,)),)
    traffic = Traffic(1, 1, 1, 1)
    node = model.NodeStats(
        *("n1", 1.0, 1.0, 1.0, 1, 1, 1),
        interface=Interface("eth0", traffic, traffic),
        pods=pods,
        containers={"id": stats},
        pod_cpu_nanos={"uid": 1},
    )
    volume = model.ClaimedVolume("data", "data", FileSystem(1, 1, 1, 1, 1, 1))
    return {
        "metrics": prometheus.kubelet("n1", pods, {"uid": [volume]}),
        "metrics/cadvisor": prometheus.cadvisor(node),
        "metrics/probes": prometheus.probes([{ProbeSeries(*ProbeSeries._fields): 1}]),
        "metrics/resource": prometheus.resource(node),
    }
