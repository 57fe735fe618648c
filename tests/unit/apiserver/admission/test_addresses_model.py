"""Whatever is created, changed and deleted at once: nothing is given twice, and nothing is lost."""

import asyncio

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.commit.context import PreparedTransaction
from h9s.client.operations import create
from h9s.errors import InvalidError
from h9s.testing.virtual_loop import run_virtual
from tests.builders.metadata import namespace
from tests.builders.services import small_network
from tests.unit.apiserver.allocations import REFUSED, Step, assert_true_to_what_there_is
from tests.unit.apiserver.support import Cluster, CommitPath

steps = st.builds(
    Step,
    verb=st.sampled_from(["create", "create", "update", "update", "delete"]),
    name=st.sampled_from(["a", "b", "c", "n1", "n2", "n3"]),
    type=st.sampled_from(["ClusterIP", "NodePort", "LoadBalancer", "ExternalName"]),
    ports=st.lists(st.integers(1, 4), min_size=1, max_size=3, unique=True).map(tuple),
    address=st.sampled_from(["", "", "10.96.0.1", "10.96.0.17", "None"]),
    local=st.booleans(),
)
commits = st.lists(steps, min_size=1, max_size=3)


def attempt(world: CommitPath, commit: list[Step]) -> None:
    try:
        world.commit(*(step.operation() for step in commit))
    except REFUSED:
        return


@given(st.lists(st.lists(commits, min_size=1, max_size=4), max_size=10))
@settings(max_examples=200, deadline=None)
def test_decisions_on_one_state_never_give_anything_twice_nor_lose_it(rounds):
    world = CommitPath()
    world.commit(create(small_network()), caller=SYSTEM)
    for together in rounds:
        decisions = [world.decide(*(step.operation() for step in commit)) for commit in together]
        for commit, decision in zip(together, decisions, strict=True):
            if isinstance(decision, PreparedTransaction):
                failure = world.apply(decision.transaction).failure
                if failure is not None and not failure.client:
                    attempt(world, commit)
            assert_true_to_what_there_is(world.machine.view())


@given(st.lists(st.lists(commits, min_size=1, max_size=8), max_size=6))
@settings(max_examples=50, deadline=None)
def test_commits_under_way_together_neither(rounds):
    async def run() -> None:
        cluster = Cluster()
        await cluster.commit(create(small_network()), create(namespace("default")), caller=SYSTEM)
        for together in rounds:
            sent = [cluster.commit(*(step.operation() for step in commit)) for commit in together]
            for answer in await asyncio.gather(*sent, return_exceptions=True):
                assert not isinstance(answer, BaseException) or isinstance(answer, REFUSED), answer
            assert_true_to_what_there_is(cluster.store.view())

    run_virtual(run)


def test_as_many_services_as_there_are_addresses_created_at_once_all_get_one():
    async def run() -> None:
        cluster = Cluster()
        await cluster.commit(create(small_network()), create(namespace("default")), caller=SYSTEM)
        steps = [Step("create", f"s{number}", "ClusterIP", (80,), "", False) for number in range(20)]
        sent = [cluster.commit(step.operation()) for step in steps]
        answers = await asyncio.gather(*sent, return_exceptions=True)
        assert sum(isinstance(answer, InvalidError) for answer in answers) == 5
        assert len({a[0].spec.cluster_ip for a in answers if not isinstance(a, BaseException)}) == 15
        assert_true_to_what_there_is(cluster.store.view())

    run_virtual(run)
