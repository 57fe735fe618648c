"""The parsers that a request reaches, as functions of any bytes.

A target returns if its parser accepts the input, or refuses it with the error that it declares.
"""

from __future__ import annotations

import random
import zlib
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

import orjson

from h9s import cel
from h9s._pb import core_pb2
from h9s._pb.docker_view_pb2 import DockerView
from h9s.api import managed_fields
from h9s.api.custom_resources import formats
from h9s.api.fields import FieldSelector
from h9s.api.kinds import KINDS, kind_of
from h9s.api.kubernetes.documents import from_document, to_document, to_stored_version
from h9s.api.labels import Selector
from h9s.api.patch import json_patch, merge_patch, strategic_merge_patch
from h9s.client.operations import create
from h9s.clock import SystemClock
from h9s.errors import H9sError, InvalidError, UsageError
from h9s.gateway import bodies, negotiation
from h9s.gateway.encoding import protobuf
from h9s.gateway.status import StatusError
from h9s.gateway.streams import spdy_frames
from h9s.gateway.streams.byte_streams import ProtocolError
from h9s.kubelet.docker_view.api import CallError, DockerApi
from h9s.presentation import jsonpath
from h9s.syntax import completion_indexes, cron_schedules, durations, image_names, quantity
from tests.robustness.fuzzing.choices import Choices
from tests.unit.apiserver.support import CommitPath

_NOW = 1_700_000_000
_METADATA = {"name": "a", "labels": {"a": "b", "n": "1"}, "finalizers": ["a", "b"]}
_CONTAINERS = [
    {"name": "a", "image": "a", "env": [{"name": "a", "value": "b"}], "ports": [{"containerPort": 80}]},
    {"name": "b", "image": "b", "resources": {"limits": {"cpu": "1"}}},
]
_POD: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {**_METADATA, "creationTimestamp": "2024-01-01T00:00:00Z"},
    "spec": {"containers": _CONTAINERS, "volumes": [{"name": "a", "emptyDir": {}}], "hostNetwork": True},
}
_SCHEMA = {
    "type": "object",
    "properties": {"a": {"type": "array", "items": {"type": "integer"}}, "b": {"type": "string"}},
}
_DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "spec": {"versions": [{"name": "v1", "schema": {"openAPIV3Schema": {**_SCHEMA, "default": {"a": [1]}}}}]},
}
_FORMATS = "byte cidr creditcard date datetime duration email hostname ipv4 ipv6 isbn mac rgbcolor uri"


class Target(NamedTuple):
    run: Callable[[bytes], None]
    #: Inputs to begin with.
    seeds: tuple[bytes, ...]


TARGETS: dict[str, Target] = {}


def _target(*seeds: str | bytes) -> Callable[[Callable[[bytes], None]], Callable[[bytes], None]]:
    """Without seeds, it begins with random bytes: those are choices."""

    def add(run: Callable[[bytes], None]) -> Callable[[bytes], None]:
        given = tuple(seed if isinstance(seed, bytes) else seed.encode() for seed in seeds)
        TARGETS[run.__name__] = Target(
            run, given or tuple(random.Random(n).randbytes(200) for n in range(100))
        )
        return run

    return add


def _text(data: bytes) -> str:
    return data.decode(errors="ignore")


def _evaluate(text: str, schemas: dict[str, Any] | None = None) -> None:
    try:
        # Not through the cache, which would grow.
        program = cel.Program(text, ("self", "x"), None, ("Object",), schemas or {})
    except cel.CompileError:
        return
    with suppress(cel.EvaluationError):
        budget = cel.Budget(20_000)
        cel.to_json(program.evaluate({"self": {"a": [1, 2], "b": "c"}, "x": 1}, budget=budget), budget)


@_target(
    "self.a.all(i, i > 0 && i in [1, 2u, 3.5e1]) ? has(self.b) : !(-x % 0x2 <= 1)",
    r"""r'a' + '\u00e9\x41\101\n' + '''b''' + string(b"\xff") // c""",
    "Object{a: {?'k': self.?b}, ?`b-c`: self.a[?0]}.a['k'].size()",
    "self.a.transformMap(k, v, k != v, [v].map(w, w * 2)).exists(k, v, sets.contains(v, [null]))",
    "'%s %.2f'.format([timestamp('2024-01-01T00:00:00Z') + duration('1h'), 1.0]).matches('^2.*')",
)
def cel_text(data: bytes) -> None:
    _evaluate(_text(data))
    _evaluate(_text(data), {"self": _SCHEMA})


@_target()
def cel_calls(data: bytes) -> None:
    _evaluate(Choices(data).expression())


@_target(
    "{.spec.containers[?(@.name=='a')].ports[0:1:1]..containerPort}",
    """{range .spec.containers[*]}{.name}{"\\t"}{$.metadata['labels'].*}{@.env[-1]}{end}""",
    ".spec.containers[?(@.ports[?(@.containerPort >= 1.5)])].a\\.b",
)
def json_path(data: bytes) -> None:
    with suppress(UsageError):
        jsonpath.Template.parse(_text(data)).render(_POD)
    with suppress(UsageError):
        jsonpath.Path.parse(_text(data)).find(_POD)


@_target("a=b,c!=d,e in (f, g),h notin (i),example.com/j,!k,n>0,n<2,l==")
def label_selector(data: bytes) -> None:
    try:
        selector = Selector.parse(_text(data))
    except InvalidError:
        return
    selector.matches(_POD["metadata"]["labels"])
    assert Selector.parse(str(selector)) == selector


@_target(r"metadata.name=a\,b\=\\,spec.hostNetwork!=true,,status.phase==Running,")
def field_selector(data: bytes) -> None:
    try:
        selector = FieldSelector.parse(_text(data))
    except InvalidError:
        return
    selector.matches(core_pb2.Pod())
    # A gateway passes it on in this way.
    assert FieldSelector.parse(str(selector)) == selector
    with suppress(InvalidError):
        selector.check(kind_of(core_pb2.Pod))


def _opening(*texts: bytes) -> bytes:
    block = (len(texts) // 2).to_bytes(4) + b"".join(len(text).to_bytes(4) + text for text in texts)
    # Stored as it is, so that a changed byte is a changed header.
    compressor = zlib.compressobj(0, zdict=spdy_frames.DICTIONARY)
    headers = compressor.compress(block) + compressor.flush(zlib.Z_SYNC_FLUSH)
    return spdy_frames.control_frame(spdy_frames.FrameType.SYN_STREAM, 1, 0, rest=bytes(2) + headers)


def _frames(*parts: bytes) -> tuple[list[spdy_frames.Frame], bytes] | None:
    """The control frames and the data; None for a refusal."""
    parser = spdy_frames.FrameParser()
    try:
        frames = [frame for part in parts for frame in parser.feed(part)]
    except ProtocolError:
        return None
    controls = [frame for frame in frames if frame.type != spdy_frames.FrameType.DATA]
    return controls, b"".join(frame.data for frame in frames)


@_target(
    _opening(b"streamType", b"stdin", b"port", b"80") + spdy_frames.data_frame(1, b"hello", is_last=True),
    spdy_frames.control_frame(spdy_frames.FrameType.PING, 1),
)
def spdy(data: bytes) -> None:
    assert _frames(data) == _frames(*(data[start : start + 7] for start in range(0, len(data), 7)))


@_target(
    *map(protobuf.encode, (_POD, _DEFINITION)),
    protobuf.encode({"apiVersion": "v1", "kind": "Event", "eventTime": "2024-01-01T00:00:00.000001Z"}),
    protobuf.encode({"apiVersion": "v1", "kind": "Service", "spec": {"ports": [{"targetPort": "a"}]}}),
    protobuf.encode({"apiVersion": "apps/v1", "kind": "ControllerRevision", "data": {"a": [1]}}),
)
def kubernetes_protobuf(data: bytes) -> None:
    with suppress(InvalidError):
        orjson.dumps(protobuf.decode(data))
    # Only long bodies get there.
    protobuf._refuse_many_messages(data, "v1.Pod")


@_target()
def strategic_merge(data: bytes) -> None:
    choices, message = Choices(data), core_pb2.Pod.DESCRIPTOR
    extended, patch = bool(choices.below(2)), choices.document(message, directives=True)
    with suppress(InvalidError):
        patched = strategic_merge_patch(_POD, patch, message, extended=extended)
        strategic_merge_patch(patched, choices.document(message, directives=True), message, extended=extended)
    merge_patch(_POD, patch)


@_target()
def json_patches(data: bytes) -> None:
    choices = Choices(data)
    places = ("", "/spec", "/spec/containers", "/spec/containers/0", "/metadata/finalizers", "/kind")
    operations = [
        {
            "op": choices.one_of(("add", "remove", "replace", "move", "copy", "test")),
            "path": choices.one_of(places) + choices.one_of(("", "/-", "/" + choices.text())),
            "from": choices.one_of(places) + choices.one_of(("", "/-", "/" + choices.text())),
            "value": choices.value(),
        }
        for _ in range(choices.below(4))
    ]
    with suppress(InvalidError):
        json_patch(_POD, operations)


@_target()
def documents(data: bytes) -> None:
    """What is read can be shown again, also as protobuf, and applied to."""
    choices = Choices(data)
    kind = choices.one_of(KINDS)
    first, second = (
        {**choices.document(kind.message.DESCRIPTOR), "apiVersion": kind.api_version, "kind": kind.kind}
        for _ in range(2)
    )
    try:
        live = from_document(first, kind).message
    except InvalidError:
        return
    managed_fields.record_update(live, None, manager="a", now=_NOW, kind=kind)
    shown = to_document(live, kind.api_version)
    # An autoscaler's stabilization window has more bits here than in Kubernetes; only validation bounds it.
    if protobuf.supports(kind.api_version, kind.kind) and kind.kind != "HorizontalPodAutoscaler":
        protobuf.encode(shown)
    with suppress(InvalidError, managed_fields.ApplyConflictError):
        from_document(second, kind)
        managed_fields.apply(
            live,
            to_stored_version(second),
            kind,
            manager="b",
            force=False,
            now=_NOW,
            read=lambda document: from_document(document, kind).message,
        )


@_target()
def commits(data: bytes) -> None:
    """Defaults, validation and admission, which call most parsers of single values."""
    choices, world = Choices(data), CommitPath()
    kind = choices.one_of(KINDS)
    fields = kind.message.DESCRIPTOR.fields_by_name
    document = choices.document(kind.message.DESCRIPTOR)
    if "spec" in fields and (spec := fields["spec"].message_type):
        document["spec"] = choices.document(spec) | choices.document(spec)
    document["metadata"] = {"name": "a", "namespace": "default" if kind.namespaced else ""}
    with suppress(H9sError):
        world.commit(create(from_document({**document, "apiVersion": kind.api_version}, kind).message))


@_target(
    '{"f:metadata":{"f:finalizers":{".":{},"v:\\"a\\"":{}},"f:labels":{"f:a":{}}},'
    '"f:spec":{"f:containers":{"k:{\\"name\\":\\"a\\"}":{".":{},"f:image":{}},"i:0":{}}}}'
)
def field_sets(data: bytes) -> None:
    kind = kind_of(core_pb2.Pod)
    try:
        entry = {"manager": "a", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1"}
        metadata = {**_METADATA, "managedFields": [{**entry, "fieldsV1": orjson.loads(data)}]}
        live = from_document({**_POD, "metadata": metadata}, kind).message
    except (orjson.JSONDecodeError, InvalidError):
        return
    config = {**_POD, "metadata": {"name": "a"}, "spec": {"containers": [{"name": "a", "image": "c"}]}}
    for manager in "ab":
        with suppress(InvalidError, managed_fields.ApplyConflictError):
            managed_fields.apply(live, config, kind, manager=manager, force=False, now=_NOW)


@_target(
    "a: &a [1, 0x1f, 0o7, 1.5e3, .inf, ~, yes, 2024-01-01]\n"
    "b: {<<: {c: *a}, ? d : !!binary YQ==}\ne: |\n  f\n",
    '{"a": [1, 2.5e3, "\\u00e9", null], "a": {"b": true}}',
    "%YAML 1.1\n--- !!map\n1: !!int '1'\n2.5: !!float 1\n"
    "!!str a: !!set {b}\nc: !!timestamp 2024-01-01\n...\n",
)
def body(data: bytes) -> None:
    for parse in (bodies.parse_json, bodies.parse_yaml):
        with suppress(StatusError):
            parse(data)


@_target("*/5 1-3,7 ? JAN-mar sun\nEurope/Berlin", "@every 1h30m", "@daily", "TZ=UTC 0 0 29 2 1/2")
def schedule(data: bytes) -> None:
    text, _, zone = _text(data).partition("\n")
    try:
        parsed = cron_schedules.parse(text, zone)
    except InvalidError:
        return
    following = parsed.next_after(_NOW)
    assert following is None or following > _NOW
    parsed.latest(after=_NOW - 10**8, until=_NOW)


@_target(
    *(
        "1.5Gi",
        "-12e-3",
        "100m",
        "1h30m0.5s",
        "1,3-5",
        "a.io:5000/b/c:1@sha256:0f",
        "fe80::1/64",
        "a <b@c.de>",
    ),
    *("2024-01-01T00:00:00.5+01:00", "application/json;as=Table;v=v1;g=meta.k8s.io;q=0.9, */*"),
)
def scalars(data: bytes) -> None:
    text = _text(data)
    with suppress(InvalidError):
        quantity.byte_count(text)
        quantity.canonical(text)
    with suppress(ValueError):
        durations.parse_duration(text)
    with suppress(InvalidError):
        completion_indexes.parse(text, limit=100)
    with suppress(StatusError):
        negotiation.negotiate(text)
    if image_names.is_reference(text):
        image_names.short_name(text)
    for name in _FORMATS.split():
        formats.is_valid(name, text)


@_target(
    '/v1.44/containers/json?all=1&filters={"label":{"a=b":true},"name":["^/a.*"]}',
    '/tasks?filters={"service":["a_b"],"desired-state":["running"]}',
    "/containers/a-b-1/json",
    "/events?since=1.5&until=2",
)
def docker_call(data: bytes) -> None:
    view, api = DockerView(), DockerApi(SystemClock())
    service = view.parts.add().services.add(stack="a")
    service.description.name = "b"
    service.containers.add(state="running")
    api.show(view)
    with suppress(CallError):
        api.answer("GET", _text(data))
