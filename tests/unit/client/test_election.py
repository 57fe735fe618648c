import asyncio

import pytest

from h9s._pb import api_pb2, cluster_pb2, coordination_pb2, core_pb2
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.client import LeaderElection, LeaseTimings
from h9s.client.election import NAMESPACE
from h9s.client.informer import Collection
from h9s.errors import ForbiddenError, TimeoutExpiredError
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, until, virtual


def now():
    return asyncio.get_running_loop().time()


class Candidate:
    """A process that takes part in an election through a connection of its own."""

    def __init__(self, api, identity, **kwargs):
        self.client = new_client(api, seed=ord(identity[0]), servers=(api.servers[0],))
        self.election = LeaderElection(self.client, "scheduler", identity, **kwargs)
        self.terms = []
        self.task = asyncio.create_task(self.election.run(self.lead))

    async def lead(self):
        started = now()
        try:
            await asyncio.Event().wait()
        finally:
            self.terms.append((started, now()))

    @property
    def leads(self):
        return self.election.is_leading

    async def stop(self):
        self.task.cancel()
        await asyncio.wait([self.task])


def holder(api):
    (stored,) = (each for each in api.objects.objects.values() if each.value.type_url.endswith("Lease"))
    return coordination_pb2.Lease.FromString(stored.value.value).spec.holder_identity


def set_reason(api, nodes, name, reason):
    """Give a node's condition Ready this reason, in the cluster and in a candidate's cache."""
    node = core_pb2.Node(metadata=ObjectMeta(name=name))
    node.status.conditions.add(type="Ready", status="Unknown", reason=reason)
    api.objects.put(node)
    nodes.apply(("", name), node)


@virtual
async def test_one_of_two_leads():
    api = FakeApi()
    first, second = Candidate(api, "a"), Candidate(api, "b")
    await until(lambda: first.leads or second.leads)
    for _ in range(200):
        await asyncio.sleep(0.1)
        assert first.leads != second.leads
    assert holder(api) == ("a" if first.leads else "b")
    await first.stop()
    await second.stop()


@virtual
async def test_a_leader_that_stops_releases_the_lease_at_once():
    api = FakeApi()
    first = Candidate(api, "a")
    await until(lambda: first.leads)
    second = Candidate(api, "b")
    await asyncio.sleep(5.0)
    stopped = now()
    await first.stop()
    await until(lambda: second.leads)
    assert now() - stopped < 0.1
    await second.stop()
    assert holder(api) == ""


@virtual
async def test_a_dead_leader_is_replaced_when_its_lease_has_expired():
    api = FakeApi()
    first = Candidate(api, "a", timings=LeaseTimings(duration=3.0))
    await until(lambda: first.leads)
    second = Candidate(api, "b", timings=LeaseTimings(duration=3.0))
    await asyncio.sleep(5.0)
    kill(first)
    died = now()
    await until(lambda: second.leads)
    assert 2.4 < now() - died < 3.2
    await second.stop()


def kill(candidate):
    """End a candidate's process as SIGKILL does: it releases nothing."""

    async def nothing():
        pass

    candidate.election._release = nothing
    candidate.task.cancel()


@virtual
async def test_a_leader_that_cannot_renew_stops_before_another_may_begin():
    api = FakeApi(("a:1", "b:1"))
    first = Candidate(api, "a")
    await until(lambda: first.leads)
    second = Candidate(api, "b")
    second.client._calls.servers._known = ["b:1"]
    second.client._calls.servers._reader = "b:1"
    second.client._calls.servers._leader = ""
    await asyncio.sleep(5.0)
    # Cut the first candidate off; the cluster goes on with another leader.
    first.client._transport = cut = FakeApi(("a:1",))
    first.client._calls.transport = cut
    cut.kill("a:1")
    api.kill("a:1")
    api.leader = "b:1"
    await until(lambda: second.leads)
    assert first.terms
    assert first.terms[0][1] < now() - 0.5
    await first.stop()
    await second.stop()


@virtual
async def test_the_leader_keeps_its_lease_through_a_failover_of_the_apiservers():
    api = FakeApi()
    first = Candidate(api, "a")
    first.client._calls.servers._known = list(api.servers)
    await until(lambda: first.leads)
    for victim, heir in [("a:1", "b:1"), ("b:1", "c:1"), ("c:1", "a:1")]:
        api.kill(victim)
        api.leader = ""
        await asyncio.sleep(0.6)
        api.leader = heir
        await asyncio.sleep(3.0)
        api.restart(victim)
    assert first.leads
    assert not first.terms
    await first.stop()


@virtual
async def test_a_leader_whose_lease_is_taken_becomes_a_standby():
    api = FakeApi()
    first = Candidate(api, "a")
    await until(lambda: first.leads)
    lease = await first.client.get(coordination_pb2.Lease, "scheduler", NAMESPACE)
    lease.spec.holder_identity = "somebody"
    lease.spec.lease_duration_seconds = 3
    api.objects.put(lease)
    api.notify()
    await until(lambda: bool(first.terms), seconds=1.0)
    taken = now()
    await until(lambda: first.leads)
    assert now() - taken > 2.0
    await first.stop()


@virtual
async def test_a_deleted_lease_is_created_again():
    api = FakeApi()
    first = Candidate(api, "a")
    await until(lambda: first.leads)
    second = Candidate(api, "b")
    await asyncio.sleep(2.0)
    api.objects.remove(await first.client.get(coordination_pb2.Lease, "scheduler", NAMESPACE))
    api.notify()
    await until(lambda: bool(first.terms))
    await until(lambda: first.leads or second.leads)
    await asyncio.sleep(5.0)
    assert first.leads != second.leads
    await first.stop()
    await second.stop()


@virtual
async def test_the_same_identity_takes_its_own_lease_again_at_once():
    api = FakeApi()
    first = Candidate(api, "a")
    await until(lambda: first.leads)
    kill(first)
    again = Candidate(api, "a")
    started = now()
    await until(lambda: again.leads)
    assert now() - started < 0.1
    await again.stop()


@virtual
async def test_it_releases_the_lease_when_the_leaders_work_ends():
    api = FakeApi()
    async with new_client(api) as client:
        election = LeaderElection(client, "once", "a")

        async def lead():
            assert election.is_leading
            await asyncio.sleep(10.0)

        await election.run(lead)
        assert holder(api) == ""


@virtual
async def test_an_error_of_the_leaders_work_is_raised():
    api = FakeApi()
    async with new_client(api) as client:

        async def lead():
            raise ZeroDivisionError

        with pytest.raises(ExceptionGroup) as caught:
            await LeaderElection(client, "once", "a").run(lead)
        assert caught.group_contains(ZeroDivisionError)
        assert holder(api) == ""


@virtual
async def test_a_candidate_without_permission_raises():
    api = FakeApi()

    def refuse(server, method, request):
        raise ForbiddenError("no")

    api.intercept = refuse
    async with new_client(api) as client:
        with pytest.raises(ForbiddenError):
            await LeaderElection(client, "once", "a").run(asyncio.Event().wait)


def test_timings_that_allow_two_leaders_are_refused():
    with pytest.raises(ValueError, match="renew_deadline < duration"):
        LeaseTimings(duration=2.0, renew_deadline=2.0)


def slow(api, seconds):
    """Have every answer take so long from now on."""

    async def unary(server, method, request, *, timeout):
        try:
            async with asyncio.timeout(timeout):
                await asyncio.sleep(seconds)
        except TimeoutError as error:
            raise TimeoutExpiredError("slow") from error
        return await FakeApi.unary(api, server, method, request, timeout=timeout)

    api.unary = unary


@virtual
async def test_a_lease_lasts_longer_while_the_apiservers_are_slow():
    api = FakeApi()
    first = Candidate(api, "a", timings=LeaseTimings(duration=3.0))
    await until(lambda: first.leads)
    slow(api, 0.4)
    await asyncio.sleep(5.0)
    # Longer than the holder of a lease goes on without an answer in a calm cluster.
    del api.unary
    api.hang("a:1")
    await asyncio.sleep(2.5)
    api.restart("a:1")
    await asyncio.sleep(1.0)
    assert first.leads
    assert not first.terms
    # In a calm one its end is noticed as soon as ever.
    await asyncio.sleep(90.0)
    second = Candidate(api, "b")
    await asyncio.sleep(2.0)
    kill(first)
    died = now()
    await until(lambda: second.leads)
    assert 2.4 < now() - died < 3.2
    await second.stop()


@pytest.mark.parametrize(
    ("name", "reason", "after", "seconds"),
    [
        ("a.example", "NodeStatusUnknown", 1, 3),
        ("a.example", "NodeStatusUnknown", 5, 5),
        ("a.example", "BadNetwork", 1, 3),
        ("a.example", "HowbeletStopped", 1, 15),
        ("a", "NodeStatusUnknown", 1, 15),
    ],
)
@virtual
async def test_a_holder_whose_node_is_lost_forfeits_the_extension(name, reason, after, seconds):
    api, nodes = FakeApi(), Collection(core_pb2.Node)
    lease = coordination_pb2.Lease(metadata=ObjectMeta(name="scheduler", namespace=NAMESPACE))
    lease.spec.holder_identity, lease.spec.lease_duration_seconds = "a.example.scheduler", 15
    api.objects.put(lease)
    second, died = Candidate(api, "b.scheduler", nodes=nodes), now()
    await asyncio.sleep(after)
    set_reason(api, nodes, name, reason)
    await until(lambda: second.leads, seconds=20)
    assert seconds <= now() - died < seconds + 0.5
    await second.stop()


async def holder_and_standby(api, **kwargs):
    first = Candidate(api, "a.scheduler", **kwargs)
    await until(lambda: first.leads)
    kwargs = {key: value for key, value in kwargs.items() if key in ("nodes", "acts_outside")}
    second = Candidate(api, "b.scheduler", **kwargs)
    await asyncio.sleep(2.0)
    return first, second


@virtual
async def test_a_holder_that_renews_on_a_lost_node_stops_before_its_successor_starts():
    api, nodes = FakeApi(), Collection(core_pb2.Node)
    # The holder does not watch the nodes: it may be of the previous release, or hear no news of itself.
    first = Candidate(api, "a.scheduler")
    await until(lambda: first.leads)
    second = Candidate(api, "b.scheduler", nodes=nodes)
    await asyncio.sleep(2.0)
    set_reason(api, nodes, "a", "BadNetwork")
    lost = now()
    await until(lambda: second.leads)
    assert first.terms[0][1] < now() - 1.0 < lost + 3.0
    await asyncio.sleep(60.0)
    assert (first.leads, len(first.terms), second.terms) == (False, 1, [])
    await first.stop()
    await second.stop()


@virtual
async def test_work_outside_the_api_is_not_taken_over_before_an_extended_lease_has_expired():
    api, nodes = FakeApi(), Collection(core_pb2.Node)
    lease = coordination_pb2.Lease(metadata=ObjectMeta(name="scheduler", namespace=NAMESPACE))
    lease.spec.holder_identity, lease.spec.lease_duration_seconds = "a.backups", 15
    api.objects.put(lease)
    set_reason(api, nodes, "a", "NodeStatusUnknown")
    second, began = Candidate(api, "b.backups", nodes=nodes, acts_outside=True), now()
    await asyncio.sleep(1.0)
    # A third one must wait as long, although the second has written itself into the record and then stops.
    await second.stop()
    third = Candidate(api, "c.backups", nodes=nodes, acts_outside=True)
    await until(lambda: third.leads, seconds=20)
    assert now() - began >= 15
    assert not second.terms
    await third.stop()


@virtual
async def test_the_holder_stays_if_all_candidates_are_on_lost_nodes():
    api, nodes = FakeApi(), Collection(core_pb2.Node)
    first, second = await holder_and_standby(api, nodes=nodes)
    set_reason(api, nodes, "b", "BadNetwork")
    set_reason(api, nodes, "a", "BadNetwork")
    await asyncio.sleep(60.0)
    assert first.leads
    assert not first.terms
    await first.stop()
    await until(lambda: second.leads)
    await second.stop()


@virtual
async def test_an_outdated_view_of_the_nodes_replaces_no_holder():
    api, nodes = FakeApi(), Collection(core_pb2.Node)
    first, second = await holder_and_standby(api, nodes=nodes)
    set_reason(api, nodes, "a", "NodeStatusUnknown")
    set_reason(api, Collection(core_pb2.Node), "a", "HowbeletReady")
    await asyncio.sleep(30.0)
    assert first.leads
    assert not first.terms
    await first.stop()
    await second.stop()


@virtual
async def test_a_holder_whose_commits_are_not_heard_makes_way():
    api = FakeApi()
    stuck_since: list[float] = []
    first, second = await holder_and_standby(
        api, unheard_seconds=lambda: now() - stuck_since[0] if stuck_since else 0.0
    )
    stuck_since.append(now())
    await until(lambda: second.leads)
    assert first.terms[0][1] <= now() < stuck_since[0] + 3.0
    await first.stop()
    await second.stop()


def with_servers(api, count):
    """Have the status name so many connected servers."""
    serve = api._serve

    def serve_with_replicas(server, method, request):
        answer = serve(server, method, request)
        if isinstance(answer, cluster_pb2.ClusterStatusResponse):
            for address in api.servers[:count]:
                answer.replicas.add(id=address, api_address=address, connected=True)
        return answer

    api._serve = serve_with_replicas
    return api


@virtual
async def test_a_machine_that_shuts_down_hands_over_at_once_and_takes_the_lease_only_as_the_last_one():
    api, shuts_down = with_servers(FakeApi(), 3), asyncio.Event()
    first, second = await holder_and_standby(api, shutdown=shuts_down.wait)
    shuts_down.set()
    began = now()
    await until(lambda: second.leads)
    assert first.terms[0][1] <= now() < began + 0.2
    third = Candidate(api, "c.scheduler")
    await asyncio.sleep(1.0)
    await second.stop()
    await until(lambda: third.leads)
    await third.stop()
    await until(lambda: first.leads)
    await asyncio.sleep(20.0)
    assert (first.leads, len(first.terms)) == (True, 1)
    await first.stop()


@virtual
async def test_the_only_server_leads_to_the_end_of_its_shutdown():
    api, shuts_down = with_servers(FakeApi(), 1), asyncio.Event()
    only = Candidate(api, "a.scheduler", shutdown=shuts_down.wait)
    await until(lambda: only.leads)
    shuts_down.set()
    await asyncio.sleep(20.0)
    assert only.leads
    assert not only.terms
    await only.stop()


@virtual
async def test_a_release_does_not_lose_to_its_own_cancelled_renewal():
    api = FakeApi()
    first = Candidate(api, "a")
    await until(lambda: first.leads)

    def stop_during_renewal(server, method, request):
        if isinstance(request, api_pb2.CommitRequest) and request.operations[0].renewal:
            first.task.cancel()

    api.intercept = stop_during_renewal
    await asyncio.wait([first.task])
    assert holder(api) == ""
