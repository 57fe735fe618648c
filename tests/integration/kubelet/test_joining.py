"""Trading a token for a certificate, at a real apiserver."""

import asyncio
import random

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s.client.machines.worker_join_token import JoinToken
from h9s.client.retry import RetryPolicy
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import H9sError, UnauthenticatedError, UsageError
from h9s.kubelet.nodes.join import config_path, join
from tests.integration.apiserver.serving import CA, serving
from tests.waiting import TIMEOUT_SECONDS

PATIENT = RetryPolicy(attempt_timeout=scaled(8), attempt_timeout_maximum=scaled(8), deadline=TIMEOUT_SECONDS)


async def join_as(address, token, folder, *, name="n7", clock=None):
    return await join(
        [address],
        lambda: token,
        node_name=name,
        data_dir=folder,
        clock=clock or SystemClock(),
        rng=random.Random(),
        retry=PATIENT,
    )


async def test_a_token_buys_a_certificate_of_the_nodes_own_which_is_kept(tmp_path):
    async with serving() as cluster, cluster.client() as admin:
        token = (await admin.create_join_token()).token
        config = await join_as(cluster.join_address, token, tmp_path)
        assert pki.Identity.of_certificate(config.certificate) == pki.Identity("n7", pki.ROLE_NODE)
        assert config.ca == CA.certificate
        assert config.servers == ("127.0.0.1:1",)
    path = config_path(tmp_path)
    assert path.stat().st_mode & 0o777 == 0o600
    assert ClientConfig.load(path) == config
    # The cluster is away and the token long spent: neither is needed any more.
    assert await join_as("127.0.0.1:1", "", tmp_path) == config


async def test_another_nodes_directory_is_not_taken_over(tmp_path):
    async with serving() as cluster, cluster.client() as admin:
        token = (await admin.create_join_token()).token
        await join_as(cluster.join_address, token, tmp_path)
        with pytest.raises(UsageError, match=r"of node 'n7', not of 'n8'"):
            await join_as(cluster.join_address, token, tmp_path, name="n8")


async def test_a_cluster_that_is_not_the_tokens_is_not_believed(tmp_path):
    stranger = pki.create_ca("stranger")
    async with serving() as cluster, cluster.client() as admin:
        issued = JoinToken.parse((await admin.create_join_token()).token)
        token = JoinToken(issued.id, issued.secret, stranger.certificate).format()
        with pytest.raises(H9sError):
            await join_as(cluster.join_address, token, tmp_path)
    assert not config_path(tmp_path).exists()


async def test_a_token_that_is_not_good_is_refused(tmp_path):
    async with serving() as cluster, cluster.client() as admin:
        issued = JoinToken.parse((await admin.create_join_token()).token)
        token = JoinToken(issued.id, "wrong", issued.ca).format()
        with pytest.raises(UnauthenticatedError):
            await join_as(cluster.join_address, token, tmp_path)
    with pytest.raises(UsageError, match="copy it whole"):
        await join_as("127.0.0.1:1", "h9s1.broken", tmp_path)


class NextDecade(SystemClock):
    def wall(self) -> float:
        return super().wall() + 3000 * 86_400


async def test_a_node_whose_certificate_has_ended_comes_back_with_a_token(tmp_path, caplog):
    async with serving() as cluster, cluster.client() as admin:
        token = (await admin.create_join_token()).token
        first = await join_as(cluster.join_address, token, tmp_path)
        # Without a token that is good it goes on with its pods, and says why it is alone.
        assert await join_as(cluster.join_address, "", tmp_path, clock=NextDecade()) == first
        assert "requires a token" in caplog.text
        second = await join_as(cluster.join_address, token, tmp_path, clock=NextDecade())
    assert second.certificate != first.certificate
    assert ClientConfig.load(config_path(tmp_path)) == second


async def test_a_port_that_is_not_for_joining_is_named_at_once(tmp_path):
    async with serving() as cluster, cluster.client() as admin:
        token = (await admin.create_join_token()).token
        with pytest.raises(UsageError, match=r"something else answers at .*joinAddress"):
            await join_as(cluster.address, token, tmp_path)
        with pytest.raises(UsageError, match="expected HOST:PORT"):
            await join_as("127.0.0.1", token, tmp_path)


async def test_why_there_is_no_connection_is_logged_at_once(tmp_path, caplog):
    async with serving() as cluster, cluster.client() as admin:
        token = (await admin.create_join_token()).token
    # Nobody listens there any more.
    joining = asyncio.create_task(join_as(cluster.join_address, token, tmp_path))
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while "cannot join yet, trying again" not in caplog.text:
            assert not joining.done()
            await asyncio.sleep(0.01)
    assert "refused" in caplog.text
    joining.cancel()
    await asyncio.gather(joining, return_exceptions=True)
