"""Commits that wait for webhooks."""

import asyncio
from typing import Any

import pytest

from h9s._pb import config_pb2, services_pb2
from h9s.client.operations import create, delete, update
from h9s.errors import AdmissionError, AlreadyExistsError, InvalidError, TimeoutExpiredError
from tests.builders.leases import lease
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.unit.apiserver.commit.extended import extended_cluster
from tests.unit.apiserver.support import virtual


def recording(requests, seconds=0.0):
    async def webhook(request):
        requests.append(request)
        await asyncio.sleep(seconds)

    return webhook


@virtual
async def test_a_mutated_pod_gets_defaults_and_is_validated():
    cluster, webhooks = await extended_cluster()

    async def add_sidecar(request):
        request.object.spec.containers.add(name=request.name, image="busybox:1")

    webhooks.kind, webhooks.mutating = "Pod", add_sidecar
    stored = await cluster.commit_one(create(pod("side")))
    assert [each.image_pull_policy for each in stored.spec.containers] == ["IfNotPresent"] * 2
    with pytest.raises(InvalidError, match=r"spec\.containers\[1\]\.name"):
        await cluster.commit(create(pod("main")))


@virtual
async def test_a_webhook_validates_once_exactly_what_is_stored():
    cluster, webhooks = await extended_cluster()
    requests: list[Any] = []
    webhooks.kind, webhooks.validating = "Service", recording(requests, 2.0)
    service = services_pb2.Service(metadata=meta("", "default", generate_name="web-"))
    service.spec.ports.add(port=80)
    service.spec.cluster_ip = "None"
    stored = await cluster.commit_one(create(service))
    stored.metadata.resource_version = ""
    assert [each.object for each in requests] == [stored]


@virtual
async def test_a_webhook_is_not_asked_again_about_a_commit_that_fails():
    cluster, webhooks = await extended_cluster()
    await cluster.commit(create(pod()))
    requests: list[Any] = []
    webhooks.kind, webhooks.mutating = "Pod", recording(requests)
    with pytest.raises(AlreadyExistsError):
        await cluster.commit(create(pod()))
    assert len(requests) == 1


@virtual
async def test_the_pods_of_one_commit_wait_for_a_slow_webhook_together():
    cluster, webhooks = await extended_cluster()
    requests: list[Any] = []
    webhooks.kind = "Pod"
    webhooks.mutating = webhooks.validating = recording(requests, 1.0)
    start = cluster.clock.monotonic()
    stored = await cluster.commit(*[create(pod("", generate_name="web-"))] * 50)
    assert cluster.clock.monotonic() - start < 2.5
    assert (len(requests), len({each.metadata.uid for each in stored})) == (100, 50)


@virtual
async def test_a_webhook_that_hangs_does_not_delay_other_writers_of_the_same_quota():
    cluster, webhooks = await extended_cluster()
    quota = config_pb2.ResourceQuota(metadata=meta("q", "default"))
    quota.spec.hard["pods"] = "100"
    await cluster.commit(create(quota))

    async def hang_for_one(request):
        await asyncio.sleep(30 if request.name == "slow" else 0)

    webhooks.kind, webhooks.validating = "Pod", hang_for_one
    slow = asyncio.ensure_future(cluster.send(cluster.request(create(pod("slow"))), timeout=60))
    start = cluster.clock.monotonic()
    await asyncio.gather(*(cluster.commit(create(pod(f"web-{number}"))) for number in range(10)))
    assert cluster.clock.monotonic() - start < 1
    await slow
    assert cluster.get(quota).status.used["pods"] == "11"


@pytest.mark.parametrize("dry_run", [False, True])
@virtual
async def test_a_retry_gets_the_answer_that_came_after_the_first_attempt(dry_run):
    cluster, webhooks = await extended_cluster()
    requests: list[Any] = []
    webhooks.kind, webhooks.validating = "Lease", recording(requests, 1.0)
    request = cluster.request(create(lease()), dry_run=dry_run)
    with pytest.raises(TimeoutExpiredError):
        await cluster.send(request, timeout=0.5)
    await asyncio.sleep(0.6)
    await cluster.send(request)
    assert [each.dry_run for each in requests] == [dry_run]
    assert (cluster.get(lease()) is None) == dry_run


@virtual
async def test_the_retry_of_a_stored_commit_succeeds_although_the_webhook_denies_it_now():
    cluster, webhooks = await extended_cluster()
    request = cluster.request(create(lease()))
    await cluster.send(request)

    async def deny(_):
        raise AdmissionError("no")

    webhooks.kind, webhooks.mutating = "Lease", deny
    assert (await cluster.send(request)).replayed
    with pytest.raises(AdmissionError):
        await cluster.commit(delete(lease()))
    assert cluster.get(lease()) is not None


@virtual
async def test_a_webhook_is_asked_again_if_the_object_has_changed_meanwhile():
    cluster, webhooks = await extended_cluster()
    await cluster.commit(create(lease(holder="a")))
    seen = []

    async def slow_for_c(request):
        seen.append((request.old_object.spec.holder_identity, request.object.spec.holder_identity))
        await asyncio.sleep(1 if seen[-1][1] == "c" else 0)

    webhooks.kind, webhooks.validating = "Lease", slow_for_c
    await asyncio.gather(*(cluster.commit(update(lease(holder=holder))) for holder in "cb"))
    assert seen == [("a", "c"), ("a", "b"), ("b", "c")]
