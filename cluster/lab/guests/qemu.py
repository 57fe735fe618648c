"""Guests with Debian's own kernel and all its modules, in QEMU without hardware support.

Their processor is some 15 times slower than this machine's.
"""

from __future__ import annotations

import lzma
import shutil
from collections.abc import Sequence
from pathlib import Path

from cluster.lab.bare.root import DISK_IMAGE
from cluster.lab.bare.system import bootstrap, cached, provide_system
from cluster.lab.guests.guest import INIT, INITRD, Guest, copy_system, pack_system
from cluster.lab.machines import run_here

_KERNEL_PACKAGE = "linux-image-amd64"
#: What `INIT` needs. The kernel loads others by itself.
_MODULES = ("virtio_pci", "virtio_blk", "virtio_net", "virtio_rng", "crc32c_generic", "ext4", "overlay")
#: Modules that Docker and h9s load. A guest would take seconds to unpack them.
_UNPACKED = (
    *("net/netfilter/*", "net/ipv?/netfilter/*", "net/ipv?/*udp_tunnel*", "net/bridge/*", "net/xfrm/*"),
    *("drivers/net/veth*", "drivers/net/vxlan/*", "drivers/block/drbd/*", "drivers/block/loop*"),
    "drivers/md/dm-*",
)
_KERNEL_OPTIONS = (
    *("console=ttyS0", "net.ifnames=0", "lab_disks=vd", "lab_links=eth"),
    # Each of these saves an emulated processor much work.
    *("mitigations=off", "init_on_alloc=0", "audit=0", "nowatchdog", "cryptomgr.notests", "tsc=reliable"),
    *("lsm=apparmor", "randomize_kstack_offset=off", "hardened_usercopy=off"),
    # The emulator reuses what it has translated only for code at the same address.
    "norandmaps",
    # QEMU 7.2 can leave wrong flags after cmpxchg16b, which the kernel uses for each allocation. If an
    # interrupt comes just then, the kernel panics with a double fault.
    "clearcpuid=cx16",
)


class QemuGuest(Guest):
    """A guest in QEMU. Its disk ignores flushes, which is safe as long as this machine runs."""

    @staticmethod
    def provide_system() -> Path:
        """The folder also has the kernel, and the system has its modules."""
        recipe = (provide_system().name, _KERNEL_PACKAGE, *_MODULES, *_UNPACKED, INIT.read_text())
        return cached("qemu", recipe, _build)

    def _command(self, kernel_options: Sequence[str], mac: str) -> list[str]:
        system = self.provide_system()
        return [
            # Newer models have vector instructions, which programs prefer and the emulator runs slowly.
            *("qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-m", str(self.memory_mib)),
            *("-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio"),
            *("-kernel", f"{system}/kernel", "-initrd", f"{system}/{INITRD}"),
            *("-append", " ".join((*_KERNEL_OPTIONS, *kernel_options)), "-device", "virtio-rng-pci"),
            *("-drive", f"file={system}/{DISK_IMAGE},format=raw,if=virtio,readonly=on"),
            *("-drive", f"file={self.disk}/{DISK_IMAGE},format=raw,if=virtio,cache=unsafe"),
            *("-netdev", "tap,id=link,ifname=tap0,script=no,downscript=no"),
            *("-device", f"virtio-net-pci,netdev=link,mac={mac},romfile="),
            *("-netdev", "tap,id=door,ifname=tap1,script=no,downscript=no"),
            *("-device", "virtio-net-pci,netdev=door,romfile="),
        ]


def _build(folder: Path) -> None:
    unpacked, root = folder / "unpacked", folder / "root"
    bootstrap(unpacked, "--variant=extract", f"--include={_KERNEL_PACKAGE}")
    (packaged,) = (unpacked / "usr/lib/modules").iterdir()
    version = packaged.name
    modules = packaged.rename(copy_system(root, version))
    (unpacked / f"boot/vmlinuz-{version}").rename(folder / "kernel")
    shutil.rmtree(unpacked)
    for pattern in _UNPACKED:
        for module in list(modules.glob(f"kernel/{pattern}.ko.xz")):
            module.with_suffix("").write_bytes(lzma.decompress(module.read_bytes()))
            module.unlink()
    run_here(["chroot", str(root), "depmod", version])
    options = ("--all", "--show-depends", f"--set-version={version}")
    steps = run_here(["chroot", str(root), "modprobe", *options, *_MODULES]).splitlines()
    files = dict.fromkeys(step.split()[1] for step in steps if step.startswith("insmod "))
    early = [lzma.decompress((root / file.removeprefix("/")).read_bytes()) for file in files]
    pack_system(root, folder, early)
