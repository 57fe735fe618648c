"""A ResourceQuota is never exceeded, and always says what there is."""

import asyncio
from typing import Any

import pytest

from h9s._pb import config_pb2, core_pb2, services_pb2
from h9s.client.operations import create, delete, update, update_status
from h9s.errors import ForbiddenError
from tests.builders.leases import lease
from tests.builders.metadata import copy_of, meta
from tests.builders.pods import pod
from tests.builders.workloads import replica_set
from tests.unit.apiserver.admission.quotas import claim_of, quota, service_of, used
from tests.unit.apiserver.support import NODE_1, Cluster, CommitPath, virtual


def pod_with(name: str = "web", *, requests=(), limits=(), node: str = "") -> core_pb2.Pod:
    wanted = pod(name, node=node)
    resources = wanted.spec.containers[0].resources
    resources.requests.update(requests)
    resources.limits.update(limits)
    return wanted


def pod_with_deadline() -> core_pb2.Pod:
    limited = pod()
    limited.spec.active_deadline_seconds = 9
    return limited


def world_with(*quotas: config_pb2.ResourceQuota) -> CommitPath:
    world = CommitPath()
    world.commit(*map(create, quotas))
    return world


class TestCounting:
    def test_the_first_who_needs_it_counts_what_is_there(self):
        world = CommitPath()
        world.commit(create(pod("a")), create(pod("b")))
        world.commit(create(quota(pods="3")))
        world.commit(create(pod("c")))
        assert used(world) == {"pods": "3"}
        with pytest.raises(ForbiddenError, match="requested pods=1; used pods=3; limited to pods=3"):
            world.commit(create(pod("d")))

    def test_writing_its_status_counts_whatever_the_writer_says(self):
        world = CommitPath()
        world.commit(create(pod("a")))
        made = world.commit_one(create(quota(pods="3", count__leases_coordination_k8s_io="9")))
        made.status.used["pods"] = "77"
        counted = world.commit_one(update_status(made))
        assert dict(counted.status.used) == {"pods": "1", "count/leases.coordination.k8s.io": "0"}
        assert counted.status.hard == made.spec.hard

    def test_more_than_can_be_written_is_as_much_as_can_be_until_it_is_counted_anew(self):
        world = CommitPath()
        world.commit(create(claim_of("7Ei", "a")), create(claim_of("7Ei", "b")), create(claim_of("1Gi", "c")))
        made = world.commit_one(create(quota(requests_storage="10Gi")))
        most = {"requests.storage": str(2**63 - 1)}
        assert dict(world.commit_one(update_status(made)).status.used) == most
        world.commit(delete(claim_of("7Ei", "a")))
        assert used(world) == most
        world.commit(update_status(world.get(config_pb2.ResourceQuota, "quota")))
        world.commit(delete(claim_of("7Ei", "b")))
        assert used(world) == {"requests.storage": "1Gi"}

    def test_what_would_be_more_than_can_be_written_is_refused(self):
        world = world_with(quota(requests_storage="7Ei"))
        world.commit(create(claim_of("7Ei", "a")))
        with pytest.raises(ForbiddenError, match=r"used requests\.storage="):
            world.commit(create(claim_of("7Ei", "b")))

    def test_what_goes_is_taken_off_at_once(self):
        world = world_with(quota(pods="1"))
        world.commit(create(pod("a")))
        world.commit(delete(pod("a")))
        assert used(world) == {"pods": "0"}
        world.commit(create(pod("b")))

    def test_a_pod_that_is_being_stopped_still_counts_until_it_is_gone(self):
        world = world_with(quota(pods="1"))
        world.commit(create(pod("a", node="n1")))
        world.commit(delete(pod("a")))
        assert used(world) == {"pods": "1"}
        world.commit(delete(pod("a"), grace_period_seconds=0), caller=NODE_1)
        assert used(world) == {"pods": "0"}

    def test_a_pod_that_has_ended_takes_nothing_but_is_still_an_object(self):
        world = world_with(quota(pods="1", requests_cpu="1", count__pods="9"))
        made = world.commit_one(create(pod_with("a", requests={"cpu": "1"})))
        made.status.phase = "Succeeded"
        world.commit(update_status(made))
        assert used(world) == {"pods": "0", "requests.cpu": "0", "count/pods": "1"}

    def test_all_of_a_commit_counts_together(self):
        world = world_with(quota(pods="2"))
        with pytest.raises(ForbiddenError, match="pods=2"):
            world.commit(create(pod("a")), create(pod("b")), create(pod("c")))
        world.commit(create(pod("a")), create(pod("b")), delete(pod("b")), create(pod("c")))
        assert used(world) == {"pods": "2"}

    def test_a_quota_counts_what_its_own_commit_creates(self):
        world = CommitPath()
        with pytest.raises(ForbiddenError):
            world.commit(create(quota(pods="1")), create(pod("a")), create(pod("b")))

    def test_other_namespaces_have_nothing_to_do_with_it(self):
        world = CommitPath("default", "other")
        world.commit(create(quota(pods="0")))
        world.commit(create(pod(namespace="other")))

    def test_what_it_does_not_limit_is_free(self):
        world = world_with(quota(pods="0"))
        world.commit(create(lease()), create(replica_set()))
        assert used(world) == {}

    def test_a_higher_limit_counts_anew_and_a_lower_one_takes_nothing_away(self):
        world = world_with(quota(pods="1"))
        world.commit(create(pod("a")))
        world.commit(update(quota(pods="2", secrets="1")))
        world.commit(create(pod("b")))
        assert used(world) == {"pods": "2", "secrets": "0"}
        world.commit(update(quota(pods="1")))
        assert used(world) == {"pods": "2"}
        with pytest.raises(ForbiddenError):
            world.commit(create(pod("c")))
        world.commit(delete(pod("a")))


class TestResources:
    def test_requests_and_limits_add_up(self):
        world = world_with(quota(requests_cpu="1", limits_memory="2Gi", memory="1Gi"))
        figures: dict[str, Any] = {
            "requests": {"cpu": "300m", "memory": "400Mi"},
            "limits": {"memory": "1Gi"},
        }
        world.commit(create(pod_with("a", **figures)), create(pod_with("b", **figures)))
        assert used(world) == {"requests.cpu": "600m", "limits.memory": "2Gi", "memory": "800Mi"}
        with pytest.raises(ForbiddenError, match=r"requested limits\.memory=1Gi,memory=400Mi"):
            world.commit(create(pod_with("c", **figures)))

    def test_a_pod_must_say_what_is_limited(self):
        world = world_with(quota(requests_cpu="1", limits_memory="1Gi"))
        with pytest.raises(ForbiddenError, match=r"limits\.memory of main; requests\.cpu of main"):
            world.commit(create(pod()))

    def test_services_by_type(self):
        world = world_with(quota(services="9", services_nodeports="2", services_loadbalancers="0"))
        service = services_pb2.Service(metadata=meta("web", "default"))
        service.spec.type = "NodePort"
        service.spec.ports.add(port=80)
        world.commit(create(service))
        assert used(world) == {"services": "1", "services.nodeports": "1", "services.loadbalancers": "0"}
        service.spec.type = "LoadBalancer"
        with pytest.raises(ForbiddenError, match="loadbalancers"):
            world.commit(update(service))
        service.spec.type = "ClusterIP"
        world.commit(update(service))
        assert used(world)["services.nodeports"] == "0"

    def test_storage_by_class_and_as_it_grows(self):
        world = world_with(
            quota(requests_storage="5Gi", **{"gold.storageclass.storage.k8s.io/requests.storage": "2Gi"})
        )
        golden = claim_of("1Gi", "data")
        golden.spec.storage_class_name = "gold"
        made = world.commit_one(create(golden))
        assert used(world)["requests.storage"] == "1Gi"
        made.spec.resources.requests["storage"] = "3Gi"
        with pytest.raises(ForbiddenError, match=r"gold\.storageclass"):
            world.commit(update(made))

    def test_scopes_choose_pods(self):
        world = world_with(quota(pods="1", scopes=["BestEffort"]))
        world.commit(create(pod("a")), create(pod_with("b", requests={"cpu": "1"})))
        assert used(world) == {"pods": "1"}
        world.commit(create(pod_with("c", requests={"cpu": "1"})))
        with pytest.raises(ForbiddenError):
            world.commit(create(pod("d")))


class TestConcurrency:
    @virtual
    async def test_of_many_at_once_as_many_get_a_place_as_there_are(self):
        cluster = await Cluster.with_default_namespace()
        await cluster.commit(create(quota(pods="7")))
        results = await asyncio.gather(
            *(cluster.commit(create(pod(f"p{number}"))) for number in range(30)), return_exceptions=True
        )
        refused = [result for result in results if isinstance(result, BaseException)]
        assert len(refused) == 23
        assert all(isinstance(error, ForbiddenError) for error in refused)
        assert cluster.get(quota()).status.used["pods"] == "7"

    def test_two_that_were_decided_at_once_do_not_both_get_the_last_place(self):
        world = world_with(quota(pods="1"))
        first, second = world.decided(create(pod("a"))), world.decided(create(pod("b")))
        assert world.apply(first).failure is None
        failure = world.apply(second).failure
        assert failure is not None
        assert not failure.client
        with pytest.raises(ForbiddenError):
            world.commit(create(pod("b")))

    def test_nothing_slips_in_beside_a_new_quota(self):
        world = CommitPath()
        late = world.decided(create(pod("a")))
        world.commit(create(quota(pods="0")))
        assert world.apply(late).failure is not None

    @pytest.mark.parametrize(
        ("old", "new", "limit"),
        [
            (service_of("ClusterIP"), service_of("NodePort"), quota(services_nodeports="0")),
            (claim_of("1Gi"), claim_of("2Gi"), quota(requests_storage="1Gi")),
            (pod(), pod_with_deadline(), quota(pods="0", scopes=["Terminating"])),
        ],
    )
    def test_nor_does_what_grows(self, old, new, limit):
        world = CommitPath()
        world.commit(create(old))
        late = world.decided(update(new))
        world.commit(create(limit))
        failure = world.apply(late).failure
        assert failure is not None
        assert not failure.client

    def test_nor_beside_a_lower_one(self):
        world = world_with(quota(secrets="1"))
        late = world.decided(create(pod("a")))
        world.commit(update(quota(pods="0")))
        assert world.apply(late).failure is not None

    def test_a_count_that_others_have_left_behind_is_not_written(self):
        world = CommitPath()
        made = world.commit_one(create(quota(pods="9")))
        late = world.decided(update_status(copy_of(made, resource_version="")))
        world.commit(create(pod("a")))
        assert world.apply(late).failure is not None
