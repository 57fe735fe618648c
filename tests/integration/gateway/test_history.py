"""Time travel over REST: history, revisions, diffs and undos."""

from __future__ import annotations

import base64
import json

from h9s.apiserver.rpc import history as history_service
from h9s.syntax.names import LAST_APPLIED
from tests.integration.gateway.custom.widgets import WIDGETS, define, widget
from tests.integration.gateway.objects import (
    DEPLOYMENT,
    DEPLOYMENTS,
    MAPS,
    config_map,
    create_together,
    created,
    patch,
)
from tests.integration.gateway.own_api import OWN, rule, user_with

SECRETS = "/api/v1/namespaces/default/secrets"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"


async def latest(https):
    return (await https.get(f"{OWN}/history/latest")).json["revision"]


async def listed(https, path, selector="", **params):
    answer = await https.get(f"{OWN}/{path}", params={"fieldSelector": selector, **params})
    assert answer.status == 200, answer.body
    return answer.json


async def changes(https, path, selector=""):
    """Verb and name of each change, over all pages."""
    found: list[str] = []
    token = ""
    while True:
        page = await listed(https, path, selector, limit="2", **{"continue": token})
        each = [change for item in page["items"] for change in item.get("changes") or [item["change"]]]
        found += [f"{change['verb']} {change['name']}" for change in each]
        if not (token := page["metadata"].get("continue", "")):
            return found


async def undo(https, revision, *objects, **params):
    named = [
        dict(zip(("kind", "name", "namespace"), (*each.split(), "default"), strict=False)) for each in objects
    ]
    return await https.post(
        f"{OWN}/undos", {"spec": {"toRevision": revision, "objects": named}}, params=params
    )


async def data_of(https, name):
    return (await https.get(f"{MAPS}/{name}")).json.get("data")


async def test_revisions_name_time_author_and_fields_and_an_exact_list_has_the_old_state(https):
    await created(https, MAPS, config_map(x="1"))
    first = await latest(https)
    await patch(https, f"{MAPS}/a", {"data": {"x": "2", "y": "3"}})

    newest, older = (await listed(https, "namespaces/default/revisions", "kind=cm,name=a"))["items"]
    assert (newest["revision"], newest["author"]) == (first + 1, "admin/alice")
    assert newest["changes"][0]["fields"] == [
        {"path": "data.x", "before": "1", "after": "2"},
        {"path": "data.y", "after": "3"},
    ]
    assert (await listed(https, f"namespaces/default/revisions/{first}"))["changes"] == older["changes"]
    assert (await listed(https, f"history/{first}"))["time"] == older["time"]
    assert [each["revision"] for each in (await listed(https, "history"))["items"]] == [1, first + 1]
    exact = {"resourceVersion": first, "resourceVersionMatch": "Exact", "fieldSelector": "metadata.name=a"}
    assert (await https.get(MAPS, params=exact)).json["items"][0]["data"] == {"x": "1"}


async def test_selectors_that_tools_send_to_every_resource_work(https):
    await created(https, MAPS, config_map("a"))
    for plural, name in (
        ("diffs", "configmap.a"),
        ("revisions", str(await latest(https))),
        ("history", "latest"),
        ("replicas", "r1"),
    ):
        for labels, fields, expected in (
            ("app=web", "", []),
            ("!app", f"metadata.name={name}", [name]),
            ("", f"metadata.name={name},metadata.name!={name}", []),
            ("", "metadata.namespace=elsewhere", []),
        ):
            page = await listed(https, plural, fields, labelSelector=labels)
            assert [each["metadata"]["name"] for each in page["items"]] == expected, (plural, labels, fields)


async def test_a_row_has_its_own_change_to_sort_by(https, client):
    first = await latest(https)
    await create_together(client, ["a", "b"])
    answer = await https.get(
        f"{OWN}/revisions",
        params={"fieldSelector": f"from={first}", "includeObject": "Object"},
        headers={"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"},
    )
    objects = [row["object"] for row in answer.json["rows"]]
    assert [(each["kind"], each["revision"]) for each in objects] == [("Revision", first + 1)] * 2
    assert [[change["name"] for change in each["changes"]] for each in objects] == [["a"], ["b"]]


async def test_pages_have_each_selected_change_once(https, client, monkeypatch):
    monkeypatch.setattr(history_service, "_SEARCHED_REVISIONS", 3)
    monkeypatch.setattr(history_service, "_MAX_DIFFERENCES", 2)
    await created(https, DEPLOYMENTS, DEPLOYMENT)
    await created(https, MAPS, config_map("gone"))
    start = await latest(https)
    await create_together(client, "ab")
    for index in range(20):
        await created(https, LEASES, {"metadata": {"name": f"l{index}"}})
    await patch(https, f"{DEPLOYMENTS}/web/status", {"status": {"replicas": 1}})
    await https.request("DELETE", f"{MAPS}/gone")

    quiet = ["deleted gone", "created a", "created b"]
    assert await changes(https, "revisions", f"from={start},status=false") == quiet
    assert await changes(https, "revisions", f"from={start}") == [quiet[0], "changed web", *quiet[1:]]
    assert len(await changes(https, "revisions", f"from={start},all=true")) == 24
    assert await changes(https, "revisions", f"from={start},to={start + 1}") == quiet[1:]
    assert await changes(https, "revisions", f"from={start},author=nobody") == []
    assert await changes(https, "namespaces/other/revisions", f"from={start}") == []
    assert await changes(https, "diffs", f"from={start}") == ["changed web", *quiet[1:], quiet[0]]
    assert await changes(https, "diffs", f"from={start},to={start + 2},kind=leases") == ["created l0"]
    # Without `from`, kubectl must not page through the whole history.
    bounded = await https.get(f"{OWN}/revisions", params={"limit": "1"})
    assert (len(bounded.json["items"]), bounded.json["metadata"]) == (1, {})
    assert "older ones are left out" in bounded.headers["Warning"]


async def test_no_answer_has_the_value_of_a_secret(https):
    old, new = (base64.b64encode(text).decode() for text in (b"old password", b"new password"))
    await created(https, SECRETS, {"metadata": {"name": "s"}, "data": {"k": old}})
    first = await latest(https)
    change = {"data": {"k": new, "more": new}, "metadata": {"annotations": {LAST_APPLIED: json.dumps(new)}}}
    await patch(https, f"{SECRETS}/s", change)

    answers = [await https.get(f"{OWN}/{path}?fieldSelector=from={first}") for path in ("revisions", "diffs")]
    for answer in (*answers, await undo(https, first, "secret s")):
        text = answer.body.decode()
        assert ('"path":"data.k"' in text, old in text, new in text) == (True, False, False)
    assert (await https.get(f"{SECRETS}/s")).json["data"] == {"k": old}


async def test_a_user_sees_the_kinds_that_it_may_list_where_it_may_read_the_history(https, client, gateway):
    await created(https, "/api/v1/namespaces", {"metadata": {"name": "other"}})
    selector = f"from={await latest(https)}"
    await created(https, MAPS, config_map("here"))
    await created(https, "/api/v1/namespaces/other/configmaps", config_map("there"))
    await created(https, SECRETS, {"metadata": {"name": "s"}})
    rules = [rule("list", "configmaps"), rule("get", "history")]

    async with user_with("local", https, client, gateway, rules=rules) as user:
        for plural in ("revisions", "diffs"):
            assert await changes(user, f"namespaces/default/{plural}", selector) == ["created here"]
            for path in (plural, f"namespaces/other/{plural}", f"{plural}?fieldSelector=kind=cm"):
                assert (await user.get(f"{OWN}/{path}")).status == 403
            secrets = f"{OWN}/namespaces/default/{plural}?fieldSelector=kind=secrets"
            assert (await user.get(secrets)).status == 403
    async with user_with("global", https, client, gateway, rules=rules, namespace="") as user:
        assert await changes(user, "revisions", selector) == ["created there", "created here"]
    async with user_with(
        "forgetful", https, client, gateway, rules=[rule("list", "*")], namespace=""
    ) as user:
        for path in ("revisions", "namespaces/default/diffs"):
            assert (await user.get(f"{OWN}/{path}")).status == 403


async def test_a_user_sees_nothing_of_an_earlier_namespace_of_the_same_name(https, client, gateway):
    namespace, maps = "/api/v1/namespaces/shop", "/api/v1/namespaces/shop/configmaps"
    await created(https, "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    await created(https, maps, config_map("earlier"))
    await https.request("DELETE", f"{maps}/earlier")
    await https.request("DELETE", namespace)
    await https.request("PUT", f"{namespace}/finalize", json={"metadata": {"name": "shop"}, "spec": {}})
    await created(https, "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    await created(https, maps, config_map("later"))
    rules = [rule("list", "configmaps"), rule("get", "history")]

    async with user_with("owner", https, client, gateway, rules=rules, namespace="shop") as user:
        assert await changes(user, "namespaces/shop/revisions", "from=oldest") == ["created later"]


async def test_an_undo_restores_changed_deleted_and_custom_objects_at_one_revision(https, client):
    await define(https)
    await created(https, WIDGETS, widget(size=1))
    await create_together(client, "abc", x="1")
    first = await latest(https)
    await patch(https, f"{MAPS}/a", {"data": {"x": "2"}})
    await https.request("DELETE", f"{MAPS}/b")
    await patch(https, f"{WIDGETS}/a", {"spec": {"size": 2}})
    before, objects = await latest(https), ("cm a", "ConfigMap b", "configmaps c", "widgets.example.com a")

    dry = (await undo(https, first, *objects, dryRun="All")).json["status"]
    assert [each["verb"] for each in dry["objects"]] == ["changed", "created", "unchanged", "changed"]
    assert dry["objects"][3]["fields"] == [{"path": "spec.size", "before": 2, "after": 1}]
    assert await latest(https) == before
    assert (await undo(https, first, *objects)).json["status"] == {**dry, "revision": before + 1}
    assert [await data_of(https, name) for name in "ab"] == [{"x": "1"}] * 2
    assert (await https.get(f"{WIDGETS}/a")).json["spec"]["size"] == 1


async def test_an_object_of_a_deleted_namespace_returns_only_together_with_it(https):
    namespace = "/api/v1/namespaces/shop"
    await created(https, "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    await created(https, f"{namespace}/configmaps", config_map())
    spec = {"toRevision": await latest(https), "objects": [{"kind": "cm", "namespace": "shop", "name": "a"}]}
    await https.request("DELETE", f"{namespace}/configmaps/a")
    await https.request("DELETE", namespace)
    await https.request("PUT", f"{namespace}/finalize", json={"metadata": {"name": "shop"}, "spec": {}})

    alone = await https.post(f"{OWN}/undos", {"spec": spec})
    assert (alone.status, alone.json["message"]) == (404, 'namespace "shop" not found: create it first')
    spec["objects"].append({"kind": "Namespace", "name": "shop"})
    await created(https, f"{OWN}/undos", {"spec": spec})
    assert (await https.get(f"{namespace}/configmaps/a")).status == 200


async def test_an_undo_that_is_refused_for_one_object_changes_none(https, client, gateway):
    await create_together(client, ["a", "frozen", "ending", "gone"], x="1")
    first = await latest(https)
    await patch(https, f"{MAPS}/a", {"data": {"x": "2"}})
    await patch(https, f"{MAPS}/frozen", {"data": {"x": "2"}, "immutable": True})
    await patch(https, f"{MAPS}/ending", {"metadata": {"finalizers": ["example.com/hold"]}})
    for name in ("ending", "gone"):
        await https.request("DELETE", f"{MAPS}/{name}")
    await created(https, MAPS, config_map("new"))

    for name, code, words in (
        ("frozen", 400, "cannot replace the present one"),
        ("ending", 409, "is being deleted"),
        ("new", 404, "there is no state to go back to"),
    ):
        answer = await undo(https, first, "cm a", f"cm {name}")
        assert (answer.status, words in answer.json["message"]) == (code, True), answer.body
    editing, history = rule("get update", "configmaps"), rule("get", "history")
    async with user_with("forgetful", https, client, gateway, rules=[editing]) as user:
        assert (await undo(user, first, "cm a")).status == 403
    async with user_with("editor", https, client, gateway, rules=[editing, history]) as user:
        assert (await undo(user, first, "cm a", "cm gone")).status == 403
        assert await data_of(https, "a") == {"x": "2"}
        assert (await undo(user, first, "cm a")).status == 201
    assert (await listed(https, "revisions", limit="1"))["items"][0]["author"] == "user/editor"


async def test_bad_requests_name_their_cause(https):
    one = {"kind": "cm", "name": "a", "namespace": "default"}
    for spec, words in (
        ({"objects": [one]}, "either toRevision or to"),
        ({"objects": [one], "toRevision": 10**6}, "does not exist yet"),
        ({"objects": [one], "toRevision": 10**18}, "at most 18 digits"),
        ({"objects": [one], "to": "soon"}, "is not a time"),
        ({"objects": [one], "toRevison": 1}, "spec.toRevison: unknown field"),
        ({"objects": [one] * 2, "toRevision": 1}, "duplicate value"),
        ({"objects": [one] * 101, "toRevision": 1}, "1 to 100 objects"),
        ({"objects": [{**one, "namespace": ""}], "toRevision": 1}, "namespace: required"),
        ({"objects": [{**one, "kind": "podz"}], "toRevision": 1}, "unknown kind"),
        ({"objects": [7], "toRevision": 1}, "as strings"),
    ):
        answer = await https.post(f"{OWN}/undos", {"spec": spec})
        assert (answer.status in (400, 422), words in answer.json["message"]) == (True, True), answer.body
    for path, words in (
        ("revisions?fieldSelector=name=a", "needs kind"),
        ("revisions?fieldSelector=colour=red", "can be selected by"),
        ("revisions?fieldSelector=all=yes", "true or false"),
        ("revisions?continue=x", "token is damaged"),
        ("diffs?fieldSelector=from=2,to=1", "the start must come before the end"),
        ("diffs?fieldSelector=from=1,to=999999", "does not exist yet"),
        ("history/999999", "does not exist yet"),
    ):
        answer = await https.get(f"{OWN}/{path}")
        assert (answer.status, words in answer.json["message"]) == (400, True), answer.body
