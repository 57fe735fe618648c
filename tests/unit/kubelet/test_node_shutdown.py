"""The machine shuts down: pods end in order, fail for their owners, and none is lost."""

from __future__ import annotations

import asyncio

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.stacks.stack_labels import DEPENDS_ON, SERVICE_LABEL, STACK_LABEL
from h9s.api.workloads.pods import is_ready
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.replication.manager import ReplicationManager
from tests.builders.nodes import node as other_node
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.virtual_node import Node
from tests.unit.kubelet.world import assigned_pod


def owned(pod: core_pb2.Pod, kind: str = "ReplicaSet") -> core_pb2.Pod:
    pod.metadata.owner_references.add(kind=kind, name="owner", uid="owner-uid", controller=True)
    return pod


async def running(node: Node, *pods: core_pb2.Pod) -> None:
    for pod in pods:
        node.put(pod)
    await until(lambda: all(node.phase(pod.metadata.name) == "Running" for pod in pods), seconds=5)


def found(node: Node, name: str) -> core_pb2.Pod:
    pod = node.pod(name)
    assert pod is not None
    return pod


@virtual
async def test_pods_fail_with_kubernetes_reason_and_their_node_is_not_ready(tmp_path):
    async with Node(tmp_path) as node:
        await running(node, assigned_pod())
        await node.howbelet.shut_down()
        pod = found(node, "web")
        assert (pod.status.phase, pod.status.reason) == ("Failed", "Terminated")
        assert conditions.is_true(pod.status.conditions, "DisruptionTarget")
        assert not node.running()
        assert ("n1", "shutting down") in node.api.last_heartbeats
        count = len(node.api.heartbeats)
        await asyncio.sleep(20)
        assert len(node.api.heartbeats) == count
        assert not node.running()


@virtual
async def test_critical_pods_end_last_and_stubborn_ones_when_their_time_is_over(tmp_path):
    async with Node(tmp_path) as node:
        critical = assigned_pod(uid="uid-2", name="dns", priority_class_name="system-node-critical")
        await running(node, assigned_pod(), critical)
        node.runtime.stubborn = {"main"}
        began = asyncio.get_running_loop().time()
        shutdown = asyncio.create_task(node.howbelet.shut_down())
        await asyncio.sleep(19)
        assert node.running() == {"main-uid-1-0", "main-uid-2-0"}
        assert [is_ready(found(node, name)) for name in ("web", "dns")] == [False, True]
        await until(lambda: node.running() == {"main-uid-2-0"}, seconds=2)
        await shutdown
        assert not node.running()
        assert 30 <= asyncio.get_running_loop().time() - began < 32


@virtual
async def test_replicated_volumes_are_released_before_the_sandbox_is_gone(tmp_path, monkeypatch):
    async with Node(tmp_path) as node:
        pod = assigned_pod()
        pod.spec.volumes.add(name="scratch").empty_dir.SetInParent()
        pod.spec.containers[0].volume_mounts.add(name="scratch", mount_path="/scratch")
        await running(node, pod)
        users = {pod.metadata.uid}
        monkeypatch.setattr(ReplicationManager, "uids", lambda _: set(users))
        sub_paths, at_release = ["the mount of a subPath"], []

        def release(_, uid):
            at_release.extend(sub_paths)
            users.discard(uid)

        monkeypatch.setattr(linux_mounts, "mounts_below", lambda _: list(sub_paths))
        monkeypatch.setattr(linux_mounts, "unmount", sub_paths.remove)
        monkeypatch.setattr(ReplicationManager, "release", release)
        monkeypatch.setattr(node.runtime, "remove_sandbox", lambda _: asyncio.Event().wait())
        shutdown = asyncio.create_task(node.howbelet.shut_down())
        await until(lambda: not users, seconds=5)
        assert not node.running()
        assert at_release == []
        # If the API does not learn of its end, the pod starts again after the reboot.
        assert list(tmp_path.rglob("scratch"))
        await shutdown


@virtual
async def test_a_pods_own_grace_period_may_be_shorter(tmp_path):
    async with Node(tmp_path) as node:
        await running(node, assigned_pod(termination_grace_period_seconds=4))
        node.runtime.stubborn = {"main"}
        began = asyncio.get_running_loop().time()
        await node.howbelet.shut_down()
        assert asyncio.get_running_loop().time() - began < 5


@virtual
async def test_work_that_was_done_before_has_succeeded(tmp_path):
    async with Node(tmp_path) as node:
        await running(
            node, assigned_pod(policy="Never"), assigned_pod(uid="uid-2", name="cut", policy="Never")
        )
        node.runtime.exit("main-uid-1-0", 0)
        await node.howbelet.shut_down()
        assert node.phase("web") == "Succeeded"
        assert node.phase("cut") == "Failed"


@virtual
async def test_pods_that_are_bound_meanwhile_fail_or_wait_for_the_nodes_return(tmp_path):
    node = Node(tmp_path)
    await node.start()
    await running(node, assigned_pod())
    node.runtime.stubborn = {"main"}
    shutdown = asyncio.create_task(node.howbelet.shut_down())
    await asyncio.sleep(1)
    node.put(owned(assigned_pod(uid="uid-2", name="replaceable")))
    node.put(owned(assigned_pod(uid="uid-3", name="daemon"), "DaemonSet"))
    node.put(assigned_pod(uid="uid-4", name="bare"))
    await until(lambda: node.phase("replaceable") == "Failed", seconds=2)
    assert found(node, "replaceable").status.reason == "NodeShutdown"
    await shutdown
    assert [node.phase(name) for name in ("daemon", "bare")] == ["Pending", "Pending"]
    assert not node.running()

    await node.stop()
    await node.start()
    await until(lambda: node.running() == {"main-uid-3-0", "main-uid-4-0"}, seconds=5)
    await node.stop()


@virtual
async def test_after_the_restart_nothing_is_left_of_pods_that_ended(tmp_path):
    node = Node(tmp_path)
    await node.start()
    await running(node, owned(assigned_pod(name="replaced")), assigned_pod(uid="uid-2", name="bare"))
    await node.howbelet.shut_down()
    await node.stop()
    assert len(node.runtime.everything("uid-1").containers) == 1
    await node.start()
    await until(lambda: node.pod("replaced") is None, seconds=5)
    await until(lambda: node.runtime.everything("uid-2").is_empty, seconds=5)
    assert node.runtime.everything("uid-1").is_empty
    # Nobody has replaced it: it tells what happened.
    assert found(node, "bare").status.reason == "Terminated"
    await asyncio.sleep(20)
    assert not node.running()
    await node.stop()


@virtual
async def test_without_apiservers_pods_end_all_the_same(tmp_path):
    async with Node(tmp_path) as node:
        await running(node, assigned_pod())
        node.go_away()
        began = asyncio.get_running_loop().time()
        await node.howbelet.shut_down()
        assert not node.running()
        assert asyncio.get_running_loop().time() - began < 34


@virtual
async def test_without_a_runtime_the_shutdown_ends_in_time(tmp_path):
    async with Node(tmp_path) as node:
        await running(node, assigned_pod())
        node.runtime.available = False
        began = asyncio.get_running_loop().time()
        await node.howbelet.shut_down()
        assert asyncio.get_running_loop().time() - began < 35


def service(name: str, *, needs: str = "", stack: str = "shop", grace: int = 10) -> core_pb2.Pod:
    """Return the pod of a stack's service that has data. Its container has the name of the service."""
    pod = owned(assigned_pod(uid=name, name=name, termination_grace_period_seconds=grace))
    pod.spec.containers[0].name = name
    pod.spec.volumes.add(name="data").persistent_volume_claim.claim_name = name
    pod.metadata.labels.update({STACK_LABEL: stack, SERVICE_LABEL: name})
    pod.metadata.annotations[DEPENDS_ON] = needs
    return pod


async def running_after_5_seconds(node: Node, *pods: core_pb2.Pod) -> set[str]:
    """Shut the machine down with these pods, of which `app` ignores its stop signal."""
    await running(node, *pods)
    node.runtime.stubborn = {"app"}
    shutdown = asyncio.create_task(node.howbelet.shut_down())
    await asyncio.sleep(5)
    names = {run.name for run in node.runtime.running()}
    await shutdown
    assert not node.running()
    return names


@virtual
async def test_services_stop_in_the_reverse_order_of_depends_on(tmp_path):
    async with Node(tmp_path) as node:
        pods = [service("app", needs="api,cache"), service("api", needs="db=service_healthy"), service("db")]
        assert await running_after_5_seconds(node, *pods, service("cache", stack="blog")) == {
            "app",
            "api",
            "db",
        }


@virtual
async def test_a_database_gives_up_none_of_its_grace_period_for_that_order(tmp_path):
    async with Node(tmp_path) as node:
        pods = [service("app", needs="db"), service("db", grace=60)]
        assert await running_after_5_seconds(node, *pods) == {"app"}


@virtual
async def test_a_pod_stops_waiting_for_its_replacement_when_the_apiservers_go_away(tmp_path):
    async with Node(tmp_path) as node:
        node.api.objects.put(other_node("n2", ready="True"))
        await running(node, owned(assigned_pod()))
        shutdown = asyncio.create_task(node.howbelet.shut_down())
        await asyncio.sleep(3)
        assert node.running()
        assert is_ready(found(node, "web"))
        node.go_away()
        await until(lambda: not node.running(), seconds=7)
        await shutdown


@virtual
async def test_a_pod_stops_at_once_if_the_controllers_take_it_out_of_service(tmp_path):
    """Those of 0.4.0 do that with every pod."""
    async with Node(tmp_path) as node:
        node.api.objects.put(other_node("n2", ready="True"))
        await running(node, owned(assigned_pod()))
        shutdown = asyncio.create_task(node.howbelet.shut_down())
        await asyncio.sleep(1)
        pod = found(node, "web")
        (ready,) = (each for each in pod.status.conditions if each.type == "Ready")
        ready.status, ready.reason = "False", "NodeNotReady"
        node.put(pod)
        await until(lambda: not node.running(), seconds=1)
        await shutdown
