"""The resources stacks and stackactions."""

import pytest

from tests.integration.gateway.own_api import OWN, rule, user_with, verbs

SHOP = "name: default\nservices: {web: {image: app, volumes: ['data:/data']}}\nvolumes: {data: {}}"
STACK, ACTIONS = f"{OWN}/namespaces/default/stacks/default", f"{OWN}/namespaces/default/stackactions"


async def act(https, **spec):
    return await https.post(ACTIONS, {"spec": {"stack": "default", **spec}})


async def test_a_dry_run_changes_nothing(https):
    await verbs(https, SHOP)
    before = (await https.get(STACK)).json
    for spec in ({"action": "Stop"}, {"action": "Pull"}, {"action": "Remove", "deleteVolumes": ["data"]}):
        body = {"spec": {"stack": "default", **spec}}
        assert (await https.post(ACTIONS, body, params={"dryRun": "All"})).status == 201
    assert (await https.get(STACK)).json == before
    assert (await act(https, action="Remove", deleteVolumes=["data"])).status == 201
    assert (await https.get(STACK)).status == 404


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"action": "Stop", "service": "web"}, "unknown field"),
        ({"action": "Kill"}, "there are Stop, Start, Restart, Pull, Remove"),
        ({"action": "Stop", "stack": "a,b"}, "spec.stack"),
        ({"action": "Stop", "services": [1]}, "must be a list of names"),
        ({"action": "Remove", "services": ["web"]}, "not for the action Remove"),
        ({"action": "Stop", "deleteVolumes": ["data"]}, "not for the action Stop"),
    ],
)
async def test_a_wrong_action_is_refused(https, spec, message):
    answer = await act(https, **spec)
    assert (answer.status, message in answer.json["message"]) == (422, True), answer.json


async def test_an_action_needs_the_users_own_rights(https, client, gateway):
    await verbs(https, SHOP)
    async with user_with("reader", https, client, gateway, rules=[rule("get list", "*")]) as reader:
        for action in ("Stop", "Restart", "Pull", "Remove"):
            assert (await act(reader, action=action)).status == 403
        [web] = (await reader.get(STACK)).json["status"]["services"]
        assert (web["name"], web["stopped"]) == ("web", False)
        assert (await reader.get(f"{OWN}/stacks")).status == 403


async def test_a_stack_that_was_deployed_again_since_the_dry_run_is_not_removed(https):
    await verbs(https, SHOP)
    await act(https, action="Remove")
    body = {"spec": {"stack": "default", "action": "Remove"}}
    seen = (await https.post(ACTIONS, body, params={"dryRun": "All"})).json["status"]["checksum"]
    await verbs(https, SHOP)
    answer = await act(https, action="Remove", deleteVolumes=["data"], ifChecksum=seen)
    assert "has changed" in answer.json["message"]
    assert len((await https.get(STACK)).json["status"]["services"]) == 1


async def test_the_loss_of_unnamed_volumes_is_announced(https):
    await verbs(https, "name: default\nservices: {db: {image: app}, web: {image: app, scale: 2}}")
    for action, losing in (("Stop", ["web"]), ("Start", []), ("Remove", ["web"])):
        status = (await act(https, action=action)).json["status"]
        assert [it.partition("deleted with the pods of ")[2] for it in status["warnings"]] == losing
        assert status["losingUnnamedVolumes"] == losing


async def test_a_restart_after_a_rollback_is_judged_and_guarded_anew(https):
    await verbs(https, SHOP)
    web = "/apis/apps/v1/namespaces/default/deployments/web"
    deployment = (await https.get(web)).json
    deployment["metadata"]["annotations"] |= {"h9s.io/rollback": "done: x", "h9s.io/rollback-log": "a/b"}
    assert (await https.request("PUT", web, json=deployment)).status == 200
    await act(https, action="Restart")
    annotations = (await https.get(web)).json["metadata"]["annotations"]
    assert (annotations["h9s.io/rollback"], "h9s.io/rollback-log" in annotations) == ("on-failure", False)
