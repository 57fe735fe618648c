"""What a pod's processes may do and see, on a real engine."""

import socket
from pathlib import Path

import pytest
import pytest_asyncio

from h9s._pb import core_pb2, security_pb2
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import Live, living, pod_on_n1
from tests.waiting import until

pytestmark = [pytest.mark.docker, pytest.mark.asyncio(loop_scope="module")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def live(tmp_path_factory):
    async with living("docker", tmp_path_factory.mktemp("node")) as live:
        yield live


def sleeper(name: str = "main", **security) -> core_pb2.Container:
    context = security_pb2.SecurityContext(**security)
    return core_pb2.Container(name=name, image=IMAGE, command=["sleep", "1000"], security_context=context)


async def told(live: Live, name: str, *command: str) -> str:
    out, err, code = await live.exec(name, *command)
    assert code == 0, err
    return out.decode().strip()


async def test_user_groups_root_file_system_and_capabilities_are_as_asked_for(live):
    container = sleeper(
        run_as_user=1234,
        read_only_root_filesystem=True,
        allow_privilege_escalation=False,
        capabilities=security_pb2.Capabilities(drop=["ALL"]),
    )
    shared = security_pb2.PodSecurityContext(run_as_group=55, supplemental_groups=[77], fs_group=88)
    await live.run(pod_on_n1("confined", container, security_context=shared))
    assert await told(live, "confined", "id", "-u") == "1234"
    groups = await told(live, "confined", "id", "-G")
    assert set(groups.split()) == {"55", "77", "88"}
    status = await told(live, "confined", "cat", "/proc/1/status")
    assert "NoNewPrivs:\t1" in status
    assert "CapBnd:\t0000000000000000" in status
    _, _, code = await live.exec("confined", "touch", "/there")
    assert code != 0


async def test_a_container_that_must_not_be_root_waits_and_says_why(live):
    await live.client.create(pod_on_n1("rooted", sleeper(run_as_non_root=True)))

    def waits(pod):
        statuses = pod.status.container_statuses
        return statuses and statuses[0].state.waiting.reason == "CreateContainerConfigError"

    pod = await live.until_pod("rooted", waits)
    assert "the image runs as root" in pod.status.container_statuses[0].state.waiting.message


async def test_a_pod_in_the_machines_network_has_its_address_and_name(live):
    pod = await live.run(pod_on_n1("on-host", sleeper(), host_network=True, host_pid=True))
    assert pod.status.pod_ip == pod.status.host_ip
    assert await told(live, "on-host", "hostname") == socket.gethostname()
    first_process = Path("/proc/1/comm").read_text().strip()
    assert await told(live, "on-host", "cat", "/proc/1/comm") == first_process


async def test_containers_of_one_pod_may_share_their_processes(live):
    watched = core_pb2.Container(name="watched", image=IMAGE, command=["tail", "-f", "/dev/null"])
    look = "until pidof tail; do sleep 0.1; done; sleep 1000"
    watcher = core_pb2.Container(name="watcher", image=IMAGE, command=["sh", "-c", look])
    await live.run(pod_on_n1("sharing", watched, watcher, share_process_namespace=True))

    async def seen() -> int:
        output: bytes = await live.logs("sharing", container="watcher")
        return int(output.split()[0]) if output else 0

    assert await until(seen) > 1


async def test_kernel_settings_hold_in_the_pod(live):
    settings = security_pb2.PodSecurityContext(
        sysctls=[security_pb2.Sysctl(name="net.ipv4.ip_unprivileged_port_start", value="81")]
    )
    await live.run(pod_on_n1("tuned", sleeper(), security_context=settings))
    assert await told(live, "tuned", "cat", "/proc/sys/net/ipv4/ip_unprivileged_port_start") == "81"


async def test_an_empty_volume_gets_the_files_and_mode_of_the_image_once(live, tmp_path):
    for name in ("filling", "filled"):
        container = sleeper()
        container.volume_mounts.add(name="etc", mount_path="/etc")
        pod = pod_on_n1(name, container)
        pod.spec.volumes.add(name="etc").host_path.path = str(tmp_path)
        pod.metadata.annotations.update({"h9s.io/fill-from-image": "/etc", "h9s.io/user": "root:55"})
        await live.run(pod)
        assert await told(live, name, "id", "-g") == "55"
        assert await told(live, name, "stat", "-c", "%u %a", "/etc") == "0 755"
        assert ("changed" in (tmp_path / "passwd").read_text()) == (name == "filled")
        await told(live, name, "sh", "-c", "echo changed:x:9:9::/:/bin/sh >> /etc/passwd")


async def test_annotations_give_limits_devices_groups_a_gateway_and_a_tmpfs_that_ends_with_the_container(
    live,
):
    # Its first run leaves a file in both folders, and ends.
    script = "test -e /kept/ran && exec sleep 1000; touch /kept/ran /fresh/ran"
    container = sleeper(run_as_user=5, run_as_group=5)
    container.command[:] = ["sh", "-c", script]
    pod = pod_on_n1("extras", container)
    for name in ("kept", "fresh"):
        pod.spec.volumes.add(name=name).empty_dir.SetInParent()
        pod.spec.containers[0].volume_mounts.add(name=name, mount_path=f"/{name}")
    asked = {"ulimits": "nofile=100:200", "devices": "/dev/zero:/dev/mine", "groups": "root"}
    asked |= {"tmpfs": "/fresh", "host-gateway": "machine"}
    pod.metadata.annotations.update({f"h9s.io/{name}": value for name, value in asked.items()})
    await live.client.create(pod)
    await live.until_pod(
        "extras", lambda pod: any(each.restart_count and each.ready for each in pod.status.container_statuses)
    )
    shown = "ls /fresh; stat -c %a /fresh; stat -c %t:%T /dev/mine; id -G"
    assert (await told(live, "extras", "sh", "-c", shown)).split("\n") == ["1777", "1:5", "5 0"]
    # Of the container's own process. In an exec, runc races with Go, which raises the soft limit.
    limits = await told(live, "extras", "grep", "open files", "/proc/1/limits")
    assert limits.split()[3:5] == ["100", "200"]
    assert not (await told(live, "extras", "grep", "machine", "/etc/hosts")).startswith("127.")
