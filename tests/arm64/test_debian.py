"""h9s on Debian for arm64, with that architecture's Python and wheels, in QEMU's user mode."""

from __future__ import annotations

import os
import shutil
import signal
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.lab.bare.arm64 import Arm64Machine, provide_libraries, temporary_arm64_machine
from cluster.lab.bare.wheels import SOURCE
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s.kubelet.docker import pause_image
from h9s.machine.installation import Pip, Wheel
from h9s.programs.processes import tail
from tests.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.lab, pytest.mark.timeout(1500)]

_EM_AARCH64 = 183
_PT_LOAD = 1
#: The kernel of the Raspberry Pi 5 has pages of this size.
_LARGE_PAGE_BYTES = 16 << 10
_PATIENCE = f"--request-timeout={scaled(100):.0f}s"
_DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {kubernetes.io/arch: arm64}
      containers:
      - name: web
        image: busybox
        command: [sh, -c, 'uname -m | tee /tmp/index.html; exec busybox httpd -f -p $POD_IP:8080 -h /tmp']
        readinessProbe: {tcpSocket: {port: 8080}}
"""


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Arm64Machine]:
    with temporary_arm64_machine(tmp_path_factory.mktemp("arm64")) as made:
        yield made


@pytest.fixture(scope="module")
def installed(machine: Arm64Machine, tmp_path_factory: pytest.TempPathFactory) -> Arm64Machine:
    pip = Pip(tmp_path_factory.mktemp("wheel"), [], sys.executable)
    wheel = Wheel.read(pip.build(str(SOURCE)))
    shutil.copytree(provide_libraries(wheel, pip), machine.root / "mnt/wheels")
    shutil.copy(wheel.path, machine.root / "mnt")
    for folder in ("h9s", "scripts"):
        shutil.copytree(SOURCE / folder, machine.root / "mnt/h9s" / folder)
    command = ["/mnt/h9s/scripts/install", f"/mnt/{wheel.path.name}", "--find-links=/mnt/wheels"]
    assert "is installed" in machine.run(command, timeout=scaled(1200))
    return machine


def test_the_program_of_sandboxes_waits_and_lets_the_kernel_reap_its_children(machine: Arm64Machine):
    program = machine.root / "mnt/pause"
    program.write_bytes(pause_image.program("arm64"))
    program.chmod(0o755)
    # The emulator prints each system call with its arguments, as the program has put them into registers.
    trace = machine.root / "mnt/trace"
    command = machine.inside(["QEMU_STRACE=1", "/mnt/pause"])
    with trace.open("w") as file, subprocess.Popen(command, stderr=file, start_new_session=True) as process:
        try:
            block_until(lambda: "ppoll(" in trace.read_text() or process.poll() is not None)
            calls = [line.partition(" ")[2] for line in trace.read_text().splitlines()]
            assert [call.partition("(")[0] for call in calls] == ["rt_sigaction", "ppoll"]
            assert calls[0].startswith("rt_sigaction(SIGCHLD,")
            assert calls[0].endswith("= 0")
            assert process.poll() is None
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def test_all_compiled_libraries_are_for_arm64_and_can_be_loaded_with_large_pages(installed: Arm64Machine):
    files = [path for path in (installed.root / "opt/h9s/current/lib").rglob("*") if ".so" in path.suffixes]
    assert {"grpc", "cryptography"} <= {part for path in files for part in path.parts}
    for path in files:
        machine, alignment = _machine_and_alignment(path)
        assert machine == _EM_AARCH64, path
        assert alignment >= _LARGE_PAGE_BYTES, path


def _machine_and_alignment(path: Path) -> tuple[int, int]:
    """Return what an ELF file is built for, and the smallest alignment of the segments that are loaded."""
    content = path.read_bytes()
    machine, offset, size, count = struct.unpack_from("<18xH12xQ14xHH", content)
    segments = [struct.unpack_from("<I44xQ", content, offset + size * index) for index in range(count)]
    return machine, min(alignment for kind, alignment in segments if kind == _PT_LOAD)


def test_a_server_runs_a_deployment_of_plain_processes(installed: Arm64Machine, tmp_path: Path):
    log = tmp_path / "server.log"
    command = ["h9s", "server", "--runtime=process", "--address=127.0.0.1"]
    server = installed.start_process(command, log=log, environment={})

    def howbectl(*arguments: str, text: str = "") -> str:
        return installed.run(["howbectl", _PATIENCE, *arguments], text=text, timeout=scaled(300))

    def architecture_of_node() -> str:
        assert server.is_alive(), tail(log)
        try:
            return howbectl("get", "node", "arm64", "-o", "jsonpath={.status.nodeInfo.architecture}")
        except MachineError:
            # The server is still starting.
            return ""

    # Until then, howbectl would only take the processor from the server.
    block_until(lambda: "registered as node" in log.read_text() or not server.is_alive(), seconds=scaled(600))
    assert block_until(lambda: architecture_of_node() or None, seconds=scaled(600)).strip() == "arm64"
    howbectl("apply", "-f", "-", text=_DEPLOYMENT)
    assert "successfully rolled out" in howbectl("rollout", "status", "deployment/web")
    assert howbectl("logs", "deployment/web") == "aarch64\n"
    fetch = "busybox wget -qO- $POD_IP:8080"
    assert howbectl("exec", "deployment/web", "--", "sh", "-c", fetch) == "aarch64\n"
    assert server.stop(grace=scaled(120)), tail(log)
    assert "Traceback" not in log.read_text()
