"""A machine with Debian for arm64, whose programs run in QEMU's user mode on this machine's kernel.

The kernel learns of the emulator only in the machine's own user namespace, which needs Linux 6.7. So nothing
changes for other processes, and nothing remains when the machine stops.

`python -m cluster.lab.bare.arm64` builds its system ahead of time.
"""

from __future__ import annotations

import contextlib
import shlex
import shutil
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from cluster.lab.bare.system import SUITE, bootstrap, cached
from cluster.lab.machines import Machine, run_here
from h9s.errors import H9sError
from h9s.machine.bundle import download_libraries
from h9s.machine.installation import Pip, Wheel

_PACKAGES = (
    *("base-files", "base-passwd", "bash", "dash", "coreutils", "util-linux", "libstdc++6"),
    *("python3", "python3-venv", "ca-certificates", "busybox-static"),
)
_FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/bash\n",
    "etc/group": "root:x:0:\n",
    "etc/hosts": "127.0.0.1 localhost arm64\n",
    "etc/pip.conf": "[global]\nno-index = true\ndisable-pip-version-check = true\n",
}
_ENVIRONMENT = ("PATH=/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root", "LANG=C.UTF-8")

# The first 20 bytes of an ELF file for arm64, and the bits of them that must match.
_MAGIC = bytes.fromhex("7f454c46 02 01 01 00 0000000000000000 0200 b700")
_MASK = bytes.fromhex("ffffffff ff ff ff 00 ffffffffffffffff feff ffff")

_FIRST_PROCESS = """\
set -e
hostname arm64
ip link set lo up
mount -t proc proc /proc
for folder in proc dev sys; do mount --rbind /$folder {root}/$folder; done
exec unshare --map-root-user --mount sh -ec {register}
"""
# With chroot in place of pivot_root, the processes that enter a pod's mounts would see this machine's files.
_REGISTER = """\
mount --rbind {root} {root}
cd {root}
mount -t binfmt_misc binfmt_misc proc/sys/fs/binfmt_misc || {{ echo 'this needs Linux 6.7' >&2; exit 1; }}
printf %s {rule} >proc/sys/fs/binfmt_misc/register
pivot_root . mnt
/usr/bin/busybox umount -l /mnt
echo ready
exec env --ignore-signal=CHLD sleep infinity >/dev/null 2>&1
"""


@dataclass(frozen=True)
class Arm64Machine(Machine):
    """Its commands see only the files in `root`, and run as root."""

    root: Path

    def inside(self, command: Sequence[str], *, network_only: bool = False) -> list[str]:
        if network_only:
            return super().inside(command, network_only=True)
        namespaces = ("--user", "--preserve-credentials", "--mount", "--pid", "--net", "--uts")
        return [
            *("nsenter", f"--target={self.pid}", *namespaces),
            *("/usr/bin/env", "--ignore-environment", *_ENVIRONMENT, *command),
        ]

    def _first_process(self) -> list[str]:
        # With the flag F, the kernel opens the emulator now, so it need not be in the root. With P, a program
        # keeps the name that it was called by.
        rule = f":arm64:M::{_escaped(_MAGIC)}:{_escaped(_MASK)}:{provide_emulator()}:FP"
        root = shlex.quote(str(self.root))
        register = _REGISTER.format(root=root, rule=shlex.quote(rule))
        script = _FIRST_PROCESS.format(root=root, register=shlex.quote(register))
        return ["sh", "-c", script]


@contextlib.contextmanager
def temporary_arm64_machine(folder: Path) -> Iterator[Arm64Machine]:
    """Run a fresh machine, which reaches no network, with its files in `folder`. Raises MachineError."""
    root = folder / "root"
    run_here(["cp", "--archive", str(provide_arm64_system()), str(root)])
    machine = Arm64Machine(
        "arm64", folder, folder / "machine.json", folder / "machine.log", root / "etc", root
    )
    machine.start()
    try:
        yield machine
    finally:
        machine.stop()


def provide_arm64_system() -> Path:
    """Return the root directory of the system, and build it if needed. Raises MachineError."""
    return cached("arm64", (SUITE, *_PACKAGES, *_FILES.values()), _build_system)


def provide_emulator() -> Path:
    """Return QEMU's static program for arm64. Raises MachineError.

    Installing its package would register it for this whole machine, so the package is only unpacked.
    """
    return cached("qemu-user", (SUITE,), _build_emulator) / "qemu-aarch64"


def provide_libraries(wheel: Wheel, pip: Pip) -> Path:
    """Return a folder with the wheels that this h9s needs on the system, as `h9s bundle` gets them. Raises
    H9sError."""
    python = (provide_arm64_system() / "usr/bin/python3").readlink().name
    minor = int(python.removeprefix("python3."))

    def download(folder: Path) -> None:
        download_libraries(wheel, folder, pip, minors=[minor], architectures=["aarch64"])

    return cached("arm64-libraries", (python, repr(wheel.libraries)), download)


def _build_system(root: Path) -> None:
    # The packages are only unpacked, because their scripts would need the emulator.
    bootstrap(root, "--variant=extract", "--architectures=arm64", f"--include={','.join(_PACKAGES)}")
    for folder in ("opt", "usr/local/bin", "mnt"):
        (root / folder).mkdir(parents=True, exist_ok=True)
    for name, text in _FILES.items():
        (root / name).write_text(text)
    # A script of ca-certificates would write this file. Debian's pip does not start without it.
    authorities = sorted(root.glob("usr/share/ca-certificates/mozilla/*.crt"))
    (root / "etc/ssl/certs/ca-certificates.crt").write_bytes(b"".join(map(Path.read_bytes, authorities)))


def _build_emulator(folder: Path) -> None:
    bootstrap(folder / "root", "--variant=extract", "--include=qemu-user")
    shutil.copy(folder / "root/usr/bin/qemu-aarch64", folder)
    shutil.rmtree(folder / "root")


def _escaped(data: bytes) -> str:
    return "".join(f"\\x{byte:02x}" for byte in data)


if __name__ == "__main__":
    try:
        print(provide_arm64_system(), provide_emulator())
    except H9sError as error:
        sys.exit(f"error: {error.message}")
