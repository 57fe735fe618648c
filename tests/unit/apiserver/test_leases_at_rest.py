"""What Leases write into the log while nothing happens, and what their readers see when something does."""

import asyncio
import random
from contextlib import asynccontextmanager
from typing import Any, cast

from h9s._pb import cluster_pb2
from h9s._pb.coordination_pb2 import Lease
from h9s.apiserver.system_objects.identity_leases import IdentityLeases
from h9s.cli.cluster_status import is_renewed
from h9s.client import Client, LeaderElection
from h9s.client.daemons.identity_lease import KEEP_ALIVE_SECONDS, IdentityLease
from h9s.client.election import CONTROL_LOOP_TIMINGS, NAMESPACE
from h9s.client.operations import create, delete, update
from h9s.concurrency.tasks import cancel_and_wait
from h9s.config import ClientConfig
from h9s.errors import ConflictError, ForbiddenError, NotFoundError, UnavailableError
from h9s.store.old_formats import RENEWALS_LEVEL
from tests.builders.leases import lease
from tests.builders.metadata import namespace
from tests.unit.apiserver.support import ADMIN, NODE_1, SCHEDULER, Cluster, virtual

#: After this time without a sign of life, the leader has ended a process's Lease.
SILENT_SECONDS = 40


class Leader(Cluster):
    """The leader's parts that deal with Leases. It is also the transport of its clients."""

    def __init__(self):
        super().__init__()
        self.store.logged_level = RENEWALS_LEVEL
        self.identities = IdentityLeases(self.store, self.committer, clock=self.clock)
        self.is_reachable = True
        self.tasks = []

    async def unary(self, _server, method, request, *, timeout):
        if not self.is_reachable:
            raise UnavailableError("cut off")
        if method.name == "KeepAlive":
            return cluster_pb2.KeepAliveResponse(held=self.identities.keep_alive(request.lease))
        if method.name == "Commit":
            return await self.send(request, caller=SCHEDULER, timeout=timeout)
        raise NotFoundError("nothing to read")

    def client(self):
        config = ClientConfig(("10.0.0.1:7400",), b"", b"", b"")
        return Client(
            config, clock=self.clock, rng=random.Random(len(self.tasks)), transport=cast("Any", self)
        )

    def start(self, work):
        self.tasks.append(asyncio.create_task(work))
        return self.tasks[-1]

    async def start_process(self):
        task = self.start(IdentityLease(self.client(), "howbe-scheduler", "m1").run())
        await asyncio.sleep(1)
        return task

    def leases(self):
        return [
            Lease.FromString(each.value) for each in self.store.view().scan("/coordination.k8s.io/Lease/")
        ]

    def running(self):
        """As `howbectl cluster status` of every version judges it."""
        return {each.spec.holder_identity: is_renewed(each, self.clock.wall()) for each in self.leases()}

    async def elect(self, seconds):
        before = self.store.leadership()
        self.store.set_leadership(before._replace(role="follower", leader_id="", ready=False))
        await asyncio.sleep(seconds)
        self.store.set_leadership(before._replace(term=before.term + 1))


@asynccontextmanager
async def running_leader():
    leader = Leader()
    await leader.commit(create(namespace(NAMESPACE)))
    leader.start(leader.identities.run())
    try:
        yield leader
    finally:
        await cancel_and_wait(*leader.tasks)


@virtual
async def test_a_process_counts_as_running_with_two_writes_an_hour_and_is_gone_when_it_stops():
    async with running_leader() as leader:
        process = await leader.start_process()
        before = leader.store.revision
        for _ in range(370):
            await asyncio.sleep(10)
            assert leader.running() == {"m1": True}
        assert leader.store.revision - before == 2
        assert leader.leases()[0].metadata.labels == {"h9s.io/component": "howbe-scheduler"}
        await cancel_and_wait(process)
        assert leader.running() == {}


@virtual
async def test_a_process_that_is_cut_off_is_silent_until_it_returns():
    async with running_leader() as leader:
        await leader.start_process()
        await asyncio.sleep(100)
        assert leader.running() == {"m1": True}
        leader.is_reachable = False
        await asyncio.sleep(SILENT_SECONDS)
        assert leader.running() == {"m1": False}
        leader.is_reachable = True
        await asyncio.sleep(KEEP_ALIVE_SECONDS + 1)
        assert leader.running() == {"m1": True}


@virtual
async def test_a_new_leader_blames_no_running_process_and_finds_one_that_is_lost():
    async with running_leader() as leader:
        await leader.start_process()
        before = leader.store.revision
        await leader.elect(100)
        await asyncio.sleep(100)
        assert (leader.running(), leader.store.revision) == ({"m1": True}, before)
        leader.is_reachable = False
        await leader.elect(2)
        await asyncio.sleep(SILENT_SECONDS - 2)
        assert leader.running() == {"m1": False}


@virtual
async def test_the_lease_of_a_lost_process_is_deleted_after_an_hour_but_no_other_lease():
    async with running_leader() as leader:
        await leader.commit(create(lease("other", NAMESPACE, holder="other")))
        await leader.start_process()
        leader.is_reachable = False
        await asyncio.sleep(3500)
        assert leader.running().keys() == {"m1", "other"}
        await asyncio.sleep(200)
        assert leader.running().keys() == {"other"}


@virtual
async def test_a_lease_is_written_again_after_a_deletion_a_jump_of_the_clock_and_a_restart():
    async with running_leader() as leader:
        await leader.start_process()
        await leader.commit(delete(leader.leases()[0]))
        await asyncio.sleep(KEEP_ALIVE_SECONDS)
        assert leader.running() == {"m1": True}
        wall = leader.clock.wall
        leader.clock.wall = lambda: wall() + 4000
        await asyncio.sleep(KEEP_ALIVE_SECONDS)
        assert leader.running() == {"m1": True}
        before = leader.store.revision
        await leader.start_process()
        assert leader.store.revision == before + 1


@virtual
async def test_elections_that_began_at_different_times_renew_in_one_revision():
    async with running_leader() as leader:
        for name in "abc":
            election = LeaderElection(leader.client(), name, name, timings=CONTROL_LOOP_TIMINGS)
            leader.start(election.run(asyncio.Event().wait))
            await asyncio.sleep(0.77)
        before = leader.store.revision
        await asyncio.sleep(60)
        assert [len(changes) for _, changes in leader.store.changes(before)] == [3] * 30


@virtual
async def test_renewals_that_share_a_revision_keep_their_own_rights_conflicts_and_retries():
    async with running_leader() as leader:
        a, b, c = await leader.commit(*(create(lease(name, NAMESPACE)) for name in "abc"))

        def renewal(held, holder):
            held.spec.holder_identity = holder
            request = leader.request(update(held))
            request.operations[0].renewal = True
            return request

        last = renewal(c, "last")
        answers: Any = await asyncio.gather(
            leader.send(renewal(a, "first"), caller=SCHEDULER),
            leader.send(renewal(a, "rival"), caller=SCHEDULER),
            leader.send(renewal(b, "n1"), caller=NODE_1),
            leader.send(last, caller=ADMIN),
            return_exceptions=True,
        )
        first, rival, forbidden, joined = answers
        assert (type(rival), type(forbidden)) == (ConflictError, ForbiddenError)
        assert first.revision == joined.revision == leader.store.revision
        assert [each.spec.holder_identity for each in leader.leases()] == ["first", "", "last"]
        again = await leader.send(last)
        assert again.replayed
        assert again.objects == joined.objects
