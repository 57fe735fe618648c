"""What only an engine can show: sandboxes, limits, ports of the machine, images."""

from __future__ import annotations

import asyncio
import os
import socket
import stat
import urllib.request
from ipaddress import IPv4Address, IPv4Network

import docker
import pytest
import pytest_asyncio

from cluster.images.published import TEST_IMAGES, own_name
from cluster.slowness import scaled
from h9s._pb import core_pb2
from h9s.kubelet.docker import labels
from h9s.machine_parts.images.engine import ensure_images
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import living, pod_on_n1
from tests.integration.ports import free_ports
from tests.waiting import until

pytestmark = [pytest.mark.docker, pytest.mark.asyncio(loop_scope="module")]

#: No tag: the pull policy is Always.
UNTAGGED = own_name("busybox")
NGINX = own_name("nginx:1.15")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def live(tmp_path_factory):
    ensure_images({name: TEST_IMAGES[name] for name in (f"{UNTAGGED}:latest", NGINX)})
    folder = tmp_path_factory.mktemp("node")
    async with living("docker", folder, options=[f"--device=serial={folder}/ttyUSB*"]) as live:
        yield live


@pytest.fixture(scope="module")
def engine():
    client = docker.APIClient()
    yield client
    client.close()


def container_id(pod, number=0):
    return pod.status.container_statuses[number].container_id.removeprefix("docker://")


def busybox(*command, image=IMAGE, name="main", **fields):
    return core_pb2.Container(name=name, image=image, command=command, **fields)


def restarted(count=1):
    def check(pod):
        return all(one.restart_count == count and one.ready for one in pod.status.container_statuses)

    return check


async def test_limits_and_requests_are_the_engines(live, engine):
    container = busybox("sleep", "1000")
    container.resources.requests.update({"cpu": "250m", "memory": "16Mi"})
    container.resources.limits.update({"cpu": "500m", "memory": "32Mi"})
    pod = await live.run(pod_on_n1("limited", container))
    host = engine.inspect_container(container_id(pod))["HostConfig"]
    assert host["Memory"] == 32 << 20
    assert host["CpuQuota"] / host["CpuPeriod"] == 0.5
    assert host["CpuShares"] == 256
    assert pod.status.qos_class == "Burstable"


async def test_a_container_that_takes_too_much_memory_is_shown_as_killed_for_it(live):
    container = busybox(
        "sh", "-c", "until [ -e /dev/shm/go ]; do sleep 0.1; done; x=a; while true; do x=$x$x; done"
    )
    container.resources.limits["memory"] = "16Mi"
    # containerd watches for OOM events only once the start has returned.
    await live.run(pod_on_n1("greedy", container, restart_policy="Never"))
    await live.exec("greedy", "touch", "/dev/shm/go")
    pod = await live.until_pod("greedy", lambda pod: pod.status.phase == "Failed")
    ended = pod.status.container_statuses[0].state.terminated
    assert (ended.reason, ended.exit_code) == ("OOMKilled", 137)


async def test_a_port_of_the_machine_leads_into_the_pod(live):
    (port,) = free_ports(1)
    container = core_pb2.Container(
        name="web",
        image=NGINX,
        ports=[core_pb2.ContainerPort(container_port=80, host_port=port, host_ip="127.0.0.1")],
    )
    await live.run(pod_on_n1("exposed", container))

    def read():
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=scaled(2)) as answer:
            return answer.read()

    async def answers():
        try:
            return await asyncio.to_thread(read)
        except OSError:
            return b""

    assert b"Welcome to nginx!" in await until(answers)


async def test_a_port_that_is_taken_is_told_and_waited_for(live):
    (port,) = free_ports(1)

    def web():
        return core_pb2.Container(
            name="web",
            image=NGINX,
            ports=[core_pb2.ContainerPort(container_port=80, host_port=port, host_ip="127.0.0.1")],
        )

    await live.run(pod_on_n1("first", web()))
    await live.client.create(pod_on_n1("second", web()))

    def is_told(pod):
        statuses = pod.status.container_statuses
        return statuses and str(port) in statuses[0].state.waiting.message

    await live.until_pod("second", is_told)
    await live.client.delete(core_pb2.Pod, "first")
    await live.until_pod("second", restarted(0))


async def test_the_local_image_is_used_where_no_registry_is_reached_and_the_user_is_told(live):
    pod = await live.run(pod_on_n1("untagged", busybox("sleep", "1000", image=UNTAGGED)))
    assert pod.spec.containers[0].image_pull_policy == "Always"

    async def told():
        events = (await live.client.list(core_pb2.Event, "default")).items
        return [
            event.message
            for event in events
            if event.involved_object.name == "untagged" and event.reason == "ImageNotPulled"
        ]

    (message,) = await until(told)
    assert "could not be pulled; the one on this machine is used instead" in message


async def test_an_image_that_may_not_be_pulled_is_not(live):
    container = core_pb2.Container(name="main", image="no-such-image:1", image_pull_policy="Never")
    await live.client.create(pod_on_n1("never", container))

    def is_waiting(pod):
        statuses = pod.status.container_statuses
        return statuses and statuses[0].state.waiting.reason == "ErrImageNeverPull"

    await live.until_pod("never", is_waiting)


async def test_the_pods_name_is_the_host_name_and_containers_are_named_after_it(live, engine):
    pod = await live.run(pod_on_n1("named", busybox("sleep", "1000")))
    assert await live.exec("named", "hostname") == (b"named\n", b"", 0)
    inspected = engine.inspect_container(container_id(pod))
    assert inspected["Name"] == f"/h9s_main_named_default_{pod.metadata.uid[:8]}_0"
    assert inspected["Config"]["Labels"][labels.NODE] == "n1"


async def test_arguments_alone_leave_the_images_command_to_its_entrypoint(live):
    # The image has a CMD and no ENTRYPOINT: arguments take the CMD's place.
    container = core_pb2.Container(name="main", image=IMAGE, args=["echo", "from args"])
    await live.client.create(pod_on_n1("arguments", container, restart_policy="Never"))
    await live.until_pod("arguments", lambda pod: pod.status.phase == "Succeeded")
    assert await live.logs("arguments") == b"from args\n"


async def test_pods_have_addresses_of_their_nodes_range_and_the_node_says_that_they_are_connected(live):
    pod = await live.run(pod_on_n1("addressed", busybox("sleep", "1000")))
    node = await live.client.get(core_pb2.Node, "n1")
    assert IPv4Address(pod.status.pod_ip) in IPv4Network(node.spec.pod_cidr)
    (condition,) = [one for one in node.status.conditions if one.type == "NetworkUnavailable"]
    assert (condition.status, condition.reason) == ("False", "PodNetworkReady")
    out, _, _ = await live.exec("addressed", "cat", "/etc/hosts")
    assert f"{pod.status.pod_ip}\taddressed" in out.decode()


async def test_connections_outlive_a_restart_of_the_howbelet(live):
    script = "while true; do echo here | nc -l -p 9000; done"
    pod = await live.run(pod_on_n1("steady", busybox("sh", "-c", script)))

    def ask():
        with socket.create_connection((pod.status.pod_ip, 9000), timeout=scaled(2)) as connection:
            return connection.recv(10)

    async def answers():
        try:
            return await asyncio.to_thread(ask)
        except OSError:
            return b""

    assert await until(answers)
    await live.kill()
    assert await until(answers)
    await live.start()
    assert await until(answers)
    assert (await live.pod("steady")).status.pod_ip == pod.status.pod_ip


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a device file")
async def test_a_device_is_usable_without_privileges_by_the_container_that_asks_for_it(live):
    # That of /dev/fuse, which the engine lets no container open by default.
    device = live.folder / "ttyUSB0"
    os.mknod(device, stat.S_IFCHR, os.makedev(10, 229))
    os.chown(device, 0, 20)
    device.chmod(0o660)
    asks = core_pb2.ResourceRequirements(limits={"h9s.io/serial": "1"})
    opens = ': <>"$H9S_DEVICE_SERIAL"'
    pod = pod_on_n1(
        "reader",
        busybox("sleep", "1000", resources=asks),
        busybox("sleep", "1000", name="other"),
        init_containers=[busybox("sh", "-c", opens, name="flash", resources=asks)],
    )
    pod.spec.security_context.run_as_user = 1000
    await live.run(pod)
    assert await live.exec("reader", "sh", "-c", opens, container="main") == (b"", b"", 0)
    assert (await live.exec("reader", "test", "-e", str(device), container="other"))[2] == 1
    await live.client.delete(core_pb2.Pod, "reader")
