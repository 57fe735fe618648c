import asyncio
import random
from contextlib import aclosing

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import api_pb2, core_pb2
from h9s.client import BatchingClient, Client, RetryPolicy, operations
from h9s.client.connection.transport import ClientClosedError, RefusedCertificateError, UntrustedServerError
from h9s.client.short_lived import open_client
from h9s.clock import SystemClock
from h9s.errors import (
    AlreadyExistsError,
    NotFoundError,
    UnavailableError,
)
from tests.builders.pods import pod
from tests.integration.client.cluster import CA, CLIENT, Cluster
from tests.waiting import TIMEOUT_SECONDS, expiring, until

BOTH = pytest.mark.parametrize("cls", [Client, BatchingClient])
#: One attempt may take all the time of a call. So the call fails if the client waits for that attempt's end.
ONE_LONG_ATTEMPT = RetryPolicy(
    attempt_timeout=TIMEOUT_SECONDS, attempt_timeout_maximum=TIMEOUT_SECONDS, deadline=TIMEOUT_SECONDS
)


@pytest.fixture
async def cluster():
    async with Cluster() as running:
        yield running


async def read_on(watching):
    async for _ in watching:
        pass


@BOTH
async def test_writes_and_reads_over_mutual_tls(cluster, cls):
    async with cluster.client(cls) as client:
        created = await client.create(pod("web"))
        assert await client.get(core_pb2.Pod, "web") == created
        with pytest.raises(AlreadyExistsError) as caught:
            await client.commit([operations.create(pod("other")), operations.create(pod("web"))])
        assert caught.value.operation == 1
        with pytest.raises(NotFoundError):
            await client.get(core_pb2.Pod, "other")


async def test_writes_in_quick_succession_share_a_stream(cluster):
    async with cluster.client(Client) as client:
        for number in range(10):
            await client.create(pod(f"p{number}"))
        with pytest.raises(AlreadyExistsError) as caught:
            await client.create(pod("p0"))
    assert caught.value.operation == 0
    methods = [method for _, method in cluster.api.requests if "Commit" in method]
    assert methods[0] == "Commit"
    assert methods[-10:] == ["CommitStream"] * 10


@BOTH
async def test_writes_leave_a_dead_leader_without_waiting_for_a_timeout(cluster, cls):
    lost, following, _ = cluster.api.servers
    async with cluster.client(cls, retry=ONE_LONG_ATTEMPT) as client:
        await client.create(pod("before"))
        cluster.wire(lost).cut()
        cluster.api.leader = ""
        asyncio.get_running_loop().call_later(0.2, setattr, cluster.api, "leader", following)
        await client.create(pod("after"))
    assert (cluster.api.objects.revision, cluster.api.requests[-1][0]) == (2, following)


@BOTH
async def test_writes_leave_a_frozen_leader(cluster, cls):
    frozen, following, _ = cluster.api.servers
    async with cluster.client(
        cls, retry=RetryPolicy(attempt_timeout=expiring(1), deadline=scaled(30))
    ) as client:
        await client.create(pod("before"))
        cluster.wire(frozen).freeze()
        cluster.api.leader = following
        await client.create(pod("after"))
        await client.create(pod("later"))
    assert (cluster.api.objects.revision, cluster.api.requests[-1][0]) == (3, following)
    cluster.wire(frozen).thaw()


async def test_a_new_client_skips_dead_servers_without_waiting_for_a_timeout(cluster):
    cluster.api.objects.put(pod("web"))
    cluster.wires[0].cut()
    cluster.wires[1].cut()
    cluster.api.leader = cluster.api.servers[2]
    for seed in range(6):
        async with cluster.client(seed=seed, retry=ONE_LONG_ATTEMPT) as client:
            await client.get(core_pb2.Pod, "web")
            await client.create(pod(f"p{seed}"))
    assert cluster.api.objects.revision == 7


async def test_a_restarted_server_is_used_again(cluster):
    async with cluster.client(retry=ONE_LONG_ATTEMPT) as client:
        for number, server in enumerate(cluster.api.servers):
            cluster.api.leader = server
            await client.create(pod(f"at-{number}"))
        for wire in cluster.wires:
            wire.cut()
        write = asyncio.create_task(client.create(pod("web")))
        await asyncio.wait([write], timeout=expiring(1))
        assert not write.done()
        for wire in cluster.wires:
            wire.open()
        assert (await write).metadata.name == "web"


async def test_a_watch_continues_after_broken_and_frozen_connections(cluster):
    revisions: list[int] = []
    async with cluster.client(retry=RetryPolicy(liveness=1.5)) as client:

        async def follow() -> None:
            async with aclosing(client.watch(core_pb2.Pod, after_revision=0)) as batches:
                async for batch in batches:
                    revisions.extend(int(event.object.metadata.resource_version) for event in batch.events)

        watcher = asyncio.create_task(follow())

        async def put(count: int) -> None:
            for _ in range(count):
                cluster.api.objects.put(pod(f"p{cluster.api.objects.revision}"))
                cluster.api.notify()
                await asyncio.sleep(0.002)

        for _ in range(3):
            await put(20)
            await until(lambda: bool(cluster.api.requests))
            serving = cluster.wire(cluster.api.requests[-1][0])
            serving.cut()
            await put(20)
            serving.open()
        await until(lambda: len(revisions) == cluster.api.objects.revision)
        cluster.wire(cluster.api.requests[-1][0]).freeze()
        await put(20)
        await until(lambda: len(revisions) == cluster.api.objects.revision)
        watcher.cancel()
    assert revisions == list(range(1, len(revisions) + 1))


async def test_thousands_of_pending_commits_survive_a_broken_connection(cluster):
    first, second, third = cluster.api.servers
    async with cluster.batching_client() as client:
        answers = [client.submit([operations.create(pod(f"p{number}"))]) for number in range(3000)]
        await answers[100]
        cluster.wire(first).cut()
        cluster.api.leader = second
        await answers[1500]
        cluster.wire(second).cut()
        cluster.api.leader = third
        responses = await asyncio.gather(*answers)
    assert len({response.revision for response in responses}) == 3000
    assert cluster.api.objects.revision == 3000


class LongAgo(SystemClock):
    def wall(self) -> float:
        return super().wall() - 400 * 86_400


@pytest.mark.parametrize(
    ("credential", "why"),
    [
        (
            pki.issue(pki.create_ca("x"), common_name="me", organization=pki.ROLE_ADMIN),
            "not signed by a trusted",
        ),
        (pki.issue(CA, common_name="me", organization=pki.ROLE_ADMIN, clock=LongAgo()), "it ended on 20"),
        (pki.Credential(certificate=CLIENT.certificate, key=CA.key), "key belongs to another certificate"),
    ],
)
async def test_a_rejected_client_certificate_is_an_error_at_once(cluster, credential, why):
    async with cluster.client(config=cluster.config(credential)) as client:
        with pytest.raises(
            RefusedCertificateError, match=f"does not accept this client's certificate: .*{why}"
        ):
            await client.get(core_pb2.Pod, "web")
    assert not cluster.api.requests


async def test_howbectl_does_not_wait_for_a_dead_server_if_the_others_refuse_its_certificate(cluster):
    ended = cluster.config(pki.issue(CA, common_name="me", organization=pki.ROLE_ADMIN, clock=LongAgo()))
    cluster.wire(ended.servers[0]).cut()
    async with open_client(ended, clock=SystemClock(), rng=random.Random(1), deadline=scaled(10)) as client:
        with pytest.raises(RefusedCertificateError):
            await client.list(core_pb2.Pod)
        with pytest.raises(RefusedCertificateError):
            await client.create(pod("web"))


async def test_all_concurrent_writes_fail_if_the_certificate_is_rejected(cluster):
    ended = pki.issue(CA, common_name="me", organization=pki.ROLE_ADMIN, clock=LongAgo())
    async with cluster.client(config=cluster.config(ended)) as client, asyncio.timeout(scaled(10)):
        writes = [client.create(pod(f"p{number}")) for number in range(3)]
        for error in await asyncio.gather(*writes, return_exceptions=True):
            assert isinstance(error, RefusedCertificateError)


async def test_the_certificate_can_change_during_calls(cluster):
    other = pki.issue(CA, common_name="me", organization=pki.ROLE_ADMIN)
    cluster.api.objects.put(pod("web"))
    async with cluster.client() as client, aclosing(client.watch(core_pb2.Pod, after_revision=0)) as watching:
        assert (await anext(watching)).events
        client.use(cluster.config(other))
        await client.get(core_pb2.Pod, "web")
        cluster.api.objects.put(pod("late"))
        async for batch in watching:
            if batch.events:
                break
        assert batch.events[0].object.metadata.name == "late"


async def test_closing_also_cancels_calls_with_the_previous_certificate(cluster):
    cluster.api.objects.put(pod("web"))
    async with cluster.client() as client, aclosing(client.watch(core_pb2.Pod, after_revision=0)) as watching:
        assert (await anext(watching)).events
        client.use(cluster.config())
        await client.get(core_pb2.Pod, "web")
        await client.close()
        with pytest.raises(ClientClosedError):
            await asyncio.wait_for(read_on(watching), timeout=scaled(2))


async def test_an_untrusted_server_gets_no_request(cluster):
    other_name = pki.issue(
        CA, common_name="n1", organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
    )
    for wire in cluster.wires:
        await cluster.restart(wire, other_name)
    async with cluster.client() as client:
        with pytest.raises(UntrustedServerError, match=r"not a server of this cluster: .*Hostname"):
            await client.get(core_pb2.Pod, "web")
    assert not cluster.api.requests


async def test_a_cluster_of_another_ca_is_an_error_at_once(cluster):
    config = cluster.config(ca=pki.create_ca("test"))
    async with cluster.client(config=config) as client:
        with pytest.raises(UntrustedServerError, match="CERTIFICATE_VERIFY_FAILED"):
            await client.get(core_pb2.Pod, "web")


async def test_a_server_with_an_expired_certificate_is_skipped(cluster):
    old = pki.issue(
        CA,
        common_name="r1",
        organization=pki.ROLE_REPLICA,
        dns_names=[pki.APISERVER_NAME],
        server=True,
        clock=LongAgo(),
    )
    cluster.api.objects.put(pod("web"))
    await cluster.restart(cluster.wires[0], old)
    for seed in range(5):
        async with cluster.client(seed=seed) as client:
            await client.get(core_pb2.Pod, "web")


async def test_closing_fails_calls_in_progress_with_an_error(cluster, monkeypatch):
    under_way = asyncio.Event()

    async def hang(server: str) -> int:
        under_way.set()
        return await asyncio.Future()

    monkeypatch.setattr(cluster.api, "reach", hang)
    client = cluster.client(retry=RetryPolicy(deadline=TIMEOUT_SECONDS))
    reading = asyncio.create_task(client.get(core_pb2.Pod, "web"))
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await under_way.wait()
        await client.close()
        with pytest.raises(UnavailableError, match="this client is closed"):
            await reading


async def test_logs_and_exec_go_through_any_replica(cluster):
    cluster.wires[0].cut()
    cluster.wires[1].cut()
    async with cluster.client() as client:
        lines = [chunk.data async for chunk in client.logs(api_pb2.LogsRequest(pod="web"))]
        assert lines == [b"web: one\n", b"web: two\n"]
        call = await client.exec(api_pb2.ExecRequest.Start(pod="web", command=["echo", "x"]))
        assert (await call.read()).stdout == b"echo x"
        await call.write(api_pb2.ExecRequest(stdin=b"input"))
        assert (await call.read()).stdout == b"input"
        await call.write(api_pb2.ExecRequest(stdin_eof=True))
        assert (await call.read()).exit_code == 3
        assert await call.read() is None


async def test_a_handshake_that_takes_longer_than_the_first_limit_gets_more_time(cluster):
    for wire in cluster.wires:
        wire.handshake_delay = 1.3
    async with cluster.client() as client:
        assert (await client.create(pod("web"))).metadata.name == "web"
