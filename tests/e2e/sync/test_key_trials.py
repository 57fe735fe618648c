"""New keys are tested with a second sync, as the web page does it."""

from __future__ import annotations

import asyncio

import pytest

from h9s._pb.sync_pb2 import Sync
from h9s.api.stacks import syncs
from h9s.errors import RefusedError
from h9s.local_cluster.bring_up import open_client
from h9s.stacks.sync_setup import trials, writes
from tests.age_keys import AgeKey
from tests.e2e.sync.conftest import config_map, stack


def test_an_age_key_replaces_the_old_one_only_if_it_decrypts_the_deployed_folders(site, tmp_path):
    site.commit({"locked/compose.yaml": stack(env_file=".env"), "locked/.env": site.key.encrypt("A=1\n")})
    site.add()
    secret = f"secret sync-{site.name} -n {syncs.NAMESPACE}"
    before = site.get(secret)["data"]
    other = AgeKey(tmp_path / "other-key")

    async def replace():
        async with open_client(site.cluster.layout) as client:
            sync = await client.get(Sync, site.name)
            await trials.replace_keys(client, sync, {syncs.AGE_KEY: other.path.read_bytes()})

    with pytest.raises(RefusedError, match=r"cannot decrypt locked/\.env"):
        asyncio.run(replace())
    assert site.get(secret)["data"] == before

    site.commit({"locked/.env": other.encrypt("A=1\n")})
    asyncio.run(replace())
    assert site.get(secret)["data"] != before
    site.sync("now")
    assert site.names("syncs") == [site.name]


def test_removing_a_sync_also_removes_a_test_of_its_keys_that_was_cut_off(site):
    site.commit({"a/a.yaml": config_map("a")})
    site.add()

    async def leave_behind():
        async with open_client(site.cluster.layout) as client:
            twin = trials._key_trial(await client.get(Sync, site.name), suffix="left")
            await writes.create(client, twin, {}, with_account=False)

    asyncio.run(leave_behind())
    assert f"it tests new keys for sync {site.name}" in site.run("sync ls")
    site.sync("rm")
    assert site.names("syncs") == []
    assert site.names(f"secrets,serviceaccounts,clusterrolebindings -A -l {syncs.LABEL}") == []
