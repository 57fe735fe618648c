"""A Docker Engine that a test may stop and start, beside the machine's own."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import docker

from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.runtime.interface import RuntimeUnavailableError
from tests.integration.kubelet.drivers import CLOCK, IMAGE, provide_images
from tests.waiting import until

#: The engine gives it a free address; no pod uses it. With `--bridge none`, the engine would remove docker0,
#: which the machine's own engine needs.
_BRIDGE = f"h9s-e{os.getpid()}"


class OwnEngine:
    """An engine with its own data, socket, containerd and bridge."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.address = f"unix://{folder}/docker.sock"
        self._process: asyncio.subprocess.Process | None = None

    async def start(self, *, live_restore: bool) -> None:
        """Start it, and wait until it answers."""
        program = shutil.which("dockerd") or "/usr/sbin/dockerd"
        with (self._folder / "dockerd.log").open("ab") as log:
            self._process = await asyncio.create_subprocess_exec(
                *(program, "--host", self.address),
                *("--data-root", f"{self._folder}/data", "--exec-root", f"{self._folder}/exec"),
                *("--pidfile", f"{self._folder}/docker.pid", "--config-file", f"{self._folder}/daemon.json"),
                *("--bridge", _BRIDGE, "--iptables=false", "--exec-opt", "native.cgroupdriver=cgroupfs"),
                f"--live-restore={str(live_restore).lower()}",
                stdout=log,
                stderr=log,
                # A signal to the test's process group must not reach its containers.
                start_new_session=True,
            )
        await until(self._answers)

    async def _answers(self) -> bool:
        assert self._process is not None
        assert self._process.returncode is None, (self._folder / "dockerd.log").read_text()
        client = DockerClient(self.address, clock=CLOCK)
        try:
            await client.connect()
        except RuntimeUnavailableError:
            return False
        finally:
            await client.close()
        return True

    async def stop(self) -> None:
        """Stop it as `systemctl stop docker` does."""
        process, self._process = self._process, None
        if process is not None:
            process.terminate()
            await process.wait()

    def unmount(self) -> None:
        """With live-restore, an engine that stops leaves its data directory mounted on itself."""
        # Path.is_mount does not see such mounts.
        mounted = [line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
        for _ in range(mounted.count(f"{self._folder}/data")):
            _run("umount", f"{self._folder}/data")

    def provide_image(self) -> None:
        """Copy the image that pods of tests run from the machine's engine."""
        provide_images()
        source, target = docker.APIClient(), docker.APIClient(self.address)
        try:
            target.load_image(source.get_image(IMAGE))
        finally:
            source.close()
            target.close()


@asynccontextmanager
async def own_engine(*, live_restore: bool, disk_bytes: int = 0) -> AsyncIterator[OwnEngine]:
    """An engine without images. Nothing of it is left afterwards. `disk_bytes`: its data is on a file system
    of that size."""
    # The path of a socket may have 107 characters.
    with tempfile.TemporaryDirectory(prefix="h9s-engine-") as folder:
        (Path(folder) / "daemon.json").write_text("{}")
        engine = OwnEngine(Path(folder))
        os.chmod(folder, 0o711)
        _run("ip", "link", "add", _BRIDGE, "type", "bridge")
        try:
            if disk_bytes:
                (Path(folder) / "data").mkdir()
                linux_mounts.mount_tmpfs(Path(folder) / "data", size_bytes=disk_bytes)
            await engine.start(live_restore=live_restore)
            yield engine
        finally:
            await engine.stop()
            engine.unmount()
            _run("ip", "link", "delete", _BRIDGE)


def _run(*command: str) -> None:
    subprocess.run(command, check=True)
