"""If a quota admits fewer pods than desired, controllers create those and report the refusal."""

from __future__ import annotations

import copy
import random
from collections.abc import Callable, Sequence

import pytest

from h9s._pb import api_pb2, apps_pb2, config_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.client.connection.grpc_errors import to_error
from h9s.controllers.daemon_set.controller import DaemonSetController
from h9s.controllers.decision import Decision
from h9s.controllers.deployment.status import observed_status
from h9s.controllers.job.controller import JobController
from h9s.controllers.refusals import stable_message
from h9s.controllers.replica_set.controller import ReplicaSetController
from h9s.controllers.replica_set.decide import ObservedReplicaSet, decide
from h9s.controllers.resource_quota import may_admit_more
from h9s.controllers.stateful_set.controller import StatefulSetController
from h9s.errors import ForbiddenError
from tests.unit.controllers.daemon_set_world import DaemonSetWorld
from tests.unit.controllers.deployment_world import DeploymentWorld
from tests.unit.controllers.job_world import job
from tests.unit.controllers.stateful_set_world import StatefulSetWorld
from tests.unit.controllers.watches import seen_cluster, woken
from tests.unit.controllers.world import ModelCluster, replica_set

Op = api_pb2.Operation
QUOTA = ForbiddenError("exceeded quota: pods")


def test_a_job_that_lacks_pods_is_enqueued_when_a_quota_may_admit_more() -> None:
    cluster = seen_cluster(job("waits", parallelism=2), job("runs"))
    runs = cluster.jobs.get("default", "runs")
    assert runs is not None
    runs.status.active = 1
    quota = config_pb2.ResourceQuota(metadata=meta_pb2.ObjectMeta(name="few", namespace="default"))
    quota.spec.hard["pods"] = "1"
    wider = copy.deepcopy(quota)
    wider.spec.hard["pods"] = "3"
    controller = JobController(cluster)
    assert woken(cluster, controller, quota, wider) == {("default", "waits")}


def created(operations: Sequence[Op]) -> int:
    return sum(op.verb == Op.CREATE and op.object.type_url.endswith(".Pod") for op in operations)


def carry_out(world: ModelCluster, decision: Decision, quota: int) -> list[Decision]:
    """As the harness does: what is refused is replaced. All that was tried."""
    tried = [decision]
    while created(tried[-1].operations) + len(world.all(core_pb2.Pod)) > quota:
        instead = tried[-1].if_refused
        assert instead is not None
        tried.append(instead(QUOTA))
    world.commit(tried[-1].operations)
    return tried


def until_it_gives_up(world: ModelCluster, decide_now: Callable[[], Decision], quota: int) -> Decision:
    for _ in range(40):
        last = carry_out(world, decide_now(), quota)[-1]
        if last.failure is not None:
            return last
    raise AssertionError("it never gives up")


def failure(status: apps_pb2.ReplicaSetStatus | apps_pb2.DeploymentStatus) -> str:
    found = conditions.get(status.conditions, "ReplicaFailure")
    return f"{found.status} {found.reason}: {found.message}" if found is not None else ""


def web(world: ModelCluster) -> apps_pb2.ReplicaSet:
    found = world.get(apps_pb2.ReplicaSet, "web")
    assert found is not None
    return found


def replica_set_decision(world: ModelCluster) -> Decision:
    return decide(ObservedReplicaSet(web(world), tuple(world.all(core_pb2.Pod)), now=world.now))


def test_a_replica_set_makes_as_many_pods_as_it_may_and_says_why_there_are_no_more():
    world = ModelCluster()
    world.put(replica_set(replicas=10))
    last = until_it_gives_up(world, lambda: replica_set_decision(world), quota=6)
    assert len(world.all(core_pb2.Pod)) == 6
    assert web(world).status.replicas == 6
    assert failure(web(world).status) == "True FailedCreate: exceeded quota: pods"
    assert [note.reason for note in last.event_notes] == ["FailedCreate"]
    assert last.failure is QUOTA


def test_after_a_refusal_a_replica_set_tries_one_pod_at_a_time():
    world = ModelCluster()
    world.put(replica_set(replicas=10))
    until_it_gives_up(world, lambda: replica_set_decision(world), quota=6)
    assert created(replica_set_decision(world).operations) == 1
    carry_out(world, replica_set_decision(world), quota=100)
    assert not failure(web(world).status)
    carry_out(world, replica_set_decision(world), quota=100)
    assert len(world.all(core_pb2.Pod)) == 10


def test_a_deployment_passes_on_what_its_replica_set_says():
    world = DeploymentWorld(3)
    world.settle()
    failing = apps_pb2.ReplicaSet()
    failing.CopyFrom(world.new)
    failing.status.conditions.add(type="ReplicaFailure", status="True", reason="FailedCreate", message="no")
    status = observed_status(world.deployment, failing, [], now=world.now)
    assert failure(status) == "True FailedCreate: no"
    world.deployment.status.CopyFrom(status)
    assert not failure(observed_status(world.deployment, world.new, [], now=world.now))


def test_a_daemon_set_makes_as_many_pods_as_it_may():
    world = DaemonSetWorld(5)
    last = until_it_gives_up(world, world.decision, quota=3)
    assert len(world.own()) == 3
    assert world.agent.status.current_number_scheduled == 3
    assert [note.reason for note in last.event_notes] == ["FailedCreate"]


def test_a_daemon_set_that_may_not_make_pods_still_deletes_those_that_are_out_of_place():
    world = DaemonSetWorld(2)
    world.settle()
    world.taint("n0", "NoExecute")
    world.add_node("n9")
    until_it_gives_up(world, world.decision, quota=2)
    world.run_pods(random.Random(0), eager=True)
    assert not world.on("n0")


def test_a_stateful_set_makes_as_many_pods_as_it_may_and_keeps_its_status_right():
    world = StatefulSetWorld(5, parallel=True, claims=("data",))
    last = until_it_gives_up(world, world.decision, quota=3)
    assert list(world.own()) == [0, 1, 2]
    assert world.db.status.replicas == 3
    assert world.db.status.observed_generation == world.db.metadata.generation
    assert [note.reason for note in last.event_notes] == ["FailedCreate"]


def quota(hard: str, used: str) -> config_pb2.ResourceQuota:
    made = config_pb2.ResourceQuota()
    made.spec.hard["pods"] = hard
    made.status.used["pods"] = used
    return made


def test_a_quota_may_admit_more_when_it_is_deleted_changed_or_used_less():
    assert may_admit_more(quota("6", "6"), None)
    assert may_admit_more(quota("6", "6"), quota("7", "6"))
    assert may_admit_more(quota("6", "6"), quota("6", "5"))
    assert not may_admit_more(quota("6", "5"), quota("6", "6"))
    assert not may_admit_more(quota("6", "6"), quota("6", "6"))
    assert may_admit_more(quota("6", "14Ei"), quota("6", "14Ei"))


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ('Pod "web-x7k2p" is forbidden: no "web-https"', 'Pod "web-" is forbidden: no "web-https"'),
        ("Pod 'web-1-x7k2p' is invalid: spec", "Pod 'web-1-' is invalid: spec"),
        ('pods "web-x7k2p" is forbidden: not web-x7k2p', 'pods "web-" is forbidden: not web-'),
        ('resource quota "web-https" would be exceeded', 'resource quota "web-https" would be exceeded'),
    ],
)
def test_a_refusal_loses_the_random_part_of_the_pods_name_and_nothing_else(message: str, expected: str):
    from_previous_release = to_error(api_pb2.ErrorDetail(reason="Forbidden", message=message))
    assert stable_message(from_previous_release) == expected


def test_a_reworded_refusal_does_not_end_the_backoff_but_other_changes_do():
    def refused(message: str, replicas: int = 1) -> apps_pb2.ReplicaSet:
        made = copy.deepcopy(healthy)
        made.spec.replicas = replicas
        made.status.conditions.add(type="ReplicaFailure", status="True", message=message)
        return made

    healthy = replica_set(replicas=1)
    cluster = seen_cluster(healthy)
    controller = ReplicaSetController(cluster)
    assert not woken(cluster, controller, refused("request 1"), refused("request 2"))
    for changed in (refused("request 2", replicas=2), healthy, None):
        assert woken(cluster, controller, refused("request 1"), changed) == {("default", "web")}


def test_a_new_service_account_enqueues_the_workloads_that_lack_pods():
    agent = DaemonSetWorld(1).agent
    agent.status.desired_number_scheduled = 1
    cluster = seen_cluster(replica_set(replicas=1), job("waits"), agent, StatefulSetWorld(1).db)
    account = config_pb2.ServiceAccount(metadata=meta_pb2.ObjectMeta(name="ghost", namespace="default"))
    for controller_class in (ReplicaSetController, JobController, DaemonSetController, StatefulSetController):
        controller = controller_class(cluster)
        assert len(woken(cluster, controller, None, account)) == 1
        assert not woken(cluster, controller, account, account)


def test_a_raised_quota_enqueues_the_workloads_that_lack_pods():
    agent = DaemonSetWorld(1).agent
    agent.status.desired_number_scheduled = 1
    cluster = seen_cluster(replica_set(replicas=1), agent, StatefulSetWorld(1).db)
    quota = config_pb2.ResourceQuota(metadata=meta_pb2.ObjectMeta(name="few", namespace="default"))
    quota.spec.hard["pods"] = "0"
    wider = copy.deepcopy(quota)
    wider.spec.hard["pods"] = "3"
    for controller_class in (ReplicaSetController, DaemonSetController, StatefulSetController):
        controller = controller_class(cluster)
        assert len(woken(cluster, controller, quota, wider)) == 1
        assert not woken(cluster, controller, quota, quota)
