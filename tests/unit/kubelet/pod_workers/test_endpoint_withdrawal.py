"""Pods leave the traffic before they are told to stop."""

from __future__ import annotations

import asyncio

import pytest

from h9s._pb import core_pb2
from h9s.api.stacks.stack_labels import LIKE_DOCKER
from h9s.api.workloads.single_pods import WRITER_LABEL
from h9s.kubelet.runtime.timestamps import timestamp
from tests.builders.services import cluster_ip_service
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.virtual_node import Node, put_service
from tests.unit.kubelet.world import NodeWithPod, assigned_pod


def running(**spec) -> NodeWithPod:
    world = NodeWithPod(assigned_pod(**spec))
    world.run_until(lambda: bool(world.there.running))
    world.reconcile()
    return world


def was_told_to_stop(world: NodeWithPod) -> bool:
    return "terminate_container" in world.runtime.operations


class TestLeaving:
    def test_a_deleted_pod_gets_its_stop_signal_once_it_gets_no_traffic(self):
        world = running()
        world.withdrawals.led_to.add("uid-1")
        world.runtime.stubborn = {"main"}
        world.delete(grace=30)
        found = world.reconcile()
        assert not found.acted
        assert found.wake_in == pytest.approx(5)
        assert world.withdrawals.begun == {"uid-1": 5}
        assert world.reports.latest(world.pod).phase == "Running"
        assert not was_told_to_stop(world)
        world.withdrawals.led_to.clear()
        world.reconcile()
        assert was_told_to_stop(world)
        world.close()

    def test_a_deleted_pod_waits_five_seconds_at_most(self):
        world = running()
        world.withdrawals.led_to.add("uid-1")
        world.delete(grace=30)
        world.reconcile()
        world.clock.now += 5
        world.reconcile()
        assert was_told_to_stop(world)
        world.close()

    def test_a_deleted_pod_waits_no_longer_than_its_grace_period(self):
        world = running()
        world.withdrawals.led_to.add("uid-1")
        world.delete(grace=2)
        assert world.reconcile().wake_in == pytest.approx(2)
        world.close()

    def test_a_pod_without_services_is_stopped_at_once(self):
        world = running()
        world.delete()
        world.reconcile()
        assert was_told_to_stop(world)
        world.close()

    def test_force_does_not_wait(self):
        world = running()
        world.withdrawals.led_to.add("uid-1")
        world.delete(grace=0)
        world.reconcile()
        assert world.withdrawals.begun == {}
        assert not world.there.running
        world.close()

    def test_force_ends_the_waiting(self):
        world = running()
        world.withdrawals.led_to.add("uid-1")
        world.delete(grace=30)
        world.reconcile()
        assert world.there.running
        world.delete(grace=0)
        world.reconcile()
        assert not world.there.running
        world.close()

    def test_the_wait_counts_towards_the_grace_period(self):
        world = running()
        world.withdrawals.led_to.add("uid-1")
        world.runtime.stubborn = {"main"}
        world.delete(grace=10)
        world.reconcile()
        world.clock.now += 5
        world.reconcile()
        world.clock.now += 5
        world.reconcile()
        assert not world.there.running
        world.close()

    @pytest.mark.parametrize("wait", [0.6, 5])
    def test_a_pod_of_a_stack_has_its_whole_grace_period_after_the_stop_signal(self, wait):
        pod = assigned_pod()
        pod.metadata.annotations[LIKE_DOCKER] = "true"
        world = NodeWithPod(pod)
        world.run_until(lambda: bool(world.there.running))
        world.withdrawals.led_to.add("uid-1")
        world.runtime.stubborn = {"main"}
        world.delete(grace=10)
        world.reconcile()
        world.clock.now += wait
        world.withdrawals.led_to.clear()
        world.reconcile()
        assert was_told_to_stop(world)
        world.clock.now += 9.9
        world.reconcile()
        assert world.there.running
        world.clock.now += 0.2
        world.reconcile()
        assert not world.there.running
        world.close()

    def test_in_a_shutdown_the_wait_counts_towards_the_grace_period_of_a_stack(self):
        pod = assigned_pod()
        pod.metadata.annotations[LIKE_DOCKER] = "true"
        world = NodeWithPod(pod)
        world.run_until(lambda: bool(world.there.running))
        world.withdrawals.led_to.add("uid-1")
        world.runtime.stubborn = {"main"}
        world.worker.shut_down(world.clock.wall() + 60)
        world.delete(grace=10)
        world.reconcile()
        world.clock.now += 4
        world.withdrawals.led_to.clear()
        world.reconcile()
        assert was_told_to_stop(world)
        world.clock.now += 5.9
        world.reconcile()
        assert world.there.running
        world.clock.now += 0.2
        world.reconcile()
        assert not world.there.running
        world.close()


def delete(node: Node, name: str = "web", grace: int = 30) -> None:
    pod = node.pod(name)
    assert pod is not None
    pod.metadata.deletion_timestamp.CopyFrom(timestamp(node.clock.wall() + grace))
    pod.metadata.deletion_grace_period_seconds = grace
    node.put(pod)


def selected_pod(node: Node) -> core_pb2.Pod:
    put_service(node, cluster_ip_service("web", ("", 80, "TCP"), selector={"app": "web"}))
    pod = assigned_pod()
    pod.metadata.labels["app"] = "web"
    node.api.held_pods.add("uid-1")
    return pod


@virtual
async def test_the_leader_reports_the_end_of_the_withdrawal(tmp_path):
    async with Node(tmp_path) as node:
        pod = selected_pod(node)
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        delete(node)
        await asyncio.sleep(3)
        assert node.running()
        node.api.held_pods.clear()
        node.api.notify()
        # What was led to it at the last moment is still answered.
        await asyncio.sleep(0.2)
        assert node.running()
        await until(lambda: node.pod("web") is None, seconds=0.2)


@pytest.mark.parametrize(("grace", "seconds"), [(30, 4.25), (3, 3)])
@virtual
async def test_a_pod_keeps_running_for_proxies_that_do_not_report(tmp_path, grace, seconds):
    async with Node(tmp_path) as node:
        node.put(selected_pod(node))
        node.api.held_pods.clear()
        node.api.proxy_lag_ms = 4000
        await until(lambda: node.phase("web") == "Running", seconds=2)
        delete(node, grace=grace)
        await asyncio.sleep(seconds - 0.1)
        assert node.running()
        await until(lambda: not node.running(), seconds=0.3)


@virtual
async def test_a_stacks_only_writer_does_not_wait_for_such_proxies(tmp_path):
    async with Node(tmp_path) as node:
        pod = selected_pod(node)
        pod.metadata.labels[f"{WRITER_LABEL}data"] = "only"
        node.api.held_pods.clear()
        node.api.proxy_lag_ms = 4000
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        delete(node, grace=30)
        await until(lambda: not node.running(), seconds=0.5)


@pytest.mark.parametrize(("grace", "seconds"), [(5, 0.25 + 3), (10, 4.25 + 3)])
@virtual
async def test_the_wait_for_such_proxies_leaves_time_for_the_pre_stop_hook(tmp_path, grace, seconds):
    async with Node(tmp_path) as node:
        pod = selected_pod(node)
        pod.spec.containers[0].lifecycle.pre_stop.sleep.seconds = 3
        node.api.held_pods.clear()
        node.api.proxy_lag_ms = 4000
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        delete(node, grace=grace)
        await asyncio.sleep(seconds - 0.1)
        assert node.running()
        await until(lambda: not node.running(), seconds=0.3)


@virtual
async def test_a_pod_that_was_never_ready_has_nothing_to_answer(tmp_path):
    async with Node(tmp_path) as node:
        pod = selected_pod(node)
        pod.spec.readiness_gates.add(condition_type="never")
        node.api.held_pods.clear()
        node.api.proxy_lag_ms = 4000
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        delete(node)
        await until(lambda: node.pod("web") is None, seconds=0.1)


@virtual
async def test_a_pod_that_no_service_selects_costs_no_question(tmp_path):
    async with Node(tmp_path) as node:
        pod = selected_pod(node)
        pod.metadata.labels["app"] = "other"
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        delete(node)
        await until(lambda: node.pod("web") is None, seconds=0.1)
        assert not any(method == "AwaitWithdrawal" for _, method in node.api.requests)


@virtual
async def test_apiservers_that_are_away_do_not_keep_a_pod_for_long(tmp_path):
    async with Node(tmp_path) as node:
        pod = selected_pod(node)
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        delete(node)
        await asyncio.sleep(0.1)
        node.go_away()
        # So long a new leader may take to be found.
        await asyncio.sleep(1.5)
        assert node.running()
        await until(lambda: not node.running(), seconds=1)


@virtual
async def test_a_proxy_that_does_not_answer_does_not_keep_a_pod_for_long(tmp_path):
    async with Node(tmp_path) as node:
        pod = selected_pod(node)
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        delete(node)
        await asyncio.sleep(4.9)
        assert node.running()
        await until(lambda: not node.running(), seconds=0.5)
