"""A DRBD resource that h9s knows nothing of, on the same kind of files as its copies."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from cluster.lab.bare.volume_cluster import VolumeCluster
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s.concurrency.waiting import becomes_true
from h9s.kubelet.replication.drbd import parse_devices
from h9s.kubelet.replication.observed import Device

RESOURCE, MINOR, PORT = "by-hand", 7, 7789
#: On the same file system as h9s' copies.
FOLDER = f"/srv/{RESOURCE}"
DEVICE = f"/dev/drbd{MINOR}"
_CONFIGURATION = f"/etc/drbd.d/{RESOURCE}.res"
_END = "exit code of the script: "
_SECONDS = scaled(40)


@dataclass(frozen=True)
class Options:
    """`resource`, `disk`, `net`: for drbdsetup. `handlers`: as in drbd.conf. `is_mapped`: the device mapper
    is between DRBD and the loop device."""

    size_mib: int
    resource: Sequence[str] = ()
    disk: Sequence[str] = ()
    net: Sequence[str] = ("--protocol=C",)
    handlers: str = ""
    is_mapped: bool = False


@dataclass
class Side:
    """The resource in one guest. One shell stays open, since a login takes longer than most commands. Methods
    block, and raise MachineError."""

    name: str
    addresses: str
    options: Options
    shell: subprocess.Popen[str]

    def run(self, script: str) -> str:
        """Run a script in `FOLDER`, where `loop`, `disk` and `meta` are the devices; return its output."""
        assert self.shell.stdin is not None
        assert self.shell.stdout is not None
        print(f'(set -e\n{script}\n) </dev/null 2>&1; echo "{_END}$?"', file=self.shell.stdin, flush=True)
        text = ""
        while _END not in text and (line := self.shell.stdout.readline()):
            text += line
        output, _, code = text.partition(_END)
        if code.strip() != "0":
            raise MachineError(f"{script} on {self.name}: {text}")
        return output.strip()

    def setup(self, command: str, *options: str) -> str:
        """Run a command of drbdsetup for the device."""
        return self.run(f"drbdsetup {command} {MINOR} {' '.join(options)}")

    def state(self) -> Device:
        """What DRBD says now."""
        return parse_devices(self.run("cat /proc/drbd")).get(MINOR, Device())

    def reaches(self, **wanted: object) -> None:
        """Wait until the state has these attributes."""

        def holds() -> bool:
            state = self.state()
            return all(getattr(state, name) == value for name, value in wanted.items())

        if not becomes_true(holds, timeout=_SECONDS, interval=0.1):
            raise MachineError(f"{self.name} has {self.state()}, not {wanted}")

    def up(self, *, is_new: bool = False) -> None:
        """Attach the disk, without connecting."""
        action = "create-md" if is_new else "apply-al"
        if is_new:
            self.run("dd if=/dev/zero of=meta bs=4k count=1 oflag=direct")
        self.run(f"drbdmeta --force {MINOR} v08 {FOLDER}/meta flex-external {action}")
        self.run(f"drbdsetup new-resource {RESOURCE} {' '.join(self.options.resource)}")
        self.run(f"drbdsetup new-minor {RESOURCE} {MINOR} 0")
        self.setup("attach", f"{FOLDER}/disk", f"{FOLDER}/meta", "flexible", *self.options.disk)

    def connect(self, *options: str) -> None:
        """Begin to look for the peer."""
        self.run(f"drbdsetup connect {RESOURCE} {self.addresses} {' '.join((*self.options.net, *options))}")

    def down(self) -> None:
        """Remove DRBD's device, if there is one."""
        self.run(f"drbdsetup down {RESOURCE}")


def begin(primary: Side, secondary: Side) -> None:
    """Bring both up with new metadata, declare them level, and promote the first."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda side: side.up(is_new=True), (primary, secondary)))
    for side in (primary, secondary):
        side.connect()
    for side in (primary, secondary):
        side.reaches(connection="Connected")
    primary.setup("new-current-uuid", "--clear-bitmap")
    secondary.reaches(is_level=True)
    primary.setup("primary")


@contextmanager
def resource_by_hand(cluster: VolumeCluster, names: Sequence[str], options: Options) -> Iterator[list[Side]]:
    """Yield its sides in these two guests, ready for `begin`; remove everything at the end."""
    ends = {name: f"{cluster.lab.topology.host(name).address}:{PORT}" for name in names}
    hosts = " ".join(f"on {name} {{ address {end}; }}" for name, end in ends.items())
    devices = f"device {DEVICE}; disk {FOLDER}/disk; meta-disk {FOLDER}/meta;"
    text = f"resource {RESOURCE} {{ {devices} handlers {{ {options.handlers} }} {hosts} }}"
    with ExitStack() as stack:
        sides = []
        for name, peer in zip(names, reversed(names), strict=True):
            command = cluster.lab.command(name, ["sh", "-ec", f"mkdir {FOLDER}; cd {FOLDER}; exec sh"])
            shell = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            sides.append(
                side := Side(name, f"{ends[name]} {ends[peer]}", options, stack.enter_context(shell))
            )
            stack.callback(side.run, f"rm -r {FOLDER} {_CONFIGURATION}")
            side.run(f"echo '{text}' >{_CONFIGURATION}; modprobe -a drbd loop dm_mod")
            for link, mib in (("loop", options.size_mib), ("meta", 2)):
                side.run(f"fallocate -l {mib}M {link}.file")
                loop = side.run(f"losetup --find --show --direct-io=on --sector-size=4096 {link}.file")
                stack.callback(side.run, f"losetup --detach {loop}")
                side.run(f"ln -s {loop} {link}")
            if options.is_mapped:
                table = f"0 {options.size_mib << 11} linear {FOLDER}/loop 0"
                side.run(
                    f"dmsetup create --noudevsync {RESOURCE} --table '{table}'; dmsetup mknodes {RESOURCE}"
                )
                stack.callback(side.run, f"dmsetup remove --noudevsync --retry {RESOURCE}")
            side.run(f"ln -s {f'/dev/mapper/{RESOURCE}' if options.is_mapped else 'loop'} disk")
            stack.callback(side.down)
        yield sides
