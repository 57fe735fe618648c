"""When a Service waits for the replacement of its last pod."""

from __future__ import annotations

import copy
from dataclasses import replace

import pytest

from h9s._pb import core_pb2, meta_pb2, services_pb2
from h9s.api.network.replacements import WAIT_SECONDS, is_notice, replaced_pods
from h9s.api.stacks.stopped_services import stopped
from h9s.controllers.endpoint_slice.controller import EndpointSliceController
from h9s.controllers.endpoint_slice.replacements import Workload, wanted_labels
from tests.builders.services import notice
from tests.builders.workloads import daemon_set, deployment, replica_set, replica_set_of, stateful_set
from tests.unit.controllers.endpoint_slice.endpoint_slice_world import SliceWorld, service, serving_pod
from tests.unit.controllers.watches import see, seen_cluster, woken


class WantingWorld(SliceWorld):
    """A Service with the ready pod `old`, whose workload wants one."""

    def __init__(self, *more):
        super().__init__()
        self.is_wanted, self.seconds_left, self.unready_nodes = True, float(WAIT_SECONDS), frozenset[str]()
        self.put(service(), serving_pod("old"), *more)
        self.settle()

    def observe(self, *, at=-1):
        return replace(
            super().observe(at=at),
            is_wanted=lambda: self.is_wanted,
            wait_seconds_left=self.seconds_left,
            unready_nodes=self.unready_nodes,
        )

    def edit(self, name, edit):
        changed = copy.deepcopy(self.pod(name))
        edit(changed)
        self.put(changed)

    def notices(self):
        return [each for each in self.slices() if is_notice(each)]

    def waits(self):
        """Return whether the Service waits after one commit. Further commits must not change that."""
        self.step()
        waits = bool(self.notices())
        self.settle()
        assert bool(self.notices()) == waits
        return waits


def delete(world):
    world.begin_deletion("old")


def remove(world):
    world.remove(world.pod("old"))


def lose_node(world):
    world.unready_nodes = frozenset({"n1"})
    world.make_ready("old", False)


def evict(world):
    world.make_ready("old", False)
    world.edit("old", lambda pod: pod.status.conditions.add(type="DisruptionTarget", status="True"))


def end(world):
    world.edit("old", lambda pod: setattr(pod.status, "phase", "Failed"))


def crash_loop(pod):
    pod.status.container_statuses.add(name="crashing").state.waiting.reason = "CrashLoopBackOff"


WAYS_TO_LEAVE = pytest.mark.parametrize("leave", [delete, remove, lose_node, evict, end])


@WAYS_TO_LEAVE
def test_the_wait_begins_and_ends_in_the_commits_that_change_the_ready_pods(leave):
    world = WantingWorld()
    leave(world)
    assert world.waits()
    world.put(serving_pod("new", ready=False, node="n2"))
    assert world.waits()
    world.make_ready("new")
    assert not world.waits()
    assert world.said() == world.defined()


@WAYS_TO_LEAVE
def test_a_service_that_is_stopped_does_not_wait(leave):
    world = WantingWorld()
    world.is_wanted = False
    leave(world)
    assert not world.waits()


@WAYS_TO_LEAVE
def test_a_service_with_another_ready_pod_does_not_wait(leave):
    world = WantingWorld(serving_pod("second", node="n2"))
    leave(world)
    assert not world.waits()


@WAYS_TO_LEAVE
def test_a_pod_that_was_not_ready_begins_no_wait_neither_when_it_fails_nor_when_it_leaves(leave):
    world = WantingWorld()
    world.make_ready("old", False)
    assert not world.waits()
    leave(world)
    assert not world.waits()


def test_the_wait_lasts_while_no_pod_exists_and_ends_when_none_is_wanted():
    world = WantingWorld()
    delete(world)
    assert world.waits()
    remove(world)
    assert world.waits()
    world.is_wanted = False
    assert not world.waits()


def test_the_wait_ends_when_the_replacement_keeps_crashing():
    world = WantingWorld()
    remove(world)
    world.put(serving_pod("new", ready=False))
    assert world.waits()
    world.edit("new", crash_loop)
    assert not world.waits()


def test_the_wait_ends_when_its_time_is_up_and_the_dead_pod_begins_no_other():
    world = WantingWorld()
    lose_node(world)
    assert world.waits()
    assert replaced_pods(world.notices()[0]) == {world.pod("old").metadata.uid}
    assert world.step().requeue_after == WAIT_SECONDS
    world.seconds_left = 0
    assert not world.waits()
    world.seconds_left = WAIT_SECONDS
    delete(world)
    assert not world.waits()


def test_a_deleted_pod_with_a_pre_stop_hook_serves_until_it_stops():
    world = WantingWorld()
    world.edit("old", lambda pod: pod.spec.containers[0].lifecycle.pre_stop.SetInParent())
    delete(world)
    assert not world.waits()
    world.make_ready("old", False)
    assert world.waits()


def test_a_foreign_slice_with_the_name_of_the_notice_does_not_block_the_endpoints():
    world = WantingWorld()
    foreign = services_pb2.EndpointSlice(address_type="IPv4")
    foreign.metadata.name = f"web-waiting-{world.service().metadata.uid[:8]}"
    world.put(foreign)
    remove(world)
    assert not world.waits()
    assert world.said() == set()


def test_which_workloads_want_pods():
    deleted = deployment()
    deleted.metadata.deletion_timestamp.seconds = 1
    wanting: list[Workload] = [deployment(), replica_set(), stateful_set(), daemon_set()]
    others: list[Workload] = [
        deployment(replicas=0),
        deleted,
        stopped(daemon_set()),
        replica_set_of(deployment(), revision=1, replicas=1),
    ]
    assert all(map(wanted_labels, wanting))
    assert not any(map(wanted_labels, others))


async def test_the_controller_keeps_a_notice_while_a_selected_workload_wants_a_pod():
    world = WantingWorld()
    remove(world)
    assert world.waits()
    namespace = core_pb2.Namespace(metadata=meta_pb2.ObjectMeta(name="default"))
    cluster = seen_cluster(namespace, world.service(), *world.slices(), deployment(), deployment("other"))
    controller = EndpointSliceController(cluster)
    kept = await controller.decide(("default", "web"))
    assert not kept.operations
    assert kept.requeue_after is not None
    see(cluster, deployment(replicas=0))
    world.commit((await controller.decide(("default", "web"))).operations)
    assert not world.notices()


def test_a_workload_wakes_its_service_only_when_it_stops_wanting_pods():
    cluster = seen_cluster(service(), notice())
    controller = EndpointSliceController(cluster)
    assert woken(cluster, controller, deployment(), deployment(replicas=0)) == {("default", "web")}
    assert woken(cluster, controller, deployment(), None) == {("default", "web")}
    assert woken(cluster, controller, deployment(), deployment(replicas=1, image="web:2")) == set()
