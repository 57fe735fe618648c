"""Submissions: a text of manifests is checked line by line, and written whole or not at all."""

from __future__ import annotations

import io
import json
from unittest.mock import Mock

import yaml

from h9s.client import Client
from h9s.gateway.own_api.submissions import reading
from h9s.gateway.own_api.submissions.problems import line_of
from tests.integration.gateway.custom.widgets import WIDGETS, define, definition, widget
from tests.integration.gateway.objects import DEPLOYMENTS, MAPS, config_map, created, patch
from tests.integration.gateway.own_api import SUBMISSIONS, problems, rule, submit, user_with, verbs

WEB = """\
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
        - name: app
          image: app:1
"""


def map_text(name="a", namespace="", **data):
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    return yaml.safe_dump({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})


async def test_it_tells_what_is_created_changed_and_unchanged(https):
    text = f"{WEB}---\n{map_text(x='1', y='2')}"
    assert await verbs(https, text, dry_run=True) == ["created web", "created a"]
    assert (await https.get(f"{MAPS}/a")).status == 404
    assert await verbs(https, text) == ["created web", "created a"]

    web, changed = (await submit(https, f"{WEB}---\n{map_text(x='3')}")).json["status"]["objects"]
    assert (web["verb"], changed["verb"], changed["line"]) == ("unchanged", "changed", 17)
    assert changed["fields"] == [
        {"path": "data.x", "before": "1", "after": "3"},
        {"path": "data.y", "before": "2"},
    ]
    assert (await https.get(f"{MAPS}/a")).json["data"] == {"x": "3"}
    assert await problems(https, WEB, mode="Create") == [
        'Error 4 metadata.name Deployment "web" exists already'
    ]


async def test_each_problem_has_its_line(https):
    as_json = json.dumps(yaml.safe_load(WEB.replace("replicas: 2", "replicas: -1")), indent="\t")
    for text, expected in (
        (WEB.replace("replicas", "replica"), "Error 6 spec.replica unknown field, did you mean 'replicas'?"),
        (
            "\ufeff" + WEB.replace("replicas: 2", "replicas: -1").replace("\n", "\r\n"),
            "Error 6 spec.replicas",
        ),
        ("\ufeff" + as_json, "Error 8 spec.replicas"),
        (WEB.replace("app:1", '""'), "Error 15 spec.template.spec.containers[0].image required"),
        (WEB.replace("  replicas", "\treplicas"), "not with tabs"),
        (WEB.replace("  name: web", "  name: web\n  name: again"), "Error 5 - malformed YAML: duplicate key"),
        (WEB.replace("  name: web", "  name: Web/1"), "Error 4 metadata.name"),
        (WEB.replace("  name: web", "  name: web\n  namespace: gone"), "Error 5 metadata.namespace"),
        (WEB.replace("  name: web", "  generateName: web"), "Error 3 metadata.name required"),
        (f"{WEB}---\n{WEB}", 'Error 20 - Deployment "web" is given twice'),
        (f"{WEB}      hostUsers: false\n", "Warning 16 spec.template.spec.hostUsers has no effect"),
        (WEB.replace("apps/v1", "apps/v1beta2"), "Warning 1 - apps/v1beta2 Deployment is an old version"),
        (yaml.safe_dump(widget()), "Error 2 - h9s has no kind Widget (example.com/v1)"),
        ("# only a comment", "Error - - there are no objects"),
        ("words", "expected an object"),
        ('{"kind": "\\ud800"}', "unknown kind"),
    ):
        (found,) = await problems(https, text)
        assert expected in found


async def test_one_wrong_object_keeps_all_from_being_written(https):
    wrong = [map_text("B"), map_text("c").replace("\ndata:", "\ndate:"), map_text("D")]
    assert len(await problems(https, "---\n".join([map_text(), *wrong]))) == 3
    for each in wrong:
        answer = await submit(https, f"{map_text()}---\n{each}")
        assert (answer.status, "spec.text: line " in answer.json["message"]) == (422, True)
    assert (await https.get(f"{MAPS}/a")).status == 404


async def test_a_list_may_have_a_namespace_and_a_definition_after_their_objects(https):
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
    text = yaml.safe_dump(
        {"apiVersion": "v1", "kind": "List", "items": [widget(size=1), namespace, definition()]}
    )
    for dry_run in (True, False):
        done = await verbs(https, text, namespace="shop", dry_run=dry_run)
        assert done == ["created a", "created shop", "created widgets.example.com"]
    assert (await https.get(f"{WIDGETS.replace('default', 'shop')}/a")).json["spec"]["size"] == 1
    assert await verbs(https, text, namespace="shop") == [
        each.replace("created", "unchanged") for each in done
    ]
    assert "Error 6 spec.size" in (await problems(https, yaml.safe_dump(widget(size=11))))[0]
    assert "write 'example.com/v1' or" in (await problems(https, yaml.safe_dump(widget(version="v7"))))[0]


async def test_a_field_of_another_manager_or_an_outdated_text_needs_force(https):
    await verbs(https, WEB)
    copied = (await https.get(f"{DEPLOYMENTS}/web")).json
    await patch(https, f"{DEPLOYMENTS}/web", {"spec": {"replicas": 5}}, fieldManager="scaler")
    assert await problems(https, WEB) == ['Conflict 6 spec.replicas another value was set by "scaler"']
    assert any("has changed since" in each for each in await problems(https, json.dumps(copied)))
    assert (await submit(https, WEB)).status == 422
    assert await verbs(https, WEB, force=True) == ["changed web"]
    assert (await https.get(f"{DEPLOYMENTS}/web")).json["spec"]["replicas"] == 2


async def test_a_text_is_written_if_its_conflict_ends_meanwhile(https, monkeypatch):
    await created(https, MAPS, config_map("a", x="theirs"))
    commit = Client.commit

    async def overtaken(self, *arguments, **options):
        monkeypatch.setattr(Client, "commit", commit)
        await patch(https, f"{MAPS}/a", {"data": {"x": None}})
        return await commit(self, *arguments, **options)

    monkeypatch.setattr(Client, "commit", overtaken)
    assert await verbs(https, map_text(x="mine")) == ["changed a"]
    assert (await https.get(f"{MAPS}/a")).json.get("data") == {"x": "mine"}


async def test_an_edit_keeps_what_others_changed_meanwhile_and_names_what_both_changed(https):
    await verbs(https, WEB)
    path = f"{DEPLOYMENTS}/web"
    original = yaml.safe_dump((await https.get(path)).json)
    edit = {"mode": "Edit", "original": original}
    assert await verbs(https, original, **edit) == ["unchanged web"]
    await patch(https, f"{path}/status", {"status": {"replicas": 1}})
    theirs = {"replicas": 5, "template": {"spec": {"containers": [{"name": "app", "workingDir": "/x"}]}}}
    await patch(https, path, {"spec": theirs}, "strategic-merge-patch+json")

    assert await verbs(https, original.replace("app:1", "app:2"), **edit) == ["changed web"]
    now = (await https.get(path)).json
    (container,) = now["spec"]["template"]["spec"]["containers"]
    assert (container["image"], container["workingDir"], now["spec"]["replicas"]) == ("app:2", "/x", 5)

    mine = original.replace("replicas: 2", "replicas: 3")
    (conflict,) = await problems(https, mine, **edit)
    assert conflict.startswith(f"Conflict {mine.splitlines().index('  replicas: 3') + 1} spec.replicas")
    assert (await submit(https, mine, **edit)).status == 422
    assert await verbs(https, mine, force=True, **edit) == ["changed web"]
    assert "must remain" in (await problems(https, original.replace("  name: web", "  name: new"), **edit))[0]
    await https.request("DELETE", path)
    await verbs(https, WEB)
    assert "deleted and created again" in (await problems(https, mine, force=True, **edit))[0]


async def test_a_misspelled_field_of_a_custom_object_is_named(https):
    await define(https)
    await created(https, WIDGETS, widget(size=1))
    original = yaml.safe_dump(widget(size=1))
    for spec in ({}, {"mode": "Edit", "original": original}):
        (found,) = await problems(https, original.replace("size", "sise"), **spec)
        assert " 6 spec.sise " in found


async def test_an_object_that_appears_before_the_commit_is_not_overwritten(https, monkeypatch):
    commit = Client.commit

    async def overtaken(self, *arguments, **options):
        monkeypatch.undo()
        await created(https, MAPS, config_map(x="theirs"))
        return await commit(self, *arguments, **options)

    monkeypatch.setattr(Client, "commit", overtaken)
    assert "exists already" in (await submit(https, map_text(x="mine"), mode="Create")).json["message"]
    assert (await https.get(f"{MAPS}/a")).json["data"] == {"x": "theirs"}


async def test_it_needs_the_permissions_of_apply_and_shows_no_value_of_a_secret(https, client, gateway):
    secret = "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {key: first}}"
    await verbs(https, f"{map_text(x='1')}---\n{secret}")
    (changed,) = (await submit(https, secret.replace("first", "second"))).json["status"]["objects"]
    assert changed["fields"] == [{"path": "data.key", "before": "*** (before)", "after": "*** (after)"}]
    async with user_with("maker", https, client, gateway, rules=[rule("get create", "configmaps")]) as user:
        assert await verbs(user, map_text("b")) == ["created b"]
        for text in (map_text(x="2"), map_text(namespace="h9s-system"), secret):
            status = (await submit(user, text, dry_run=True)).json["status"]
            assert ("forbidden" in status["problems"][0]["message"], status["objects"]) == (True, [])


async def test_one_of_many_documents_may_use_most_of_the_limit_for_aliases(https):
    repeating = f"kind: ConfigMap\nmetadata: {{name: a}}\ndata: {{x: &x {'x' * 10_000}, z: *x}}\n"
    assert await verbs(https, repeating + "---\n" * 500) == ["created a"]


async def test_only_the_conflicts_that_are_shown_are_searched_in_the_text(https, monkeypatch):
    old, mine, theirs = ({f"k{index:03}": value for index in range(300)} for value in "abc")
    await created(https, MAPS, config_map("a", **theirs))
    for spec in ({}, {"mode": "Edit", "original": map_text(**old)}):
        with monkeypatch.context() as patched:
            patched.setattr(reading, "line_of", searches := Mock(wraps=line_of))
            status = (await submit(https, map_text(**mine), dry_run=True, **spec)).json["status"]
        assert (searches.call_count, len(status["problems"]), status["moreProblems"]) == (100, 100, 200)
        assert all(each["line"] == 3 + int(each["path"][-3:]) for each in status["problems"])


async def test_limits_and_wrong_requests_are_refused(https):
    large = io.BytesIO(json.dumps({"spec": {"text": "#" * (1024 * 1024 + 1)}}).encode())
    headers = {"Content-Type": "application/json"}
    assert (await https.request("POST", SUBMISSIONS, data=large, headers=headers)).status == 413
    many = "---\n".join(map_text(f"m{index}") for index in range(1001))
    assert "more than 1000 objects" in (await problems(https, many))[0]
    doubling = "a0: &a0 x\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(15))
    assert "aliases repeat" in (await problems(https, "---\n".join([doubling] * 100)))[0]
    for spec, words in (
        ({"mode": "Update"}, "spec.mode"),
        ({"forse": True}, "force"),
        ({"mode": "Edit"}, "original"),
    ):
        answer = await submit(https, WEB, **spec)
        assert (answer.status, words in answer.json["message"]) == (422, True)
