"""Deleting, restoring or damaging a stack's history deletes no claim and deploys nothing."""

from __future__ import annotations

import pytest

from h9s.api.stacks.stack_history import UP
from h9s.stacks.history.outcome import note_up
from h9s.stacks.members import Stack
from tests.integration.controllers.stack_site import stack_site

SHOP = """\
services:
  web:
    image: web:1
    environment: {TOKEN: "${TOKEN}"}
  db:
    image: db:1
    environment: {PASSWORD: "${PASSWORD}"}
    volumes: ["data:/data"]
  migrate:
    image: job:1
    restart: "no"
    command: migrate ${PASSWORD}
volumes:
  data:
"""
RECORD = "-n shop configmap/shop-stack-history"
VERSION_OF_RECORD = f"get {RECORD} -o jsonpath={{.metadata.resourceVersion}}"
FILES = "-n shop secrets -l h9s.io/history-of=shop"


def overwrite(text):
    return f"""patch {RECORD} -p '{{"data": {{"history-v1.json": "{text}"}}}}'"""


@pytest.fixture
async def site(tmp_path):
    """The stack is at revision 2."""
    async with stack_site(tmp_path) as made:
        for token in ("first", "second"):
            made.write(SHOP, PASSWORD="s3cret", TOKEN=token)
            await made.deploy()
        await made.plane.until_quiet(seconds=0.3)
        yield made


@pytest.mark.parametrize(
    ("commands", "warning", "numbers"),
    [
        ([f"delete {RECORD}"], "", [1]),
        ([f"delete {RECORD}", f"undo {RECORD} --to-revision VERSION"], "", [1, 2]),
        ([f"delete {FILES}"], "cannot check that no variable is lost", [1, 2, 3]),
        ([f"delete {RECORD}", f"delete {FILES}"], "", [1]),
        ([overwrite("{}")], "", [1]),
        ([f"label {RECORD} h9s.io/history-of-"], "not stored in the stack's history", []),
    ],
    ids=["deleted", "deleted and restored", "files deleted", "all deleted", "emptied", "label removed"],
)
async def test_nothing_that_runs_depends_on_the_history(site, commands, warning, numbers):
    before = await site.versions(), await site.pods()
    version = await site.run(VERSION_OF_RECORD)
    for command in commands:
        await site.run(command.replace("VERSION", version))
    await site.plane.until_quiet(seconds=0.3)
    assert (await site.versions(), await site.pods()) == before

    assert warning in await site.deploy()
    assert (await site.versions(), await site.pods()) == before
    assert (await site.numbers(), await site.gap()) == (numbers, [])


async def test_a_damaged_record_stops_no_deploy_and_says_how_to_begin_again(site):
    before = await site.versions(), await site.pods()
    await site.run(overwrite("{"))
    cure = "delete configmap -n shop shop-stack-history"
    assert cure in await site.deploy()
    assert cure in await site.refusal("stack rollback shop")
    await site.run("stack services shop")
    await site.run(cure)
    await site.deploy()
    assert (await site.versions(), await site.pods(), await site.numbers()) == (*before, [1])


async def test_a_revision_is_noted_as_up_although_somebody_else_writes_the_record(site, monkeypatch):
    site.write(SHOP, PASSWORD="s3cret", TOKEN="third")
    await site.deploy("-d")
    commit = site.admin.commit

    async def commit_too_late(operations):
        await site.run(f"label --overwrite {RECORD} seen=yes")
        monkeypatch.undo()
        return await commit(operations)

    monkeypatch.setattr(site.admin, "commit", commit_too_late)
    await note_up(site.admin, Stack("shop", "shop"), 3)
    assert (await site.history()).revisions[-1].outcome == UP


async def test_an_earlier_record_is_not_written_back(site):
    earlier = await site.run(VERSION_OF_RECORD)
    site.write(SHOP, PASSWORD="s3cret", TOKEN="third")
    await site.deploy()
    await site.plane.until_quiet(seconds=0.3)
    before = await site.versions(), await site.pods()

    await site.run(f"undo {RECORD} --to-revision {earlier}")
    assert (await site.numbers(), await site.gap()) == ([1, 2], ["deployment.apps/web was changed"])
    assert "no longer as revision 2 left it" in await site.refusal("stack redeploy shop")
    await site.deploy()
    assert (await site.versions(), await site.pods()) == before
    assert await site.stored("TOKEN") == {1: "first", 2: "second", 3: "third"}
