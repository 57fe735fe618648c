"""SyncActions that need no server to read a repository. `tests/web/test_git.py` has the others."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from h9s._pb.config_pb2 import Secret
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncSpec
from h9s.stacks.sync_setup import host_keys

HIDDEN = "made-up-secret"
NEW = {"action": "Plan", "name": "new", "url": "https://127.0.0.1/a.git", "createServiceAccount": True}
SSH = {**NEW, "url": "git@127.0.0.1:a.git"}


@pytest.fixture
async def home(client):
    spec = SyncSpec(url="https://127.0.0.1/a.git", service_account="default:default")
    return await client.create(Sync(metadata=ObjectMeta(name="home"), spec=spec))


async def send(https, spec, **params):
    body = {"apiVersion": "h9s.io/v1", "kind": "SyncAction", "spec": spec}
    return await https.post("/apis/h9s.io/v1/syncactions", body, params=params)


@pytest.mark.parametrize(
    ("spec", "code", "words"),
    [
        ({}, 422, "spec.action: must be one of"),
        ({"action": "Pause"}, 422, "spec.name: is required"),
        ({"action": "Pause", "name": "gone"}, 404, "gone"),
        ({"action": "Pause", "name": "home", "prune": True}, 422, "spec.prune: unknown field"),
        ({"action": "Run", "name": "home", "redeploy": ["a"]}, 400, "has no folder 'a'"),
        ({"action": "Run", "name": "home", "commit": "a" * 40}, 400, "nothing was changed"),
        ({"action": "ReplaceKeys", "name": "home", "keys": {"token": " "}}, 422, "at least one key"),
        ({"action": "ScanHostKeys", "name": "home"}, 422, "must be an SSH URL"),
        (NEW | {"name": "home"}, 422, "spec.name: is taken"),
        (NEW | {"createServiceAccount": False}, 422, "either name an account"),
        (NEW | {"url": f"https://ann:{HIDDEN}@127.0.0.1/a.git"}, 422, "must not contain a user or password"),
        (NEW | {"intervalSeconds": 2**40}, 422, "spec.intervalSeconds"),
        (NEW | {"keys": {HIDDEN: HIDDEN}}, 422, "can have only the texts"),
        (NEW | {"keys": {"token": f"{HIDDEN}\n{HIDDEN}"}}, 422, "spec.keys.token: must have one line"),
        (NEW | {"keys": {"token": HIDDEN * 20_000}}, 422, "is longer than 256 KiB"),
        (NEW | {"keys": {"username": "ann"}}, 422, "spec.keys.token: is required with a user name"),
        (SSH | {"keys": {"token": HIDDEN}}, 422, "is only for an HTTPS URL"),
        (SSH, 422, "spec.keys.ssh-key: is required"),
    ],
)
async def test_a_wrong_request_changes_nothing_and_repeats_no_key(https, client, home, spec, code, words):
    refused = await send(https, spec)
    assert (refused.status, words in refused.json["message"]) == (code, True), refused.json
    assert HIDDEN.encode() not in refused.body
    assert (await client.list(Sync)).items == [home]
    assert not (await client.list(Secret, label_selector="h9s.io/sync")).items


async def test_a_dry_run_changes_nothing(https, client, home):
    for action in ("Pause", "Resume", "Run", "Remove"):
        assert (await send(https, {"action": action, "name": "home"}, dryRun="All")).status == 201
    assert "has no dry run" in (await send(https, NEW, dryRun="All")).json["message"]
    assert (await client.list(Sync)).items == [home]


async def test_an_unfinished_test_of_the_same_name_does_not_keep_host_keys_from_being_fetched(
    https, client, monkeypatch
):
    spec = SyncSpec(url="git@127.0.0.1:a.git", service_account="default:default", plan_only=True)
    unfinished = await client.create(Sync(metadata=ObjectMeta(name="new"), spec=spec))
    key = host_keys.HostKey("ssh-ed25519", "SHA256:abc", "127.0.0.1 ssh-ed25519 AAAA")
    monkeypatch.setattr(host_keys, "scan", AsyncMock(return_value=[key]))
    answer = await send(https, SSH | {"action": "ScanHostKeys"})
    assert answer.json["status"] == {"hostKeys": [key._asdict()]}
    assert (await client.list(Sync)).items == [unfinished]
