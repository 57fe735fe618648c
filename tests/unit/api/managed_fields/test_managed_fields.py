"""Server-side apply and the recording of updates."""

from __future__ import annotations

import copy
import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.api.defaults import set_defaults
from h9s.api.kinds import kinds_named
from h9s.api.managed_fields import ApplyConflictError, apply, record_update
from h9s.api.manifests.codec import from_dict, to_dict
from h9s.api.patch import merge_patch
from h9s.errors import FieldError, InvalidError
from h9s.syntax.names import LAST_APPLIED

Json = dict[str, Any]


def config(kind: str, **fields: Any) -> Json:
    return {"kind": kind, "metadata": {"name": "web"}, **fields}


def data(**entries: str) -> Json:
    return config("ConfigMap", data=entries)


def deployment(**spec: Any) -> Json:
    return config("Deployment", spec=spec)


def pod_config(**container: Any) -> Json:
    return config("Pod", spec={"containers": [{"name": "app", **container}]})


def applied(live: Any, document: Json, manager: str = "a", **options: Any) -> Any:
    before = copy.deepcopy((live, document))
    options = {"force": False, "now": 1} | options
    result = apply(live, document, kinds_named(document["kind"])[0], manager=manager, **options)
    assert (live, document) == before
    set_defaults(result)
    return result


def updated(live: Any, patch: Json, manager: str = "u", *, now: float = 1, subresource: str = "") -> Any:
    new = from_dict(patch if live is None else merge_patch(to_dict(live), patch))
    record_update(new, live, manager=manager, now=now, subresource=subresource)
    set_defaults(new)
    return new


def owners(message: Any) -> Json:
    return {entry.manager: json.loads(entry.fields_v1.raw) for entry in message.metadata.managed_fields}


def test_an_update_takes_what_it_changes_and_frees_what_it_removes() -> None:
    live = updated(None, data(x="1", y="1", z="1"), "creator")
    assert owners(updated(live, {"data": {"x": "2", "y": None}})) == {
        "creator": {"f:data": {".": {}, "f:z": {}}},
        "u": {"f:data": {"f:x": {}}},
    }


def test_a_replacement_without_defaults_changes_no_entry() -> None:
    document = pod_config(resources={"limits": {"cpu": "1000m"}})
    live, new = updated(None, document), from_dict(document)
    record_update(new, live, manager="other", now=9)
    assert new.metadata.managed_fields == live.metadata.managed_fields


def test_clients_can_set_and_clear_entries_but_not_through_a_subresource() -> None:
    live = applied(None, deployment(replicas=1))
    (entry,) = to_dict(live)["metadata"]["managedFields"]

    def managers(sent: Json, subresource: str = "") -> list[str]:
        new = updated(live, {"metadata": {"managedFields": [sent]}}, subresource=subresource)
        return [each.manager for each in new.metadata.managed_fields]

    assert managers(entry | {"manager": "b"}) == ["b"]
    assert managers({}) == [""]
    assert managers({}, "status") == ["a"]
    field_errors: list[Json] = [
        {"operation": "Burn"},
        {"fieldsV1": {"spec": {}}},
        {"fieldsV1": {"f:spec": 1}},
    ]
    for error in field_errors:
        assert managers(entry | {"manager": "b"} | error) == ["a"]


def test_the_last_entry_is_cleared_explicitly() -> None:
    result = applied(applied(None, data(x="1")), config("ConfigMap"))
    assert to_dict(result)["metadata"]["managedFields"] == [{}]


def test_the_oldest_updaters_are_merged() -> None:
    live = applied(None, data(x="1"))
    for number in range(1, 13):
        live = updated(live, {"data": {str(number): ""}}, f"u{number}", now=number)
    assert list(owners(live)) == ["a", "ancient-changes", *(f"u{number}" for number in range(4, 13))]
    assert owners(live)["ancient-changes"] == {"f:data": {"f:1": {}, "f:2": {}, "f:3": {}}}


def test_an_object_without_entries_gets_them_with_its_first_apply() -> None:
    live = updated(from_dict(data(x="1")), data(x="2"))
    assert owners(live) == {}
    with pytest.raises(ApplyConflictError) as caught:
        applied(live, data(x="3"))
    assert (
        caught.value.message
        == 'Apply failed with 1 conflict: conflict with "before-first-apply" using v1: .data.x'
    )


def test_conflicts_are_listed_by_manager_and_can_be_forced() -> None:
    live = updated(applied(None, deployment(paused=True)), deployment(replicas=5), subresource="scale")
    wanted = deployment(paused=False, replicas=2)
    with pytest.raises(ApplyConflictError) as caught:
        applied(live, wanted, "b")
    assert caught.value.message.splitlines() == [
        'Apply failed with 2 conflicts: conflicts with "a":',
        "- .spec.paused",
        'conflicts with "u" with subresource "scale" using apps/v1:',
        "- .spec.replicas",
    ]
    forced = applied(live, wanted, "b", force=True)
    assert (forced.spec.paused, forced.spec.replicas, list(owners(forced))) == (False, 2, ["b"])
    with pytest.raises(ApplyConflictError, match="paused"):
        applied(forced, deployment(paused=True))


def test_a_shared_field_goes_with_its_last_manager() -> None:
    live = applied(applied(applied(None, data(x="1")), data(x="1"), "b"), data(y="1"))
    assert live.data == {"x": "1", "y": "1"}
    assert applied(live, data(), "b").data == {"y": "1"}


def test_keys_have_defaults() -> None:
    live = applied(
        None, pod_config(ports=[{"containerPort": 53, "name": "a"}, {"containerPort": 53, "protocol": "UDP"}])
    )
    with pytest.raises(ApplyConflictError) as caught:
        applied(live, pod_config(ports=[{"containerPort": 53, "protocol": "TCP", "name": "b"}]), "b")
    path = '.spec.containers[name="app"].ports[containerPort=53,protocol="TCP"].name'
    assert caught.value.field_errors == (FieldError(path, 'conflict with "a"'),)


def test_another_spelling_is_no_conflict() -> None:
    env = [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]
    live = applied(None, pod_config(env=env, resources={"limits": {"cpu": "0.5"}}))
    shared = owners(applied(live, pod_config(env=env, resources={"limits": {"cpu": 0.5}}), "b"))
    assert shared["a"] == shared["b"]


def test_a_selector_is_one_value() -> None:
    live = applied(None, config("Service", spec={"selector": {"x": "1"}}))
    assert applied(live, config("Service", spec={"selector": {"y": "1"}}), "b", force=True).spec.selector == {
        "y": "1"
    }


def test_a_struct_goes_with_its_defaults() -> None:
    live = applied(None, pod_config(readinessProbe={"tcpSocket": {"port": 80}}))
    assert applied(live, pod_config()) == applied(None, pod_config())


def test_what_controllers_add_without_recording_stays() -> None:
    live = applied(
        None, config("Pod", metadata={"annotations": {"x": "1"}, "finalizers": ["x"]}, spec={"hostname": "x"})
    )
    live.metadata.annotations["y"] = live.spec.node_name = "1"
    live.metadata.finalizers.append("y")
    result = applied(live, config("Pod"))
    assert (result.metadata.annotations, result.metadata.finalizers) == ({"y": "1"}, ["y"])
    assert (result.spec.hostname, result.spec.node_name) == ("", "1")


def test_what_controllers_remove_without_recording_is_free() -> None:
    live = updated(None, data(x="1", y="1"))
    del live.data["x"]
    assert applied(live, data(x="2")).data["x"] == "2"


def test_string_data_is_managed_as_data() -> None:
    live = applied(None, config("Secret", stringData={"x": "1", "y": "1"}))
    assert applied(live, config("Secret", stringData={"x": "2"})).data == {"x": b"2"}


def test_a_subresource_writes_only_its_part() -> None:
    document = deployment(replicas=3, paused=True) | {"status": {"replicas": 2}}
    live = applied(None, deployment(minReadySeconds=1))
    for subresource, expected in {"": (3, True, 0), "scale": (3, False, 0), "status": (1, False, 2)}.items():
        result = applied(live, document, subresource=subresource)
        assert (result.spec.replicas, result.spec.paused, result.status.replicas) == expected
    debug = config("Pod", spec={"hostname": "x", "ephemeralContainers": [{"name": "debug"}]})
    spec = applied(applied(None, pod_config()), debug, subresource="ephemeralcontainers").spec
    assert (spec.hostname, len(spec.containers), len(spec.ephemeral_containers)) == ("", 1, 1)


def test_only_kubectl_takes_over_from_client_side_apply() -> None:
    first = data(x="1", y="1")
    live = updated(None, first | {"metadata": {"annotations": {LAST_APPLIED: json.dumps(first)}}})
    live = updated(live, data(y="edited"), "editor")
    result = applied(live, data(x="2"), "kubectl")
    assert json.loads(result.metadata.annotations[LAST_APPLIED])["data"] == {"x": "2"}
    assert LAST_APPLIED not in applied(live, data(x="2" * 300_000), "kubectl").metadata.annotations
    for document, manager in ((data(x="2"), "helm"), (data(y="2"), "kubectl")):
        with pytest.raises(ApplyConflictError):
            applied(live, document, manager)


@pytest.mark.parametrize("text", ["", "{", "[]", '{"data": 1, "metadata": []}', "[" * 5000], ids=len)
def test_an_unreadable_annotation_counts_as_none(text: str) -> None:
    live = from_dict(data(x="1") | {"metadata": {"annotations": {LAST_APPLIED: text}}})
    assert applied(live, data(y="1"), "kubectl").data == {"x": "1", "y": "1"}


@pytest.mark.parametrize(
    ("document", "message"),
    [
        (pod_config(env=[{"name": "A"}, {"name": "A"}]), "duplicate entries for key"),
        (pod_config(env={"name": "A"}), "expected a list"),
        (pod_config(colour="red"), "unknown field"),
        (config("Pod", metadata={"managedFields": [{}]}), "must be nil"),
    ],
)
def test_bad_configurations_are_refused(document: Json, message: str) -> None:
    with pytest.raises(InvalidError, match=message):
        applied(None, document)


_NAMES = st.lists(st.sampled_from("ABCDE"), unique=True)


@given(_NAMES, _NAMES, _NAMES)
def test_a_list_has_what_its_managers_apply(first: list[str], theirs: list[str], second: list[str]) -> None:
    live = None
    for manager, names in (("a", first), ("b", theirs), ("a", second)):
        document = pod_config(env=[{"name": name, "value": "1"} for name in names])
        live = applied(live, document, manager)
        assert applied(live, document, manager, now=9) == live
    assert live is not None
    result = [variable.name for variable in live.spec.containers[0].env if variable.value]
    assert sorted(result) == sorted({*theirs, *second})
    assert [name for name in result if name in second] == second
    assert [name for name in result if name not in second] == [name for name in theirs if name not in second]
