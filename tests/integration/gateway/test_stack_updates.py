"""Long updates through the gateway: progress, time limits, refusals, checkpoints, and rollbacks with data."""

import asyncio
import json
from contextlib import asynccontextmanager

import pytest

from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api.stacks.updates import REHEARSAL
from h9s.gateway.own_api import progress
from h9s.stacks.updating import steps
from h9s.stacks.updating.rehearsal import RehearsalFailedError
from tests.integration.gateway.own_api import OWN, SUBMISSIONS, rule, user_with
from tests.integration.gateway.serving import serving_gateway
from tests.integration.kubelet.snapshots.shop import COMPOSE, Programs
from tests.integration.kubelet.snapshots.shop import shop as shop
from tests.waiting import until

STACK, ACTIONS = f"{OWN}/namespaces/shop/stacks/shop", f"{OWN}/namespaces/shop/stackactions"
PROGRESS = {"progress": "true"}
REHEARSED = "x-h9s-update: {rehearse: true}\nservices: {web: {image: app}}"


@pytest.fixture
async def site(shop):
    """Requests to a gateway of the cluster that runs the stack `shop`."""
    await shop.deploy()
    async with serving_gateway(shop.plane.server) as gateway, gateway.https() as https:
        yield https


class Rehearsals:
    """Stands in for rehearsals. Each one lasts until `may_end` is set."""

    def __init__(self) -> None:
        self.may_end = asyncio.Event()
        self.running = 0

    async def rehearse(self, client, update, reporter, *, fill):
        self.running += 1
        try:
            reporter.tell("Rehearsing.")
            await self.may_end.wait()
        finally:
            self.running -= 1


@pytest.fixture
def rehearsals(monkeypatch):
    made = Rehearsals()
    monkeypatch.setattr(steps, "rehearse", made.rehearse)
    return made


def submission(text=COMPOSE, name="shop", **stack):
    return {"spec": {"text": text, "stack": {"name": name, **stack}}}


def rollback(**spec):
    return {"spec": {"stack": "shop", "action": "Rollback", **spec}}


@asynccontextmanager
async def streamed(https, path, body, **params):
    """Yield a function that returns the next line of a type. The client leaves after the block."""
    async with https.session.post(path, json=body, params=PROGRESS | params) as response:
        assert response.status == 200, await response.read()

        async def next_line(wanted):
            while (line := json.loads(await response.content.readline()))["type"] != wanted:
                assert line["type"] not in ("RESULT", "ERROR"), line
            return line

        try:
            yield next_line
        finally:
            response.close()


async def lines_of(https, path, body):
    answer = await https.post(path, body, params=PROGRESS)
    assert answer.status == 200, answer.body
    return [json.loads(each) for each in answer.body.splitlines()]


async def load_deploy_code(https):
    """The first deploy imports modules and starts a worker, which a short time limit would not allow."""
    await https.post(SUBMISSIONS, submission(REHEARSED), params={"dryRun": "All"})


async def status(https):
    return (await https.get(STACK)).json["status"]


async def test_a_request_with_progress_outlasts_its_time_limit_and_blocks_no_other(https, rehearsals):
    await load_deploy_code(https)
    async with streamed(https, SUBMISSIONS, submission(REHEARSED), timeout="2s") as next_line:
        assert (await next_line("REMARK"))["text"] == "Rehearsing."
        # These two lines take longer than the limit.
        await next_line("ALIVE")
        await next_line("ALIVE")
        other = await https.post(SUBMISSIONS, submission("services: {web: {image: app}}", "blog"))
        assert other.status == 201
        rehearsals.may_end.set()

        assert (await next_line("RESULT"))["object"]["status"]["stack"]["revision"] == 1


async def test_a_plain_request_that_reaches_its_limit_can_be_repeated(https, rehearsals):
    await load_deploy_code(https)

    answer = await https.post(SUBMISSIONS, submission(REHEARSED), params={"timeout": "2s"})

    assert (answer.status, answer.headers["Retry-After"]) == (504, "5")
    assert "progress=true" in answer.json["message"]
    assert not rehearsals.running
    assert (await https.get(STACK)).status == 404
    rehearsals.may_end.set()
    assert (await https.post(SUBMISSIONS, submission(REHEARSED))).status == 201


@pytest.mark.parametrize("limit", ["_MAX_STREAMS", "_MAX_STREAMS_OF_USER"])
async def test_requests_with_progress_are_limited_until_a_client_leaves(
    https, rehearsals, monkeypatch, limit
):
    monkeypatch.setattr(progress, limit, 1)
    async with streamed(https, SUBMISSIONS, submission(REHEARSED)) as next_line:
        await next_line("REMARK")
        refused = await https.post(ACTIONS, rollback(), params=PROGRESS)
        assert (refused.status, refused.headers["Retry-After"]) == (429, "5")

    async def has_room():
        return (await https.post(ACTIONS, rollback(), params=PROGRESS)).status == 200

    await until(has_room)
    assert not rehearsals.running
    assert (await https.get(STACK)).status == 404


async def test_only_the_caller_gets_the_last_lines_of_a_failed_rehearsal(https, monkeypatch):
    async def fail(client, update, reporter, *, fill):
        error = RehearsalFailedError(update.stack, REHEARSAL, "it exits", service="web", log="pod-1/web")
        error.last_lines = ["no such column"]
        raise error

    await https.post(SUBMISSIONS, submission("services: {web: {image: app}}"))
    monkeypatch.setattr(steps, "rehearse", fail)

    *_, last = await lines_of(https, SUBMISSIONS, submission("services: {web: {image: new}}", rehearse=True))

    refusal = {"step": "Rehearsal", "service": "web", "cause": "it exits", "pod": "pod-1", "container": "web"}
    assert last["status"]["details"]["refusal"] == refusal | {"lastLines": ["no such column"]}
    stored = await status(https)
    assert stored["refusal"].items() >= (refusal | {"action": "Deploy"}).items()
    assert "no such column" not in json.dumps(stored)


async def test_wrong_requests_are_refused_before_any_line(https):
    manifest = {"spec": {"text": "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}"}}
    assert (await https.post(SUBMISSIONS, manifest, params=PROGRESS)).status == 400
    for spec in ({"withData": True}, {"ifCheckpoint": "a"}, {"action": "Redeploy", "withData": True}):
        assert (await https.post(ACTIONS, rollback(**spec), params=PROGRESS)).status == 422


async def test_a_user_who_may_not_list_checkpoints_still_sees_the_stack(https, client, gateway):
    await https.post(SUBMISSIONS, submission("services: {web: {image: app}}"))
    kinds = ("deployments", "statefulsets", "daemonsets", "jobs", "persistentvolumeclaims")
    rules = [rule("list", each) for each in kinds]
    async with user_with("few", https, client, gateway, rules=rules, namespace="shop") as user:
        assert (await status(user))["checkpoints"] == []


async def test_a_wrong_tag_is_refused_and_a_slow_download_can_be_waited_for(shop, site, monkeypatch):
    shop.programs["n1"].missing_images.add("app:wrong")
    refused = await site.post(SUBMISSIONS, submission(variables={"DB": "wrong"}))
    assert refused.status == 400
    assert refused.json["details"]["refusal"].items() >= {"step": "Images", "service": "db"}.items()
    assert "app:wrong" in (await status(site))["refusal"]["cause"]

    is_downloaded, ensure_image = asyncio.Event(), Programs.ensure_image

    async def download(runtime, image, *arguments, **options):
        if image == "app:2":
            await is_downloaded.wait()
        return await ensure_image(runtime, image, *arguments, **options)

    monkeypatch.setattr(Programs, "ensure_image", download)
    monkeypatch.setattr(progress, "_PLAIN_WAIT_SECONDS", 0.1)
    update = submission(variables={"DB": "2"})
    late = await site.post(SUBMISSIONS, update)
    assert (late.status, late.headers["Retry-After"]) == (504, "5")
    assert "the download goes on" in late.json["message"]
    async with streamed(site, SUBMISSIONS, update) as next_line:
        assert (await next_line("PROGRESS"))["text"].startswith("db: ")
        is_downloaded.set()
        await next_line("RESULT")
    assert "refusal" not in await status(site)


async def test_a_client_that_leaves_before_the_commit_leaves_no_checkpoint(shop, site, monkeypatch):
    async def never(_steps):
        await asyncio.Event().wait()

    monkeypatch.setattr(steps.UpdateSteps, "operations", never)
    async with streamed(site, SUBMISSIONS, submission(variables={"DB": "2"})):
        await shop.until(lambda: any(it.status.phase == "Staged" for it in shop.plane.all(SnapshotGroup)))

    await shop.until(lambda: not shop.plane.all(SnapshotGroup))
    assert await shop.numbers() == [1]
    assert shop.running() == ["app:1", "app:1"]


async def test_data_goes_back_only_to_the_checkpoint_that_was_reviewed(shop, site):
    shop.write("x-h9s-update: {checkpoint: {exclude: [files]}}" + COMPOSE, DB="2")
    await shop.deploy()
    name = (await shop.checkpoint()).metadata.name
    [listed] = (await status(site))["checkpoints"]
    assert listed.items() >= {"name": name, "revision": 2, "state": "Ready"}.items()
    assert listed["volumes"] == [{"name": "db", "size": listed["size"]}]
    assert "it leaves out volume files" in listed["notes"][0]

    planned = await site.post(ACTIONS, rollback(withData=True), params={"dryRun": "All"})
    data = planned.json["status"]["data"]
    assert (data["checkpoint"], data["time"], data["volumes"]) == (name, listed["time"], listed["volumes"])
    assert data["staying"][0].startswith("volume files")
    assert (data["otherUsers"], data["knowsAllUsers"]) == ([], True)
    other = await site.post(ACTIONS, rollback(withData=True, ifCheckpoint="shop-2-other"))
    assert "not from the one that you have reviewed" in other.json["message"]
    assert not shop.plane.all(GroupRestore)
    assert shop.schema("db") == "2"

    *before, last = await lines_of(site, ACTIONS, rollback(withData=True, ifCheckpoint=name))

    assert any(each.get("text", "").startswith("Unpacking db") for each in before)
    restore = last["object"]["status"]["restore"]["name"]
    await shop.until(lambda: shop.plane.get(GroupRestore, restore, "shop").status.phase == "Succeeded")
    await shop.until(lambda: shop.running() == ["app:1", "app:1"] and list(shop.kept()) == ["db"])
    assert shop.schema("db") == "1"
    assert "restore" not in await status(site)
