"""The credential of a sync's run, and what the notifier makes of a sync."""

import random
from dataclasses import replace

import pytest

from h9s import pki
from h9s._pb.config_pb2 import Secret, ServiceAccount
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncSpec
from h9s.api.access.oidc import BEARER_NAME
from h9s.apiserver.auth.tokens import Tokens
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import ForbiddenError, UnauthenticatedError
from h9s.notifier.observer import Observer


def client_of(config, **changes):
    return Client(replace(ClientConfig.load(config), **changes), clock=SystemClock(), rng=random.Random())


async def test_the_token_of_a_run_has_the_accounts_rights_until_another_server_takes_over(config):
    ca = pki.Credential(
        certificate=config.with_name("ca.crt").read_bytes(), key=config.with_name("ca.key").read_bytes()
    )
    bearer = pki.issue(ca, common_name=BEARER_NAME, organization=pki.ROLE_USER)
    metadata, token = ObjectMeta(name="a", namespace="default"), ""
    async with (
        client_of(config) as admin,
        client_of(config, certificate=bearer.certificate, key=bearer.key, id_token=lambda: token) as run,
    ):
        account, term = (
            await admin.create(ServiceAccount(metadata=metadata)),
            await admin.create(Lease(metadata=metadata)),
        )
        token = (await admin.access.create_token("a", "default")).token
        with pytest.raises(UnauthenticatedError):
            await run.list(Secret)
        token = Tokens(lambda: ca, clock=admin.clock, rng=admin.rng).sign_for_sync(
            account, term, "a@1", seconds=600
        )
        with pytest.raises(ForbiddenError, match="system:serviceaccount:default:a"):
            await run.list(Secret)
        await admin.delete(Lease, "a", "default")
        await admin.create(Lease(metadata=metadata))
        with pytest.raises(UnauthenticatedError):
            await run.list(Secret)


@pytest.fixture
def workload(run):
    run("create deployment web --image=web")
    run("annotate deployment web h9s.io/synced-from=home@cccccccccc")


@pytest.mark.usefixtures("workload")
async def test_each_failed_folder_and_workload_is_reported_with_its_commit(config):
    async with client_of(config) as client:
        sync = await client.create(
            Sync(metadata=ObjectMeta(name="home"), spec=SyncSpec(url="git@git.test:a", service_account="a:b"))
        )
        for name in "ab":
            sync.status.folders.add(path=name, state="Failed", commit=name * 40, message="it is wrong")
        await client.update_status(sync)
        seen = await Observer(client, namespace="", warn=pytest.fail).observe()
    causes = {subject.name: verdict.cause for subject, verdict in seen.problems.items()}
    for name in "ab":
        assert (
            causes[f"home/folders/{name}"] == f"commit {name * 10} is not deployed from {name}: it is wrong"
        )
    assert causes["web"].count("from commit cccccccccc of sync home") == 1
