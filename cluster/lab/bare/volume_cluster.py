"""A cluster for replicated volumes: one server at full speed, and guests, which have DRBD, as its workers.

`python -m cluster.lab.bare.volume_cluster` builds its systems and images ahead of time.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.images.published import BUSYBOX, own_name
from cluster.images.self_hosted import POSTGRES
from cluster.lab.bare.guests import provide_guest_system
from cluster.lab.bare.installation import install_everywhere
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import start_bare_laboratory
from cluster.lab.bare.system import cached
from cluster.lab.engines import copy_images, create_engine_data, new_image_cache
from cluster.lab.lifecycle import LabOptions, remove_abandoned_laboratories, remove_laboratory
from cluster.lab.settings import GUEST_MEMORY_MIB
from h9s.client.client import Client
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.errors import H9sError
from h9s.host.images.engine import ensure_images
from h9s.programs.progress import NoProgress, Progress

SERVER = "h1"
#: How long anything may take in a guest, in seconds.
TIMEOUT = 600.0
_IMAGES = {"busybox:latest": BUSYBOX, "postgres:latest": POSTGRES}


@dataclass(frozen=True)
class VolumeCluster:
    """The running cluster. Its methods block, and raise MachineError. `lab` cuts and mends links."""

    lab: BareLaboratory

    @property
    def guests(self) -> list[str]:
        """The names of the workers."""
        return [name for name, host in self.lab.topology.hosts.items() if host.guest]

    def open_client(self) -> Client:
        """Open a client with the administrator's certificate, on this machine."""
        config = ClientConfig.load(self.lab.layout.admin_config)
        return Client(config, clock=SystemClock(), rng=system_random(), name="lab")

    def howbectl(self, *words: str, text: str = "") -> str:
        """Run howbectl on the server, with `text` on its standard input; return its output."""
        return self.lab.run(SERVER, "howbectl", *words, text=text, timeout=TIMEOUT)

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
    guests: int = 2, *, memory_mib: int = GUEST_MEMORY_MIB, server_options: Sequence[str] = ()
) -> Iterator[VolumeCluster]:
    """Yield a new cluster whose nodes are ready and have the images `postgres` and `busybox`; remove it at
    the end. `memory_mib`: of each guest. `server_options`: for `h9s server`. Raises H9sError."""
    remove_abandoned_laboratories()
    lab = start_bare_laboratory(volume_lab_options(guests, memory_mib), progress=NoProgress())
    try:
        yield install_cluster(lab, server_options, progress=NoProgress())
    finally:
        remove_laboratory(lab.layout, wait=False)


def volume_lab_options(guests: int, memory_mib: int) -> LabOptions:
    """Describe a laboratory for `install_cluster`. Builds its images if needed. Raises H9sError."""
    images = _provide_images()
    return LabOptions(near=1, bare=True, guests=guests, guest_memory_mib=memory_mib, image_cache=images)


def install_cluster(
    lab: BareLaboratory, server_options: Sequence[str], *, progress: Progress
) -> VolumeCluster:
    """Make a cluster of a laboratory whose guests have never run. Raises H9sError."""
    cluster = VolumeCluster(lab)
    with progress.step("installation"):
        install_everywhere(lab)
        for name in cluster.guests:
            create_engine_data(_provide_images(), lab.layout.engine_dir(name))
    with ThreadPoolExecutor() as pool:
        with progress.step("server and guests"):
            booted = pool.submit(lab.start_hosts, cluster.guests)
            said = lab.run(SERVER, "h9s", "server", "--install", *server_options, timeout=TIMEOUT)
            lab.layout.admin_config.write_text(lab.run(SERVER, "cat", "/etc/h9s/howbectl.yaml"))
            booted.result()
        with progress.step("workers"):
            _, join = (line.strip() for line in said.splitlines() if line.startswith("  echo "))
            # The power may be cut right after this.
            list(pool.map(lambda name: cluster.shell(name, f"{join}; sync"), cluster.guests))
    return cluster


def _provide_images() -> Path:
    """Return the data of an engine that has the images: a guest would take minutes to load them."""

    def build(folder: Path) -> None:
        ensure_images({own_name(name): recipe for name, recipe in _IMAGES.items()})
        with new_image_cache(folder / "volumes") as address:
            copy_images(address, _IMAGES)

    digests = tuple(f"{name} {recipe.digest()}" for name, recipe in _IMAGES.items())
    return cached("images", digests, build) / "volumes"


if __name__ == "__main__":
    try:
        print(provide_guest_system(), _provide_images(), sep="\n")
    except H9sError as error:
        sys.exit(f"error: {error.message}")
