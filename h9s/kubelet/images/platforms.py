"""Which architectures of images a node can run: its own, and those that it emulates."""

from __future__ import annotations

import sys
from pathlib import Path

_BINFMT = Path("/proc/sys/fs/binfmt_misc")
#: The 32-bit architecture that processors of a 64-bit one run too.
_ALSO_RUNS = {"amd64": "386", "arm64": "arm"}
#: QEMU's names for the architectures that Go calls otherwise.
_QEMU_NAMES = {
    "amd64": "x86_64",
    "arm64": "aarch64",
    "386": "i386",
    "loong64": "loongarch64",
    "mips64le": "mips64el",
}


def can_run(node_platform: str, image_platform: str, *, binfmt: Path = _BINFMT) -> bool:
    """Return whether a node can run an image. Platforms look like `linux/amd64`. An image that does not name
    its architecture counts as runnable."""
    own, wanted = _architecture(node_platform), _architecture(image_platform)
    if wanted in ("", own, _ALSO_RUNS.get(own)):
        return True
    # On other systems the engine runs in a virtual machine, which has emulators.
    return sys.platform != "linux" or _is_emulated(wanted, binfmt)


def _architecture(platform: str) -> str:
    return platform.partition("/")[2].partition("/")[0]


def _is_emulated(architecture: str, binfmt: Path) -> bool:
    names = {f"qemu-{_QEMU_NAMES.get(architecture, architecture)}"}
    if architecture == "amd64":
        names |= {"rosetta", "box64", "FEX-x86_64"}
    try:
        return any(each.name in names and each.read_text().startswith("enabled") for each in binfmt.iterdir())
    except OSError:
        return False
