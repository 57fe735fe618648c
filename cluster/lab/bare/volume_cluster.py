"""A cluster for replicated volumes, whose guests have DRBD.

Either its one server runs at full speed and the guests are its workers, or the guests are servers and workers
at once, as the manual recommends for three machines. `python -m cluster.lab.bare.volume_cluster` builds the
systems and images ahead of time, and with `--qemu` those for QEMU.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.images.published import BUSYBOX, own_name
from cluster.images.self_hosted import POSTGRES
from cluster.lab.bare.four_machines import join_commands
from cluster.lab.bare.installation import install, install_everywhere
from cluster.lab.bare.laboratory import BareLaboratory, guest_kind
from cluster.lab.bare.lifecycle import start_bare_laboratory
from cluster.lab.bare.system import cached
from cluster.lab.bare.wheels import provide_wheels
from cluster.lab.engines import copy_images, create_engine_data, new_image_cache
from cluster.lab.lifecycle import (
    LabOptions,
    lock_laboratories,
    open_patient_client,
    remove_abandoned_laboratories,
    remove_laboratory,
)
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s.client.client import Client
from h9s.concurrency.waiting import becomes_true, wait_until
from h9s.errors import H9sError
from h9s.machine_parts.images.engine import ensure_images
from h9s.programs.progress import NoProgress

#: The only host that is no guest. Commands and clients run there. It is also the server of a cluster
#: whose guests are only workers.
CLIENT = SERVER = "h1"
#: How long anything may take in a guest, also in one of QEMU.
TIMEOUT = scaled(600)
_ADMIN_CONFIG = "/etc/h9s/howbectl.yaml"
_IMAGES = {"busybox:latest": BUSYBOX, "postgres:latest": POSTGRES}


@dataclass(frozen=True)
class VolumeCluster:
    """The running cluster. Its methods block, and raise MachineError. `lab` cuts and mends links."""

    lab: BareLaboratory
    #: A further guest, which has the programs of h9s but is off and no member; empty if there is none.
    spare: str = ""

    @property
    def guests(self) -> list[str]:
        """The names of the machines that can have copies."""
        return [name for name, host in self.lab.topology.hosts.items() if host.guest and name != self.spare]

    def open_client(self) -> Client:
        """Open a client with the administrator's certificate, on this machine."""
        return open_patient_client(self.lab.layout.admin_config, name="lab")

    def howbectl(self, *words: str, text: str = "") -> str:
        """Run howbectl on `CLIENT`, with `text` on its standard input; return its output."""
        return self.lab.run(CLIENT, "howbectl", *words, text=text, timeout=TIMEOUT)

    def shell(self, name: str, script: str, *, text: str = "") -> str:
        """Run a script on a machine, even while its link is cut; return its output."""
        return self.lab.run(name, "sh", "-ec", script, text=text, timeout=TIMEOUT)

    def cut_power(self, name: str) -> None:
        """Kill a machine. A guest loses what its kernel has not sent to its disk."""
        self.lab.lose_power(name)

    def power_on(self, name: str) -> None:
        """Start a machine, and wait until Docker answers. h9s follows by itself."""
        self.lab.start_host(name)


@contextmanager
def volume_cluster(
    guests: int = 2,
    *,
    guests_are_servers: bool = False,
    public: bool = False,
    qemu: bool = False,
    smb: bool = False,
    spare: bool = False,
    source: Path | None = None,
    first_number: int = 1,
) -> Iterator[VolumeCluster]:
    """Yield a new cluster whose nodes are ready and have the images `postgres` and `busybox`; remove it at
    the end. If the guests are its servers, `CLIENT` is a worker that takes no pods, and new volumes are
    replicated by default. `public`: these servers also have Ingresses, and the laboratory's free address as
    their virtual one. `qemu`: the guests have Debian's kernel. `smb`: they can mount SMB shares. `source`:
    a folder with another version of h9s. Raises H9sError."""
    with volume_machines(
        guests, qemu=qemu, smb=smb, spare=spare, source=source, first_number=first_number
    ) as cluster:
        if guests_are_servers:
            _install_servers(
                cluster, f"--ingress --vip {cluster.lab.topology.free_address}" if public else ""
            )
        else:
            _install_workers(cluster)
        cluster.lab.layout.admin_config.write_text(cluster.lab.run(CLIENT, "cat", _ADMIN_CONFIG))
        yield cluster


@contextmanager
def volume_machines(
    guests: int,
    *,
    qemu: bool = False,
    smb: bool = False,
    spare: bool = False,
    source: Path | None = None,
    first_number: int = 1,
) -> Iterator[VolumeCluster]:
    """Yield the machines of `volume_cluster` with their programs and images, before there is a cluster. The
    guests are still off."""
    remove_abandoned_laboratories()
    options = LabOptions(
        near=1,
        bare=True,
        guests=guests + spare,
        qemu=qemu,
        smb=smb,
        image_cache=_provide_images(),
        first_number=first_number,
    )
    lab = start_bare_laboratory(options, progress=NoProgress())
    try:
        cluster = VolumeCluster(lab, list(lab.topology.hosts)[-1] if spare else "")
        if source is None:
            install_everywhere(lab)
        else:
            with lock_laboratories():
                wheel = provide_wheels(lab.layout, source=source, folder="released")
            install(lab, lab.topology.hosts, wheel)
        for name in filter(None, (*cluster.guests, cluster.spare)):
            create_engine_data(_provide_images(), lab.layout.engine_dir(name))
        yield cluster
    finally:
        remove_laboratory(lab.layout, wait=False)


async def make_leader(client: Client, name: str) -> None:
    """Wait until all servers vote and have caught up, and let this one lead Raft. Raises H9sError."""

    async def missing() -> str:
        status = await client.cluster_status()
        if behind := [each.id for each in status.replicas if not each.voter or each.lag_entries]:
            return f"{', '.join(behind)} to catch up"
        if status.leader_id == name:
            return ""
        await client.members.transfer_leadership(name)
        return f"{name} to follow {status.leader_id}"

    await wait_until(missing, what=f"{name} as the leader", timeout=TIMEOUT)


def _install_workers(cluster: VolumeCluster) -> None:
    with ThreadPoolExecutor() as pool:
        booted = pool.submit(cluster.lab.start_hosts, cluster.guests)
        _, as_worker = _found(cluster, SERVER)
        booted.result()
    _join(cluster, dict.fromkeys(cluster.guests, as_worker))


def _install_servers(cluster: VolumeCluster, options: str) -> None:
    first, *others = cluster.guests
    cluster.lab.start_hosts(cluster.guests)
    as_server, as_worker = _found(cluster, first, f"--default-storage replicated {options}")
    servers = dict.fromkeys(others, f"{as_server} {options}")
    _join(cluster, servers | {CLIENT: f"{as_worker} --node-taint client:NoSchedule"})

    def complete_config() -> str:
        text = cluster.shell(first, f"cat {_ADMIN_CONFIG}")
        return text if all(cluster.lab.address(name) in text for name in others) else ""

    if not becomes_true(lambda: bool(complete_config()), timeout=TIMEOUT, interval=0.3):
        raise MachineError(f"{_ADMIN_CONFIG} on {first} does not name all servers")
    cluster.shell(CLIENT, f"cat >{_ADMIN_CONFIG}", text=complete_config())


def _found(cluster: VolumeCluster, name: str, options: str = "") -> tuple[str, str]:
    """Make a machine the first server; return the commands with which servers and workers join."""
    return join_commands(_run_and_sync(cluster, name, f"h9s server --install {options}"))


def _join(cluster: VolumeCluster, commands: Mapping[str, str]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: _run_and_sync(cluster, name, commands[name]), commands))


def _run_and_sync(cluster: VolumeCluster, name: str, command: str) -> str:
    """The power may be cut right after an installation. Only guests lose what is not on their disks."""
    return cluster.shell(name, f"{command}; sync" if name in cluster.guests else command)


def _provide_images() -> Path:
    """Return the data of an engine that has the images: a guest would be slow to load them."""

    def build(folder: Path) -> None:
        ensure_images({own_name(name): recipe for name, recipe in _IMAGES.items()})
        with new_image_cache(folder / "volumes") as address:
            copy_images(address, _IMAGES)

    digests = tuple(f"{name} {recipe.digest()}" for name, recipe in _IMAGES.items())
    return cached("images", digests, build) / "volumes"


if __name__ == "__main__":
    try:
        print(guest_kind(qemu="--qemu" in sys.argv).provide_system(), _provide_images(), sep="\n")
    except H9sError as error:
        sys.exit(f"error: {error.message}")
