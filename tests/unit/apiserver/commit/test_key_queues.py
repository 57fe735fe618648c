"""Many commits that write the same key at once."""

import asyncio

from h9s._pb import config_pb2
from h9s.client.operations import create, update
from h9s.errors import ForbiddenError, NotLeaderError, TimeoutExpiredError, UnavailableError
from h9s.store.protocol import Leadership
from tests.builders.metadata import meta, namespace
from tests.builders.pods import pod
from tests.unit.apiserver.support import Cluster, virtual


async def with_quota(monkeypatch, pods):
    """A cluster whose namespace has room for so many pods, and the list of transactions that were built."""
    cluster = await Cluster.with_default_namespace()
    quota = config_pb2.ResourceQuota(metadata=meta("q", "default"))
    quota.spec.hard["pods"] = str(pods)
    await cluster.commit(create(quota))
    built = []
    build = cluster.committer.builder.build

    def recorded(commit):
        built.append(commit.seed)
        return build(commit)

    monkeypatch.setattr(cluster.committer.builder, "build", recorded)
    return cluster, built


def create_pods(cluster, count):
    """All at once; their answers and errors."""
    requests = [cluster.request(create(pod(f"p{i}"))) for i in range(count)]
    return asyncio.gather(*map(cluster.send, requests), return_exceptions=True)


def count_pods(cluster):
    return len(cluster.store.view().scan("/core/Pod/"))


@virtual
async def test_each_transaction_is_built_at_most_twice(monkeypatch):
    cluster, built = await with_quota(monkeypatch, 100)
    await create_pods(cluster, 60)
    assert count_pods(cluster) == 60
    assert len(built) < 2 * 60


@virtual
async def test_a_refused_commit_leaves_its_queue(monkeypatch):
    cluster, _ = await with_quota(monkeypatch, 7)
    results = await create_pods(cluster, 30)
    assert sum(isinstance(result, ForbiddenError) for result in results) == 23
    assert count_pods(cluster) == 7
    assert not cluster.committer.key_queues


@virtual
async def test_a_commit_that_timed_out_does_not_block_the_queue(monkeypatch):
    cluster, built = await with_quota(monkeypatch, 100)
    creating = create_pods(cluster, 30)
    while not cluster.committer.key_queues:
        await asyncio.sleep(0)
    cluster.store.hold()
    results = await creating
    assert sum(isinstance(result, TimeoutExpiredError) for result in results) >= 28
    built.clear()
    cluster.store.release()
    await cluster.commit(create(pod("late")))
    assert len(built) <= 2
    assert not cluster.committer.key_queues


@virtual
async def test_queued_commits_are_not_built_after_the_leadership_is_lost(monkeypatch):
    cluster, built = await with_quota(monkeypatch, 100)
    creating = create_pods(cluster, 30)
    while not cluster.committer.key_queues:
        await asyncio.sleep(0)
    cluster.store.hold()
    await asyncio.sleep(0.1)
    built.clear()
    cluster.store.set_leadership(Leadership("r1", "follower", "r2", "10.0.0.2:7400", 2, ready=False))
    cluster.store.fail_pending(UnavailableError("the leadership was lost"))
    results = await creating
    assert sum(isinstance(result, NotLeaderError) for result in results) >= 27
    assert not built
    assert not cluster.committer.key_queues


@virtual
async def test_commits_that_only_read_the_same_key_are_not_queued(monkeypatch):
    cluster = await Cluster.with_default_namespace()
    # Nobody is to call it.
    monkeypatch.setattr(cluster.committer.key_queues, "enqueue", None)
    changing = asyncio.ensure_future(cluster.commit(update(namespace("default", labels={"a": "b"}))))
    await create_pods(cluster, 30)
    await changing
    assert count_pods(cluster) == 30
