"""Guests: bare hosts with a kernel of their own, in QEMU without hardware support.

They have what namespaces cannot give: control groups v2, the kernel's modules and a memory of their own.
Their processor is some 15 times slower than this machine's.
"""

from __future__ import annotations

import lzma
import shlex
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from cluster.lab.bare.root import DISK_IMAGE, pack_disk
from cluster.lab.bare.system import bootstrap, cached, provide_system
from cluster.lab.machines import Machine, MachineError, run_here
from cluster.lab.topology import Host
from h9s.programs.processes import ProcessRecord

#: Only what a guest writes takes room on this machine.
_DISK_MIB = 16384
_INIT = Path(__file__).with_name("guest-init.sh")
_KERNEL_PACKAGE = "linux-image-amd64"
#: What `_INIT` needs. The kernel loads others by itself.
_MODULES = ("virtio_pci", "virtio_blk", "virtio_net", "virtio_rng", "crc32c_generic", "ext4", "overlay")
#: Modules that Docker and h9s load. A guest would take seconds to unpack them.
_UNPACKED = (
    *("net/netfilter/*", "net/ipv?/netfilter/*", "net/ipv?/*udp_tunnel*", "net/bridge/*", "net/xfrm/*"),
    *("drivers/net/veth*", "drivers/net/vxlan/*", "drivers/block/drbd/*", "drivers/block/loop*"),
    "drivers/md/dm-*",
)
#: Services that take seconds, and change nothing in a guest.
_NEEDLESS = (
    *("systemd-random-seed", "systemd-sysusers", "systemd-update-done", "systemd-user-sessions"),
    *("systemd-tmpfiles-setup-dev", "systemd-tmpfiles-setup-dev-early"),
)
#: systemd runs its generators at every start and reload. Of its own, only that for `systemd.mask` has work.
_NEEDED_GENERATOR = "systemd-debug-generator"
_KERNEL_OPTIONS = (
    *("console=ttyS0", "quiet", "panic=-1", "net.ifnames=0", "systemd.default_timeout_start_sec=600"),
    # Each of these saves an emulated processor much work.
    *("mitigations=off", "init_on_alloc=0", "audit=0", "nowatchdog", "cryptomgr.notests", "tsc=reliable"),
    *("lsm=apparmor", "randomize_kstack_offset=off", "hardened_usercopy=off"),
    # The emulator reuses what it has translated only for code at the same address.
    "norandmaps",
    # QEMU 7.2 can leave wrong flags after cmpxchg16b, which the kernel uses for each allocation. If an
    # interrupt comes just then, the kernel panics with a double fault.
    "clearcpuid=cx16",
    *(f"systemd.mask={unit}.service" for unit in _NEEDLESS),
)
_DOOR = """\
[Unit]
Description=Commands of the laboratory
DefaultDependencies=no
[Service]
ExecStart=/usr/sbin/dropbear -F -E -R -s -p 10.0.2.15:22
"""


@dataclass(frozen=True)
class Guest(Machine):
    """The namespaces around an emulator. Commands run in the guest, through SSH on a link of their own."""

    host: Host
    disk: Path
    memory_mib: int

    def start(self) -> bool:
        """Start the guest; return whether it was stopped. At the first start, its files become its disk."""
        if not (self.disk / DISK_IMAGE).exists():
            self._add_door()
            self._mask_generators()
            pack_disk(self.disk, _DISK_MIB)
        return super().start()

    def inside(self, command: Sequence[str], *, network_only: bool = False) -> list[str]:
        """Return the command line that runs a command in the guest. `network_only`: at its link instead."""
        if network_only:
            return super().inside(command, network_only=True)
        options = {
            "BatchMode": "yes",
            "ConnectTimeout": "30",
            "IdentityFile": self.disk / "key",
            "KexAlgorithms": "curve25519-sha256",
            "LogLevel": "ERROR",
            "RequestTTY": "yes",
            "StrictHostKeyChecking": "accept-new",
            "UserKnownHostsFile": self.disk / "known_hosts",
        }
        ssh = ["ssh", "-F", "none", *(f"-o{key}={value}" for key, value in options.items()), "root@127.0.0.1"]
        return super().inside([*ssh, shlex.join(command)], network_only=True)

    def start_process(
        self, command: Sequence[str], *, log: Path, environment: Mapping[str, str]
    ) -> ProcessRecord:
        """Raise MachineError: this machine does not see the processes of a guest."""
        del log, environment
        raise MachineError(f"{self.name} is a guest: start {command[0]} there with systemd-run")

    def _add_door(self) -> None:
        key, upper = self.disk / "key", self.disk / "upper"
        if not key.exists():
            run_here(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)])
        (upper / "root").mkdir(mode=0o700, exist_ok=True)
        (upper / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
        shutil.copyfile(f"{key}.pub", upper / "root/.ssh/authorized_keys")
        (upper / "etc/dropbear").mkdir(exist_ok=True)
        units = upper / "etc/systemd/system"
        (units / "door.service").write_text(_DOOR)
        (units / "multi-user.target.d").mkdir(exist_ok=True)
        (units / "multi-user.target.d/door.conf").write_text("[Unit]\nWants=door.service\n")

    def _mask_generators(self) -> None:
        masks = self.disk / "upper/etc/systemd/system-generators"
        masks.mkdir(exist_ok=True)
        for generator in (provide_system() / "usr/lib/systemd/system-generators").glob("systemd-*"):
            if generator.name != _NEEDED_GENERATOR:
                (masks / generator.name).touch()

    def _first_process(self) -> list[str]:
        system = provide_guest_system()
        network = (f"lab_address={self.host.interface}", f"lab_gateway={self.host.gateway}")
        mac = ":".join(f"{int(part):02x}" for part in ("2", "0", *self.host.address.split(".")))
        return [
            *("sh", str(Path(__file__).with_name("guest.sh")), "qemu-system-x86_64"),
            # Newer models have vector instructions, which programs prefer and the emulator runs slowly.
            *("-accel", "tcg", "-cpu", "Westmere", "-m", str(self.memory_mib)),
            *("-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio"),
            *("-kernel", f"{system}/kernel", "-initrd", f"{system}/initrd"),
            *("-append", " ".join((*_KERNEL_OPTIONS, *network)), "-device", "virtio-rng-pci"),
            *("-drive", f"file={system}/{DISK_IMAGE},format=raw,if=virtio,readonly=on"),
            *("-drive", f"file={self.disk}/{DISK_IMAGE},format=raw,if=virtio,cache=unsafe"),
            *("-netdev", "tap,id=link,ifname=tap0,script=no,downscript=no"),
            *("-device", f"virtio-net-pci,netdev=link,mac={mac},romfile="),
            *("-netdev", "user,id=door,restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:22-:22"),
            *("-device", "virtio-net-pci,netdev=door,romfile="),
        ]


def provide_guest_system() -> Path:
    """Return a folder with a kernel, an initrd, and the hosts' system with the kernel's modules as a disk.
    Builds them if needed. Raises MachineError."""
    recipe = (provide_system().name, _KERNEL_PACKAGE, *_MODULES, *_UNPACKED, _INIT.read_text())
    return cached("guest", recipe, _build)


def _build(folder: Path) -> None:
    unpacked, root, initrd = folder / "unpacked", folder / "root", folder / "initrd.d"
    bootstrap(unpacked, "--variant=extract", f"--include={_KERNEL_PACKAGE}")
    run_here(["cp", "--archive", "--link", str(provide_system()), str(root)])
    (modules,) = (unpacked / "usr/lib/modules").iterdir()
    version = modules.name
    (root / "usr/lib/modules").mkdir(exist_ok=True)
    modules.rename(root / "usr/lib/modules" / version)
    (unpacked / f"boot/vmlinuz-{version}").rename(folder / "kernel")
    for pattern in _UNPACKED:
        for module in list((root / "usr/lib/modules" / version).glob(f"kernel/{pattern}.ko.xz")):
            module.with_suffix("").write_bytes(lzma.decompress(module.read_bytes()))
            module.unlink()
    run_here(["chroot", str(root), "depmod", version])
    _write_initrd(initrd, root, version)
    archive = 'cd "$0" && find . | bin/busybox cpio -o -H newc >../initrd'
    run_here(["sh", "-c", archive, str(initrd)])
    run_here(["mkfs.ext4", "-q", "-O", "^has_journal", "-d", str(root), str(folder / DISK_IMAGE), "2G"])
    for scratch in (unpacked, root, initrd):
        shutil.rmtree(scratch)


def _write_initrd(initrd: Path, root: Path, version: str) -> None:
    for name in ("bin", "modules"):
        (initrd / name).mkdir(parents=True)
    shutil.copy(root / "usr/bin/busybox", initrd / "bin")
    shutil.copyfile(_INIT, initrd / "init")
    (initrd / "init").chmod(0o755)
    options = ("--all", "--show-depends", f"--set-version={version}")
    steps = run_here(["chroot", str(root), "modprobe", *options, *_MODULES]).splitlines()
    files = dict.fromkeys(step.split()[1] for step in steps if step.startswith("insmod "))
    for number, file in enumerate(files):
        packed = (root / file.removeprefix("/")).read_bytes()
        (initrd / f"modules/{number:02}.ko").write_bytes(lzma.decompress(packed))
