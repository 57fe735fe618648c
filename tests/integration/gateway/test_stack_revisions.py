"""Stacks through the gateway with more than a text: files, variables, edits, the history and rollbacks."""

import base64
import json
from pathlib import Path

import pytest

from h9s import compose
from h9s._pb.apps_pb2 import Deployment
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncSpec
from h9s.api.stacks import syncs
from h9s.client.reporter import Reporter
from h9s.compose.reading.projects import default_files
from h9s.stacks.deploying.deploy import deploy
from h9s.stacks.deploying.request import Caller, DeployRequest
from h9s.stacks.history.storage import read_history
from h9s.stacks.members import Stack
from tests.integration.gateway.own_api import OWN, problems, rule, submit, user_with, verbs

STACK, ACTIONS = f"{OWN}/namespaces/shop/stacks/shop", f"{OWN}/namespaces/shop/stackactions"
WEB = "# Ours.\nservices:\n  web:\n    image: app:${TAG:-1}\n    environment: {PASSWORD: $PASSWORD}\n"
NAMELESS = "services: {db: {image: postgres, volumes: ['data:/data']}}\nvolumes: {data: {}}"
PASSWORD = "made-up-password"
INSTALLATION = Path(__file__).parents[2] / "lab/installation/stacks"


async def sent(https, text="", *, dry_run=False, **stack):
    answer = await submit(https, text, dry_run=dry_run, stack={"name": "shop", **stack})
    assert answer.status == 201, answer.body
    return answer.json["status"]


async def refusal(https, text="", **stack):
    status = await sent(https, text, dry_run=True, **stack)
    return "\n".join(each["message"] for each in status["problems"] if each["severity"] == "Error")


async def shop(https):
    await sent(https, WEB, ifNew=True, variables={"PASSWORD": PASSWORD})


async def content(https, revision="latest"):
    answer = await https.get(STACK, params={"fieldSelector": f"content={revision}"})
    assert answer.status == 200, answer.body
    return answer.json["status"]["content"]


async def act(https, *, dry_run=False, **spec):
    params = {"dryRun": "All"} if dry_run else {}
    return await https.post(ACTIONS, {"spec": {"stack": "shop", **spec}}, params=params)


async def test_the_stacks_of_an_installation_get_the_objects_that_their_folders_give(https, client):
    variables = {"OFFICE": "192.0.2.1", "MACHINES": "192.0.2.0/24", "NAS": "192.0.2.2"}
    view = {"dockerSocket": "cluster"}
    options = {"proxy": view, "monitoring": view, "database": {"sharedNetworks": "clients"}}
    folders = [each for each in INSTALLATION.iterdir() if each.is_dir()]
    assert len(folders) == 12
    for folder in sorted(folders, key=lambda each: (each.name != "proxy", each.name not in options, each)):
        paths = [str(each.relative_to(folder)) for each in folder.rglob("*") if each.is_file()]
        files = [{"path": path, "text": (folder / path).read_text()} for path in (*paths, "../common.yaml")]
        env = "".join(f"{name}={value}\n" for name, value in variables.items())
        name = folder.name
        await sent(https, name=name, ifNew=True, files=files, env=env, options=options.get(name))

        project = compose.read_project(default_files(folder, {}), environment=variables, name=name)
        result = await deploy(client, DeployRequest(Stack(name, name), project), Caller(Reporter()))
        assert (name, result.has_changes, result.has_new_revision) == (name, False, False)


async def test_an_edit_keeps_what_it_does_not_send_and_shows_its_changes_first(https):
    logo = base64.b64encode(b"\0\xff").decode()
    text = f"{WEB}    volumes: ['./logo.png:/logo.png:ro']\n"
    files = [{"path": "logo.png", "data": logo}, {"path": "notes.txt", "text": "a"}]
    status = await sent(https, text, files=files, env=f"PASSWORD='{PASSWORD}'\nOTHER=b")
    assert [each["message"][-21:] for each in status["problems"]] == ["not stored: notes.txt"]

    override = {"path": "compose.override.yaml", "text": "services: {web: {user: '7'}}"}
    edit = {"edit": True, "ifRevision": 1, "variables": {"TAG": "2"}, "files": [override]}
    preview = (await sent(https, dry_run=True, plan=True, **edit))["stack"]
    assert preview["changes"] == {
        "files": [
            {"path": override["path"], "change": "added", "diff": f"@@ -0,0 +1 @@\n+{override['text']}"}
        ],
        "variables": [{"name": "TAG", "change": "added", "after": "2"}],
    }
    assert "pods" in preview["plan"]["change"]
    assert (await sent(https, **edit))["stack"]["revision"] == 2

    stored = await content(https)
    assert stored["composeFiles"] == ["compose.yaml", "compose.override.yaml"]
    assert [each.get("text") or each["data"] for each in stored["files"]] == [text, override["text"], logo]
    assert stored["variables"] == [{"name": "PASSWORD", "value": PASSWORD}, {"name": "TAG", "value": "2"}]
    assert len((await content(https, 1))["files"]) == 2
    assert "has changed meanwhile, and is at revision 2" in await refusal(https, **edit)


async def test_it_tells_which_variables_lack_a_value_even_if_the_file_cannot_be_read(https):
    expected = [{"name": "PASSWORD", "lacking": True}, {"name": "TAG", "lacking": False}]
    assert (await sent(https, WEB, dry_run=True))["stack"]["variables"] == expected
    status = await sent(https, WEB.replace("$PASSWORD", "'${PASSWORD:?} $$HOME'"), dry_run=True)
    assert status["stack"]["variables"] == expected
    assert (status["problems"][0]["file"], status["problems"][0]["line"]) == ("compose.yaml", 5)


async def test_a_variable_is_not_lost_unasked(https):
    await shop(https)
    assert "Give each a value, or an empty one" in await refusal(https, WEB, ifRevision=1)
    assert "tab Files" in (await problems(https, f"name: shop\n{WEB}"))[0]
    assert not await refusal(https, WEB, ifRevision=1, variables={"PASSWORD": ""})


async def test_a_host_is_written_into_the_file_that_has_the_service(https):
    await sent(https, "include: [web.yaml]", files=[{"path": "web.yaml", "text": WEB}])
    host = {"service": "web", "name": "shop.example.test", "port": 80}
    await sent(https, edit=True, ifRevision=1, host=host)
    assert "    x-h9s-host: shop.example.test:80\n" in (await content(https))["files"][1]["text"]
    assert "shop.example.test" in (await https.get(STACK)).json["status"]["links"][0]["text"]
    assert "no service 'db'" in await refusal(https, edit=True, ifRevision=2, host=host | {"service": "db"})


async def test_a_new_stack_takes_no_name_that_has_services_or_volumes(https, client):
    await sent(https, NAMELESS, ifNew=True)
    assert "already a stack shop in namespace shop, which runs db" in await refusal(https, WEB, ifNew=True)
    assert (await act(https, action="Remove")).status == 201
    await client.delete(ConfigMap, "shop-stack-history", "shop")
    assert "kept volumes" in await refusal(https, NAMELESS, ifNew=True)
    assert "this file has no name" in (await problems(https, NAMELESS, namespace="shop"))[0]
    assert not await refusal(https, NAMELESS, ifRevision=0)


async def test_a_text_without_a_name_replaces_only_its_own_earlier_version(https, client):
    await verbs(https, NAMELESS, namespace="shop")
    assert "changed db" in await verbs(https, NAMELESS.replace("postgres", "postgres:2"), namespace="shop")
    (problem,) = await problems(https, "services: {web: {image: app}}", namespace="shop")
    assert "To replace that stack, add `name: shop`" in problem
    await verbs(https, f"name: shop\n{NAMELESS}")
    assert "this file has no name" in (await problems(https, NAMELESS, namespace="shop"))[0]
    # A stack of an earlier release has no history.
    await client.delete(ConfigMap, "shop-stack-history", "shop")
    assert (await submit(https, NAMELESS, namespace="shop")).status == 422


async def test_a_rollback_is_shown_first_and_the_history_tells_of_it(https, client):
    await shop(https)
    await sent(https, edit=True, ifRevision=1, variables={"TAG": "2"})
    preview = (await act(https, action="Rollback", revision=1, dry_run=True)).json["status"]
    assert preview["changes"]["variables"] == [{"name": "TAG", "change": "removed", "before": "2"}]
    assert (await https.get(STACK)).json["status"]["revision"] == 2
    assert (
        "changed meanwhile" in (await act(https, action="Rollback", revision=1, ifRevision=1)).json["message"]
    )
    assert (await act(https, action="Rollback", revision=1, ifRevision=2)).json["status"]["revision"] == 3

    last = (await https.get(STACK)).json["status"]["history"][0]
    assert (last["action"], last["restored"], last["author"]) == ("Rollback", 1, "alice")
    assert last["changes"] == ["web: app:2 -> app:1", "variables: TAG"]

    web = await client.get(Deployment, "web", "shop")
    web.spec.template.spec.containers[0].image = "other"
    await client.update(web)
    status = (await https.get(STACK)).json["status"]
    assert status["differences"] == [{"object": "deployment.apps/web", "change": "was changed"}]
    assert (await act(https, action="Redeploy")).status == 400
    assert (await act(https, action="Redeploy", force=True)).status == 201
    status = (await https.get(STACK)).json["status"]
    assert (status["differences"], status["history"][0]["gap"]) == ([], ["deployment.apps/web was changed"])


async def test_a_stack_from_git_is_rolled_back_but_not_edited(https, client):
    await shop(https)
    await sent(https, edit=True, ifRevision=1, variables={"TAG": "2"})
    git = SyncSpec(url="https://git.example.test/stacks.git", service_account="shop:sync")
    sync = Sync(metadata=ObjectMeta(name="home"), spec=git)
    sync = await client.create(sync)
    folder = {"path": "shop", "stack": syncs.stack_entry("shop", "shop"), "deployed_commit": "a" * 40}
    sync.status.folders.add(**folder, state=syncs.SYNCED)
    sync = await client.update_status(sync)
    for spec in ({"edit": True, "ifRevision": 2}, {"ifRevision": 2}):
        assert "from Git, and it is at commit aaaaaaa" in await refusal(https, WEB, **spec)
    assert (await act(https, action="Rollback", revision=1)).status == 201
    sync.status.folders[0].state = syncs.ORPHANED
    await client.update_status(sync)
    assert not await refusal(https, edit=True, ifRevision=3)


async def test_a_viewer_sees_the_history_but_no_file_and_no_value(https, client, gateway):
    await shop(https)
    first = (await https.get(f"{OWN}/history/latest")).json["revision"]
    await sent(https, edit=True, ifRevision=1, variables={"PASSWORD": f"{PASSWORD}-2"})
    kinds = "deployments statefulsets daemonsets jobs replicasets persistentvolumeclaims pods services"
    rules = [rule("get list", each) for each in f"{kinds} ingresses networkpolicies configmaps".split()]
    async with user_with("viewer", https, client, gateway, rules=rules, namespace="shop") as viewer:
        status = (await viewer.get(STACK)).json["status"]
        assert status["history"][0]["changes"][-1] == "variables: PASSWORD"
        assert PASSWORD not in json.dumps(status)
        assert "Ours" not in json.dumps(status)
        assert (await viewer.get(STACK, params={"fieldSelector": "content=1"})).status == 403
        assert (await act(viewer, action="Rollback", revision=1, dry_run=True)).status == 403
        answer = await sent(viewer, dry_run=True, plan=True, edit=True, ifRevision=2)
        assert "stored in Secrets" in answer["problems"][0]["message"]
        assert PASSWORD not in json.dumps(answer)
    past = await https.get(STACK, params={"fieldSelector": f"at={first}"})
    assert past.status == 200, past.body
    assert past.json["status"]["revision"] == 1
    assert (await https.get(STACK, params={"fieldSelector": f"at={first},content=1"})).status == 400
    assert (await https.get(f"{OWN}/stacks", params={"fieldSelector": "content=1"})).status == 400


@pytest.mark.parametrize(
    ("stack", "message"),
    [
        ({"ifnew": True}, "unknown field"),
        ({"edit": True, "name": "shop"}, "required for an edit"),
        ({"ifNew": True, "ifRevision": 1}, "a new stack has none"),
        ({"name": "a,b"}, "spec.stack.name"),
        ({"files": [{"path": "a"}]}, "must have a path, and one of"),
        ({"files": [{"path": "a", "data": "?"}]}, "not base64"),
        ({"files": [{"path": "/etc/a", "text": ""}]}, "cannot be the path of a file"),
        ({"variables": {"A": 1}}, "must be a string or null"),
        ({"options": {"routing": "other"}}, "there are proxy, ingress"),
        ({"env": "A='b"}, ".env:1: expected NAME=value"),
        ({"composeFiles": ["a.yaml", "b.yaml"]}, "b.yaml"),
        ({}, "the stack needs a name"),
    ],
)
async def test_a_wrong_stack_is_refused(https, stack, message):
    answer = await submit(https, WEB, stack=stack)
    assert (answer.status, message in answer.json["message"]) == (422, True), answer.json


async def test_a_restored_copy_shows_its_files_and_is_neither_edited_nor_rolled_back(https, client):
    await shop(https)
    await sent(https, edit=True, ifRevision=1, variables={"TAG": "2"})
    history = await read_history(client, Stack("shop", "shop"))
    for revision in history.record.revisions:
        revision.copied_from = "original"
    await client.commit([history.write_operation(history.record)])

    assert await content(https)
    assert "restored copy" in await refusal(https, edit=True, ifRevision=2, variables={"TAG": "3"})
    assert "restored copy" in str((await act(https, action="Rollback")).body)


async def test_an_unset_variable_stays_a_warning_beside_an_error(https):
    text = "services:\n  web:\n    image: web\n    environment: {A: $UNSET}\n    portz: []\n"
    error, warning = (await sent(https, text, dry_run=True))["problems"]
    assert (error["severity"], error["line"], warning["severity"], warning["line"]) == (
        "Error",
        5,
        "Warning",
        4,
    )
    assert warning["message"].endswith("treated as empty: UNSET (web)")
