"""Input that once made a parser crash, hang or fill the memory. tests/robustness/fuzzing looks for more."""

import time
import tracemalloc
import zlib
from contextlib import contextmanager

import pytest

from cluster.slowness import scaled
from h9s._pb import core_pb2
from h9s.api.fields import FieldSelector
from h9s.api.kinds import kind_of
from h9s.api.kubernetes import kubernetes_json
from h9s.api.kubernetes.documents import from_document, keep_unchanged, to_document
from h9s.api.labels import Selector
from h9s.client.operations import create
from h9s.errors import InvalidError, TooLargeError, UsageError
from h9s.gateway import bodies
from h9s.gateway.encoding import protobuf
from h9s.gateway.streams import spdy_frames
from h9s.gateway.streams.byte_streams import ProtocolError
from h9s.presentation.jsonpath import Path, Template
from h9s.syntax import caches, cron_schedules, image_names
from h9s.syntax.completion_indexes import Indexes
from tests.builders.pods import pod
from tests.unit.apiserver.support import CommitPath

MEGABYTE = 2**20


@contextmanager
def quickly():
    """In processor time, and wide enough for a slow machine: it tells linear from quadratic."""
    began = time.thread_time()
    yield
    assert time.thread_time() - began < scaled(2)


@contextmanager
def memory(*, peak, kept=MEGABYTE):
    tracemalloc.start()
    try:
        yield
        now, most = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert now < kept
    assert most < peak


class TestJsonPath:
    @pytest.mark.parametrize("text", ["[{}x", "[{}:{}x", "[:{}:{}x"])
    def test_spaces_in_brackets(self, text):
        with quickly(), pytest.raises(UsageError):
            Path.parse(text.replace("{}", " " * 200_000))

    def test_many_paths_in_one_pair_of_braces(self):
        with quickly():
            assert len(Template.parse("{" + ".a " * 10_000 + f".{'a' * MEGABYTE}}}").parts) == 10_001

    def test_a_long_filter_ends_at_the_first_missing_field(self):
        with quickly():
            assert Path.parse(f".a[?(@{'.b' * 2000})]").find({"a": [1] * 20_000}) == []

    @pytest.mark.parametrize("text", [".{}", "['{}']", '["{}"]'])
    def test_a_long_name(self, text):
        name = "a" * 200_000
        with memory(peak=5 * MEGABYTE):
            assert Path.parse(text.format(name)).find({name: 1}) == [1]


class TestSelectors:
    @pytest.mark.parametrize("selector", [Selector, FieldSelector])
    def test_the_number_of_requirements(self, selector):
        assert len(selector.parse(",".join(["a=b"] * 1000)).requirements) == 1000
        with pytest.raises(InvalidError, match="1000 requirements at most"):
            selector.parse(",".join(["a=b"] * 1001))

    def test_the_number_of_values(self):
        assert Selector.parse(f"a in ({','.join(map(str, range(20_000)))})").matches({"a": "19999"})
        with pytest.raises(InvalidError, match="20000 values at most"):
            Selector.parse(f"a in ({','.join(map(str, range(20_001)))})")

    def test_many_escapes(self):
        text = "a=" + r"\\\,\=\\\\" * 100_000
        with quickly():
            selector = FieldSelector.parse(text)
            assert (selector.requirements[0].value, str(selector)) == (r"\,=\\" * 100_000, text)


class TestSpdy:
    def frames(self, block):
        compressor = zlib.compressobj(zdict=spdy_frames.DICTIONARY)
        headers = compressor.compress(block) + compressor.flush(zlib.Z_SYNC_FLUSH)
        frame = spdy_frames.control_frame(spdy_frames.FrameType.HEADERS, 1, rest=headers)
        return list(spdy_frames.FrameParser().feed(frame))

    def test_thousands_of_empty_headers_in_a_few_bytes(self):
        assert self.frames((32).to_bytes(4) + bytes(8 * 32))[0].headers == {"": ""}
        with pytest.raises(ProtocolError, match="more than 32 headers"):
            self.frames((2000).to_bytes(4) + bytes(8 * 2000))


class TestWhatIsKept:
    def test_no_unknown_kind_of_a_protobuf_body(self):
        assert protobuf.supports("v1", "Pod")
        with memory(peak=5 * MEGABYTE):
            assert not any(protobuf.supports("v1", f"{number}{'a' * MEGABYTE}") for number in range(10))

    def test_not_all_long_paths_of_field_selectors(self, monkeypatch):
        monkeypatch.setattr(caches, "MAX_BYTES", MEGABYTE // 2)
        with memory(peak=2 * MEGABYTE):
            for number in range(100):
                assert FieldSelector.parse(f"{number}{'a' * 60_000}!=b").matches(core_pb2.Pod())

    def test_not_all_large_pods(self, monkeypatch):
        monkeypatch.setattr(caches, "MAX_BYTES", MEGABYTE // 4)
        world = CommitPath()
        world.decided(create(pod()))
        with memory(peak=5 * MEGABYTE, kept=2 * MEGABYTE):
            for number in range(50):
                sent = pod()
                sent.spec.containers[0].image = f"{number}{'a' * 100_000}"
                world.decide(create(sent))

    def test_a_cache_begins_anew_after_long_arguments_or_results(self, monkeypatch):
        monkeypatch.setattr(caches, "MAX_BYTES", 10_000)
        calls = []

        @caches.bounded_cache(100)
        def items(text, count=0):
            calls.append(text)
            return (text,) * count

        for arguments in [("a",), ("a",), ("b" * 20_000,), ("a",), ("a",), ("c", 1000), ("a",)]:
            items(*arguments)
        assert [text[0] for text in calls] == ["a", "b", "a", "c", "a"]


class TestManyEmptyParts:
    def pod(self, containers):
        return {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{}] * containers}}

    def test_in_a_document(self, monkeypatch):
        monkeypatch.setattr(kubernetes_json, "MAX_PARTS", 100)
        assert from_document(self.pod(98), kind_of(core_pb2.Pod)).unknown == []
        with pytest.raises(TooLargeError, match="100 objects in it at most"):
            from_document(self.pod(99), kind_of(core_pb2.Pod))

    def test_a_stored_object_with_more_can_be_replaced(self, monkeypatch):
        live, new = (from_document(self.pod(count), kind_of(core_pb2.Pod)).message for count in (200, 1))
        monkeypatch.setattr(kubernetes_json, "MAX_PARTS", 100)
        keep_unchanged(new, live, "v1")
        assert len(to_document(new, "v1")["spec"]["containers"]) == 1

    def test_in_protobuf(self, monkeypatch):
        monkeypatch.setattr(protobuf, "MAX_MESSAGES", 100)
        fitting = self.pod(98) | {"metadata": {"name": "\x12\0" * 200, "generation": 300}}
        assert protobuf.decode(protobuf.encode(fitting)) == fitting
        with pytest.raises(TooLargeError, match="100 messages at most"):
            protobuf.decode(protobuf.encode(self.pod(100)))


def test_a_body_with_one_key_many_times():
    parsed = bodies.parse_json(b"{" + b'"a":1,' * 5000 + b'"a":2}')
    assert parsed == ({"a": 2}, ("a",) * 100)


@pytest.mark.parametrize("zone", ["a/" * 1000 + "a", "a." * 1000 + "a/a", "__init__/a"], ids=range(3))
def test_a_time_zone_is_no_module(zone):
    with pytest.raises(InvalidError, match="is not known"):
        cron_schedules.parse("* * * * *", zone)


def test_a_long_image_name():
    name = "a/" * 100_000 + "!"
    with memory(peak=MEGABYTE):
        assert not image_names.is_reference(name)


def test_the_intersection_of_many_indexes():
    even = Indexes(tuple((number, number) for number in range(0, 300_000, 2)))
    with quickly():
        assert even & even == even
