from __future__ import annotations

import contextlib
import copy
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import apps_pb2, core_pb2, meta_pb2
from h9s.api.patch import json_patch, merge_patch, strategic_merge_patch
from h9s.errors import InvalidError, TooLargeError

Json = dict[str, Any]

_VALUES = st.recursive(
    st.one_of(st.integers(0, 3), st.sampled_from(["x", "y"]), st.booleans()),
    lambda inner: st.one_of(
        st.lists(inner, max_size=3), st.dictionaries(st.sampled_from("abc"), inner, max_size=3)
    ),
    max_leaves=8,
)
_DOCUMENTS = st.dictionaries(st.sampled_from("abcd"), _VALUES, max_size=4)


def patched_spec(patch: Json, *, extended: bool = False, **spec: Any) -> Any:
    return strategic_merge_patch(spec, patch, core_pb2.PodSpec.DESCRIPTOR, extended=extended)


@given(_DOCUMENTS, _DOCUMENTS)
def test_a_merge_patch_of_a_difference_gives_the_other_document(one: Json, other: Json) -> None:
    before = copy.deepcopy((one, other))
    assert merge_patch(one, _difference(one, other)) == other
    assert (one, other) == before


def _difference(one: Json, other: Json) -> Json:
    patch: Json = dict.fromkeys(one.keys() - other.keys())
    for key, value in other.items():
        if isinstance(value, dict) and isinstance(one.get(key), dict):
            patch[key] = _difference(one[key], value)
        elif one.get(key) != value or key not in one:
            patch[key] = value
    return patch


@given(_DOCUMENTS, _DOCUMENTS)
def test_a_strategic_patch_without_lists_is_a_merge_patch(one: Json, patch: Json) -> None:
    assert strategic_merge_patch(one, patch, None) == merge_patch(one, patch)


def test_list_items_are_patched_by_merge_key() -> None:
    patched = patched_spec(
        {"containers": [{"name": "b", "image": "new"}, {"name": "c", "image": "c"}]},
        containers=[{"name": "a", "image": "a"}, {"name": "b", "image": "old", "tty": True}],
    )
    assert patched["containers"] == [
        {"name": "a", "image": "a"},
        {"name": "b", "image": "new", "tty": True},
        {"name": "c", "image": "c"},
    ]


def test_items_can_be_deleted_and_lists_replaced() -> None:
    containers = [{"name": "a"}, {"name": "b"}]
    assert patched_spec({"containers": [{"name": "a", "$patch": "delete"}]}, containers=containers) == {
        "containers": [{"name": "b"}]
    }
    replaced = patched_spec({"containers": [{"$patch": "replace"}, {"name": "c"}]}, containers=containers)
    assert replaced == {"containers": [{"name": "c"}]}


def test_maps_can_be_replaced_and_fields_removed() -> None:
    patch = {"nodeSelector": {"$patch": "replace", "a": "1"}, "hostname": None}
    assert patched_spec(patch, nodeSelector={"b": "2"}, hostname="h") == {"nodeSelector": {"a": "1"}}


def test_howbectl_replaces_unions() -> None:
    spec = {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}}}
    patched = strategic_merge_patch(
        spec, {"strategy": {"type": "Recreate"}}, apps_pb2.DeploymentSpec.DESCRIPTOR, extended=True
    )
    assert patched == {"strategy": {"type": "Recreate"}}
    volume = patched_spec(
        {"volumes": [{"name": "v", "hostPath": {"path": "/"}}]},
        extended=True,
        volumes=[{"name": "v", "emptyDir": {}}],
    )
    assert volume == {"volumes": [{"name": "v", "hostPath": {"path": "/"}}]}


def test_list_directives() -> None:
    metadata = {"finalizers": ["a", "b"]}
    shape = meta_pb2.ObjectMeta.DESCRIPTOR
    assert strategic_merge_patch(metadata, {"finalizers": ["c"]}, shape) == {"finalizers": ["c", "a", "b"]}
    assert strategic_merge_patch(metadata, {"$deleteFromPrimitiveList/finalizers": ["a"]}, shape) == {
        "finalizers": ["b"]
    }
    ordered = patched_spec(
        {"$setElementOrder/containers": [{"name": "b"}, {"name": "a"}]},
        containers=[{"name": "a"}, {"name": "b"}, {"name": "c"}],
    )
    assert [item["name"] for item in ordered["containers"]] == ["b", "a", "c"]
    assert strategic_merge_patch({"a": 1, "b": 2}, {"$retainKeys": ["b"]}, None) == {"b": 2}


def test_invalid_directives_are_refused() -> None:
    for patch in ({"$patch": "burn"}, {"containers": [{"image": "x"}]}, {"$retainKeys": 1}):
        with pytest.raises(InvalidError):
            patched_spec(patch, containers=[{"name": "a"}])


@pytest.mark.parametrize(
    ("operation", "result"),
    [
        ({"op": "add", "path": "/b", "value": 1}, {"a": [1, {"c/d": 2}], "b": 1}),
        ({"op": "add", "path": "/a/0", "value": 0}, {"a": [0, 1, {"c/d": 2}]}),
        ({"op": "add", "path": "/a/-", "value": 3}, {"a": [1, {"c/d": 2}, 3]}),
        ({"op": "remove", "path": "/a/0"}, {"a": [{"c/d": 2}]}),
        ({"op": "replace", "path": "/a/1/c~1d", "value": 3}, {"a": [1, {"c/d": 3}]}),
        ({"op": "move", "from": "/a/0", "path": "/b"}, {"a": [{"c/d": 2}], "b": 1}),
        ({"op": "copy", "from": "/a/1", "path": "/b"}, {"a": [1, {"c/d": 2}], "b": {"c/d": 2}}),
        ({"op": "test", "path": "/a/0", "value": 1}, {"a": [1, {"c/d": 2}]}),
    ],
)
def test_json_patch_operations(operation: Json, result: Json) -> None:
    document = {"a": [1, {"c/d": 2}]}
    assert json_patch(document, [operation]) == result
    assert document == {"a": [1, {"c/d": 2}]}


@pytest.mark.parametrize(
    "operation",
    [
        {"op": "test", "path": "/a", "value": 2},
        {"op": "remove", "path": "/b"},
        {"op": "replace", "path": "/b/c", "value": 1},
        {"op": "replace", "path": "", "value": 1},
        {"op": "test", "path": "/b", "value": 1},
        {"op": "copy", "path": "/b"},
        {"op": "add", "path": "/a/b", "value": 1},
        {"op": "add", "path": "a", "value": 1},
        {"op": "remove", "path": ""},
        {"op": "burn", "path": "/a"},
        {"path": "/a"},
        "nothing",
    ],
)
def test_json_patch_errors_name_the_operation(operation: Any) -> None:
    with pytest.raises(InvalidError, match="operation 1 of the patch"):
        json_patch({"a": 1}, [{"op": "test", "path": "/a", "value": 1}, operation])


def test_a_missing_field_counts_as_null_in_a_json_patch() -> None:
    assert json_patch({}, [{"op": "test", "path": "/a", "value": None}]) == {}
    assert json_patch({}, [{"op": "replace", "path": "/a", "value": 1}]) == {"a": 1}


def test_json_patch_errors_name_the_cause() -> None:
    with pytest.raises(InvalidError, match=r'test /a: test failed: the value is "x"$'):
        json_patch({"a": "x"}, [{"op": "test", "path": "/a", "value": "y"}])
    with pytest.raises(InvalidError, match=r"remove /b/c: the document has no such path$"):
        json_patch({"a": "x"}, [{"op": "remove", "path": "/b/c"}])


def test_a_json_patch_is_bounded() -> None:
    with pytest.raises(TooLargeError, match="10000 operations"):
        json_patch({"a": 1}, [{"op": "test", "path": "/a", "value": 1}] * 10_001)
    with pytest.raises(InvalidError, match="may copy at most"):
        json_patch({"a": ["x" * 1000]}, [{"op": "copy", "from": "/a", "path": "/a/-"}] * 14)
    nest = [
        {"op": "add", "path": "/b", "value": {}},
        {"op": "move", "from": "/a", "path": "/b/a"},
        {"op": "move", "from": "/b", "path": "/a"},
    ]
    with pytest.raises(InvalidError, match="nested too deeply"):
        json_patch({"a": 1}, nest * 2000)


def test_a_deep_patch_is_refused() -> None:
    patch: Json = {}
    for _ in range(2000):
        patch = {"a": patch}
    with pytest.raises(InvalidError, match="nested too deeply"):
        merge_patch({}, patch)
    with pytest.raises(InvalidError, match="nested too deeply"):
        patched_spec(patch)


def _named(names: str) -> list[Json]:
    """An item for each letter; a capital one deletes."""
    return [
        {"name": name} if name.islower() else {"name": name.lower(), "$patch": "delete"} for name in names
    ]


@pytest.mark.parametrize(
    ("live", "items", "order", "result"),
    [("ab", "c", "", "cab"), ("abc", "ca", "", "bca"), ("abc", "d", "ad", "adbc"), ("abc", "dA", "d", "bcd")],
)
def test_items_come_in_kubernetes_order(live: str, items: str, order: str, result: str) -> None:
    patch = {"containers": _named(items)} | ({"$setElementOrder/containers": _named(order)} if order else {})
    assert patched_spec(patch, containers=_named(live)) == {"containers": _named(result)}


def test_a_patch_must_agree_with_its_directives() -> None:
    with pytest.raises(InvalidError, match="setElementOrder"):
        patched_spec({"containers": _named("ab"), "$setElementOrder/containers": _named("ba")})
    with pytest.raises(InvalidError, match="retainKeys"):
        patched_spec({"hostname": "a", "$retainKeys": ["containers"]})
    with pytest.raises(InvalidError, match="items with the same name"):
        patched_spec({"containers": _named("a" * 17)}, containers=_named("a"))


def test_only_howbectl_tells_ports_apart_by_protocol() -> None:
    tcp, udp = ({"containerPort": 53, "protocol": protocol} for protocol in ("TCP", "UDP"))
    container = core_pb2.Container.DESCRIPTOR
    assert strategic_merge_patch({}, {"ports": [tcp, udp]}, container) == {"ports": [tcp, udp]}
    assert strategic_merge_patch({"ports": [tcp]}, {"ports": [udp]}, container) == {"ports": [udp]}
    assert strategic_merge_patch({"ports": [tcp]}, {"ports": [udp]}, container, extended=True) == {
        "ports": [udp, tcp]
    }


def test_a_long_list_is_patched() -> None:
    items = [{"name": str(number)} for number in range(20_000)]
    patch = {"containers": items[::-1], "$setElementOrder/containers": items[::-1]}
    assert patched_spec(patch, containers=items) == {"containers": items[::-1]}


_WORDS = st.sampled_from(
    [
        "containers",
        "name",
        "$patch",
        "delete",
        "replace",
        "$retainKeys",
        "$setElementOrder/containers",
        "$deleteFromPrimitiveList/containers",
    ]
)
_NONSENSE = st.recursive(
    st.none() | st.integers(0, 1) | _WORDS,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(_WORDS, inner, max_size=3),
    max_leaves=6,
)
_POINTERS = st.sampled_from(["", "/", "/a", "/a/-", "/a/0", "/a/0/0", "/a/7", "/a/x", "/a/-/a", "/~"])
_OPERATIONS = st.fixed_dictionaries(
    {"op": st.sampled_from(["add", "copy", "move", "remove", "replace", "test"]), "path": _POINTERS},
    optional={"from": _POINTERS, "value": _NONSENSE},
)


@given(st.dictionaries(_WORDS, _NONSENSE, max_size=3), _OPERATIONS)
def test_nonsense_gives_an_object_or_is_refused(patch: Json, operation: Json) -> None:
    with contextlib.suppress(InvalidError):
        assert isinstance(patched_spec(patch, containers=_named("ab")), dict)
    with contextlib.suppress(InvalidError):
        assert isinstance(json_patch({"a": ["text"]}, [operation]), dict)
