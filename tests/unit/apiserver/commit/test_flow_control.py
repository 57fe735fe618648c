"""Which write goes first when there are more than the leader can decide on at once."""

import asyncio

from cluster.slowness import scaled
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.commit.flow_control import FlowControl, Priority, priority_of
from h9s.client.operations import create, update
from h9s.errors import UnavailableError
from h9s.pki import ROLE_NODE, Identity
from tests.builders.leases import lease
from tests.builders.pods import pod
from tests.unit.apiserver.support import ADMIN, SCHEDULER


class Clock:
    """Stands still, but for the work that is done."""

    def __init__(self):
        self.now = 100.0

    def monotonic(self):
        return self.now

    def wall(self):
        return self.now


class Leader:
    """Writes that take a while each, and the order in which they were decided on."""

    def __init__(self):
        self.clock = Clock()
        self.flow = FlowControl(clock=self.clock)
        self.done = []

    def write(self, name, priority, *, size=1, seconds=0.02):
        def work():
            self.clock.now += seconds
            self.done.append(name)

        self.flow.run(priority, size, work)

    async def settle(self, count):
        async with asyncio.timeout(scaled(5)):
            while len(self.done) < count:
                await asyncio.sleep(0)


def test_what_is_written_and_by_whom_tells_the_level():
    assert priority_of(SCHEDULER, [update(lease())]) is Priority.LEASES
    assert priority_of(SYSTEM, [create(pod())]) is Priority.NODES
    assert priority_of(ADMIN, [create(pod())]) is Priority.PEOPLE
    assert priority_of(Identity(name="n1", role=ROLE_NODE), [update(pod())]) is Priority.NODES
    assert priority_of(SCHEDULER, [create(pod())]) is Priority.CONTROLLERS
    # A lease among other things does not carry them along.
    assert priority_of(SCHEDULER, [update(lease()), create(pod())]) is Priority.CONTROLLERS


async def test_a_write_that_meets_no_other_is_decided_on_at_once():
    leader = Leader()
    leader.write("one", Priority.CONTROLLERS)
    assert leader.done == ["one"]


async def test_the_more_important_overtake():
    leader = Leader()
    leader.write("first", Priority.CONTROLLERS)
    for name, priority in (
        ("controller", Priority.CONTROLLERS),
        ("node", Priority.NODES),
        ("person", Priority.PEOPLE),
        ("lease", Priority.LEASES),
    ):
        leader.write(name, priority)
    assert leader.done == ["first"]
    await leader.settle(5)
    assert leader.done == ["first", "lease", "person", "node", "controller"]


async def test_one_turn_of_the_loop_decides_for_milliseconds_only():
    leader = Leader()
    for number in range(100):
        leader.write(number, Priority.CONTROLLERS, seconds=0.002)
    counts = [len(leader.done)]
    while len(leader.done) < 100:
        await asyncio.sleep(0)
        counts.append(len(leader.done))
    assert max(after - before for before, after in zip([0, *counts], counts, strict=False)) <= 6


async def test_nobody_waits_for_ever():
    leader = Leader()
    leader.write("first", Priority.PEOPLE)
    leader.write("controller", Priority.CONTROLLERS)
    # People write as fast as the leader decides.
    for number in range(100):
        leader.write(number, Priority.PEOPLE)
        await asyncio.sleep(0)
    assert 40 < leader.done.index("controller") < 60


async def test_people_overtake_those_who_have_waited_for_long():
    leader = Leader()
    for number in range(100):
        leader.write(number, Priority.CONTROLLERS)
    leader.clock.now += 5.0
    await asyncio.sleep(0)
    leader.write("person", Priority.PEOPLE)
    before = len(leader.done)
    await leader.settle(101)
    assert leader.done.index("person") - before <= 1


async def test_who_would_wait_for_long_is_told_when_to_come_again():
    leader = Leader()
    refusals = []
    for number in range(1000):
        refusal = leader.flow.check(Priority.CONTROLLERS)
        if refusal is None:
            leader.write(number, Priority.CONTROLLERS)
        else:
            refusals.append(refusal)
        if number % 10 == 0:
            await asyncio.sleep(0)
    assert refusals
    assert all(isinstance(refusal, UnavailableError) for refusal in refusals)
    assert all(1.0 <= refusal.retry_after <= 2.0 for refusal in refusals)
    assert "try again in 1." in refusals[0].message
    # That is no concern of who goes before them.
    assert leader.flow.check(Priority.PEOPLE) is None
    accepted = 1000 - len(refusals)
    await leader.settle(accepted)
    assert leader.flow.check(Priority.CONTROLLERS) is None


async def test_what_fails_holds_up_no_other():
    leader = Leader()
    failures = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context["exception"]))

    def fail():
        leader.clock.now += 0.02
        raise RuntimeError("a bug")

    leader.write("first", Priority.PEOPLE)
    leader.flow.run(Priority.PEOPLE, 1, fail)
    leader.write("second", Priority.PEOPLE)
    await leader.settle(2)
    assert [str(failure) for failure in failures] == ["a bug"]
