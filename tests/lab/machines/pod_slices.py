"""A program for a guest: it gives the Docker driver two pods, and asserts what the kernel has then."""

import asyncio
import subprocess
from pathlib import Path

from h9s.clock import SystemClock
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.docker.runtime import DockerRuntime
from h9s.kubelet.nodes.reset import remove_all_pods
from h9s.kubelet.runtime.configs import ContainerConfig, SandboxConfig, Size
from h9s.kubelet.runtime.observed import PodIdentity

CLOCK, MOUNT, MIB = SystemClock(), Path("/sys/fs/cgroup"), 1 << 20
POD = Size(250, 500, 64 * MIB)


def require_limits(group: Path, size: Size) -> None:
    wanted = [str(size.cpu_limit_millis * 100), "100000", str(size.memory_limit_bytes)]
    for command in ("true", "systemctl daemon-reload"):
        subprocess.run(command.split(), check=True)
        found = "".join((group / name).read_text() for name in ("cpu.max", "memory.max")).split()
        assert found == wanted, f"{group} has {found} after `{command}`, not {wanted}"


def leftovers() -> list[Path]:
    return [*MOUNT.rglob("*h9spod_*"), *Path("/run/systemd").rglob("*h9spod_*")]


async def start(runtime: DockerRuntime, uid: str, names: str, script: str, size: Size | None) -> list[Path]:
    """Start a pod with a container for each letter; return their cgroups."""
    pod = PodIdentity(uid, "default", uid)
    groups: list[Path] = []
    sandbox = await runtime.create_sandbox(SandboxConfig(pod, 0, uid, host_network=True))
    for name in names:
        command = ("sh", "-c", script)
        config = ContainerConfig(
            pod, name, 0, sandbox, "busybox", "", command, memory_limit_bytes=64 * MIB, pod_size=size
        )
        container = await runtime.create_container(config)
        assert not runtime.unsupported(SandboxConfig(pod, 0, uid), config)
        await runtime.start_container(container)
        groups += MOUNT.rglob(f"docker-{container}.scope")
    return groups


async def main() -> None:
    engine = DockerClient("unix:///var/run/docker.sock", clock=CLOCK)
    runtime = DockerRuntime(engine, owner=Owner("test", "g1"), clock=CLOCK, bounds_pods=True)
    await runtime.prepare()
    all_pods = runtime.pods_cgroup
    assert all_pods is not None
    all_pods.memory_bytes = 900 * MIB
    holds = "dd if=/dev/zero bs=40M count=1 | sleep 1000 & sleep 1000"
    first, second = await start(runtime, "pod-1", "ab", holds, POD)
    assert first.parent == second.parent
    assert first.parent.match("h9spods.slice/*_pod_1.slice")
    require_limits(first.parent, POD)
    assert (first.parent / "memory.swap.max").read_text() == "0\n"
    while "oom_kill 0" in (first.parent / "memory.events").read_text():
        await asyncio.sleep(0.2)

    (group,) = await start(runtime, "pod-2", "a", "sleep 1000", None)
    for size in (Size(500, 1500, 128 * MIB), Size(100, 200, 32 * MIB)):
        assert not await runtime.resize_container(group.stem.removeprefix("docker-"), size)
        # As the howbelet does every second: systemd takes this limit away after a reload.
        all_pods.enforce()
        assert all_pods.memory_limit() == 900 * MIB
        require_limits(group, size)

    require_limits(first.parent, POD)
    assert leftovers()
    await remove_all_pods(runtime, clock=CLOCK, longest_grace=0.0)
    assert not leftovers(), leftovers()
    await runtime.close()


if __name__ == "__main__":
    asyncio.run(main())
