"""The kernel of the usual guests: User Mode Linux, built from Debian's source package and then cached."""

from __future__ import annotations

import hashlib
import lzma
import os
import shutil
from pathlib import Path

from cluster.lab.bare.system import bootstrap, cached, is_cached
from cluster.lab.machines import MachineError, run_here
from cluster.shared import shared_folder

_CONFIGURATION = Path(__file__).with_name("uml.config")
#: Few tests mount SMB shares, so only they need a kernel with these.
_SMB_OPTIONS = ("CONFIG_NETWORK_FILESYSTEMS=y", "CONFIG_CIFS=y", "CONFIG_NLS_UTF8=y")
#: `seccomp=on` needs Linux 6.16, which is newer than that of Debian 13.
_SUITE = "sid"
#: Guests only ever get this release of Linux, because a later one may have DRBD 9 in place of 8.4. Its patch
#: level is left open, since Debian's archive keeps only the latest.
LINUX_RELEASE = "7.2"
_KERNEL = "linux"
#: Most of the source is for hardware that this kernel cannot have.
_UNUSED = ("*/drivers/gpu/*.[ch]", "*/drivers/net/ethernet/*.[ch]", "*/arch/*/boot/dts/*.dts*")


def provide_kernel(*, smb: bool = False) -> Path:
    """Return the kernel's program. It is the one that `build_kernel` has cached, or else `uml/linux.xz` of
    the shared folder if that has all options, or else a new build. `smb`: it can mount SMB shares. Raises
    MachineError, also if the shared kernel is not of `LINUX_RELEASE`."""
    packed = shared_folder() / "uml/linux.xz"
    if packed.exists() and not is_cached("uml-kernel", _recipe(smb=smb)):
        kernel = _unpacked(packed)
        version = run_here([str(kernel), "--version"]).strip()
        if not version.startswith(f"{LINUX_RELEASE}."):
            raise MachineError(
                f"{packed} is Linux {version}, but guests need Linux {LINUX_RELEASE}: replace that file, or "
                "run `scripts/lab kernel`"
            )
        if not missing_options(run_here([str(kernel), "--showconfig"]), smb=smb):
            return kernel
    return build_kernel(smb=smb)


def build_kernel(*, smb: bool = False) -> Path:
    """Return a kernel that was built on this machine, now or earlier. A build takes 25 minutes of processor
    time. Raises MachineError."""
    return cached("uml-kernel", _recipe(smb=smb), lambda folder: _build(folder, smb=smb)) / _KERNEL


def missing_options(configuration: str, *, smb: bool = False) -> list[str]:
    """Return the options that guests need and that a kernel with this `.config` lacks."""
    present = set(configuration.splitlines())
    return [option for option in _options(smb=smb) if option not in present]


def _recipe(*, smb: bool) -> tuple[str, ...]:
    return LINUX_RELEASE, *_options(smb=smb)


def _options(*, smb: bool = False) -> tuple[str, ...]:
    usual = tuple(line for line in _CONFIGURATION.read_text().splitlines() if line.startswith("CONFIG_"))
    return usual + _SMB_OPTIONS if smb else usual


def _unpacked(packed: Path) -> Path:
    content = packed.read_bytes()

    def unpack(folder: Path) -> None:
        try:
            (folder / _KERNEL).write_bytes(lzma.decompress(content))
        except lzma.LZMAError as error:
            raise MachineError(f"cannot unpack {packed}: {error}") from error
        (folder / _KERNEL).chmod(0o755)

    return cached("uml-unpacked", (hashlib.sha256(content).hexdigest(),), unpack) / _KERNEL


def _build(folder: Path, *, smb: bool) -> None:
    package, source = folder / "package", folder / "source"
    try:
        bootstrap(package, "--variant=extract", f"--include=linux-source-{LINUX_RELEASE}", suite=_SUITE)
    except MachineError as error:
        raise MachineError(
            f"cannot get the source of Linux {LINUX_RELEASE}. If Debian {_SUITE} no longer has it, set "
            f"LINUX_RELEASE in {__file__} to a release that still has DRBD 8.4: {error}"
        ) from error
    (archive,) = package.glob("usr/src/linux-source-*.tar.xz")
    source.mkdir()
    unused = (f"--exclude={pattern}" for pattern in _UNUSED)
    run_here(
        ["tar", "--extract", f"--file={archive}", f"--directory={source}", "--strip-components=1", *unused]
    )
    make = ["make", "--silent", f"--directory={source}", "ARCH=um"]
    (wanted := package / "options").write_text("".join(f"{option}\n" for option in _options(smb=smb)))
    run_here([*make, f"KCONFIG_ALLCONFIG={wanted}", "allnoconfig"])
    # Kconfig drops an option without a word if it is unknown, or if one that it depends on is off.
    if missing := missing_options((source / ".config").read_text(), smb=smb):
        raise MachineError(f"{archive.name} does not take {', '.join(missing)} of {_CONFIGURATION}")
    run_here([*make, f"--jobs={len(os.sched_getaffinity(0))}", _KERNEL])
    run_here(["strip", "-o", str(folder / _KERNEL), str(source / _KERNEL)])
    for scratch in (package, source):
        shutil.rmtree(scratch)
