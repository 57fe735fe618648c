"""Creates, starts and removes laboratories.

Creating the directory of a number reserves the number. After a crash, this directory and a variable in the
environment of all processes show what must be removed.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import threading
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from functools import partial
from multiprocessing.pool import ThreadPool
from pathlib import Path

from cluster.images.published import PUBLISHED_IMAGES
from cluster.lab.bare.system import SUITE
from cluster.lab.configuration import write_lab_configuration
from cluster.lab.engines import create_engine_data, create_image_cache
from cluster.lab.laboratory import Laboratory
from cluster.lab.layout import PORTS, LabLayout, api_addresses
from cluster.lab.machines import kill_marked_processes
from cluster.lab.settings import GUEST_MEMORY_MIB, LabSettings, load_lab_settings, save_lab_settings
from cluster.lab.topology import MAX_LABORATORIES, Topology
from cluster.slowness import scaled
from h9s.client.client import Client
from h9s.client.retry import DEFAULT_POLICY, RetryPolicy
from h9s.clock import SystemClock, system_random
from h9s.concurrency.waiting import wait_until
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.machine_parts.images.recipes import HELLO_IMAGE, Recipe
from h9s.machine_parts.probes import await_replicas, missing_gateways, missing_nodes
from h9s.programs.processes import ProcessRecord, record_of
from h9s.programs.progress import Progress

_TIMEOUT = scaled(90)
_NAMES = (
    HELLO_IMAGE,
    "busybox:latest",
    "busybox:1.28",
    "nginx:latest",
    "nginx:1.14.2",
    "nginx:1.16.1",
    "redis:latest",
    "redis:6.0.5",
    "python:latest",
    "prom/prometheus:v2.55.1",
    "registry.k8s.io/pause:3.8",
    "corelab/gb-frontend:v5",
    "us-docker.pkg.dev/google-samples/containers/gke/gb-redis-follower:v2",
)
#: Images that every engine has. Images with many files are left out, because copying them to each host is
#: slow.
IMAGES: Mapping[str, Recipe] = {name: PUBLISHED_IMAGES[name] for name in _NAMES}
#: The number of a person's laboratory. Tests and benchmarks use higher ones.
DEFAULT_NUMBER = 0


@dataclass(frozen=True)
class LabOptions:
    """The hosts and images of a new laboratory. `bare`: nothing is installed on the hosts. `image_cache`: one
    from `new_image_cache`, instead of `images`. `qemu`: the guests have Debian's kernel."""

    near: int = 3
    far: int = 0
    images: Mapping[str, Recipe] = field(default_factory=lambda: IMAGES)
    bare: bool = False
    image_cache: Path | None = None
    nat: bool = False
    guests: int = 0
    guest_memory_mib: int = GUEST_MEMORY_MIB
    qemu: bool = False
    suite: str = SUITE
    #: The hosts that have another Debian than `suite`.
    suites: Mapping[str, str] = field(default_factory=dict)
    #: The guests can mount SMB shares.
    smb: bool = False
    #: The search for a free number starts here. The number decides the hosts' subnet.
    first_number: int = 1

    def topology(self, number: int | None) -> Topology:
        """Return the hosts. Raises UsageError if there can be no such laboratory."""
        number = DEFAULT_NUMBER if number is None else number
        return Topology(number, self.near, self.far, bare=self.bare, nat=self.nat, guests=self.guests)


def open_lab_client(lab: Laboratory, *, name: str = "lab") -> Client:
    """Open a client with the administrator's certificate, on this machine."""
    return open_patient_client(lab.layout.admin_config, name=name)


def open_patient_client(config: Path, *, name: str) -> Client:
    """Open a client that tries a call for longer on a slow machine. Its other timers are the usual."""
    retry = RetryPolicy(deadline=scaled(DEFAULT_POLICY.deadline))
    return Client(ClientConfig.load(config), clock=SystemClock(), rng=system_random(), name=name, retry=retry)


async def start_laboratory(
    options: LabOptions, *, progress: Progress, number: int | None = None
) -> Laboratory:
    """Create a laboratory, or start what does not run of it, and wait until everything answers.

    Without a number, it gets a free one and belongs to this process: after the process ends, others may
    remove the laboratory. Raises H9sError.
    """
    # Refuse impossible options at once: making the images may take minutes.
    options.topology(number)
    require_root()
    with lock_laboratories():
        with progress.step("images") as step:
            template = options.image_cache or create_image_cache(LabLayout(0), options.images)
            step.result = f"in {template}"
        lab = Laboratory(*claim_laboratory(options, number))
        with progress.step("configuration") as step:
            write_lab_configuration(lab.layout, lab.settings)
            for name in lab.topology.hosts:
                create_engine_data(template, lab.layout.engine_dir(name))
            step.result = f"certificates, settings and disks in {lab.layout.state_dir}"
    try:
        await _start(lab, progress)
    except BaseException:
        if lab.settings.owner is not None:
            remove_laboratory(lab.layout)
        raise
    return lab


async def _start(lab: Laboratory, progress: Progress) -> None:
    names = list(lab.topology.hosts)
    with progress.step("hosts") as step:
        lab.start_network()
        for name in names:
            lab.start_machine(name)
        lab.start_hosts(names)
        step.result = f"{' '.join(names)} running"
    async with open_lab_client(lab) as client:
        wait = partial(wait_until, timeout=_TIMEOUT, watch=lab.check_alive)
        await await_replicas(client, api_addresses(lab.topology), progress, wait)
        with progress.step("nodes") as step:
            await wait(
                partial(missing_nodes, client, names),
                what="nodes that are ready",
                on_missing=step.waiting_for,
            )
            step.result = f"{' '.join(names)} ready"
        with progress.step("gateways") as step:
            gateways = [(host.address, PORTS.gateway) for host in lab.topology.control_plane]
            await wait(
                partial(missing_gateways, client, gateways),
                what="three gateways",
                on_missing=step.waiting_for,
            )
            step.result = "three answer"


def remove_laboratory(layout: LabLayout, *, wait: bool = True) -> bool:
    """Stop and remove a laboratory, whatever its state; return whether there was one. Without `wait`, its
    files go while this process goes on, and before it ends."""
    require_root()
    if not layout.state_dir.exists():
        return False
    settings = load_lab_settings(layout)
    if settings is not None:
        Laboratory(layout, settings).stop_everything()
    # Also kill processes that were started but not recorded yet.
    kill_marked_processes(layout.state_dir)
    if wait:
        _remove_tree(layout.state_dir)
    else:
        threading.Thread(target=_remove_tree, args=(layout.state_dir,)).start()
    return True


def _remove_tree(root: Path) -> None:
    """Remove a directory. The kernel takes milliseconds to remove each, but removes several at a time."""
    levels: dict[int, list[str]] = {}
    for folder, _, _ in os.walk(root):
        levels.setdefault(folder.count("/"), []).append(folder)
    # An executor would take no more work once the main thread has ended.
    with ThreadPool(16) as pool:
        for level in sorted(levels, reverse=True):
            pool.map(_remove_folder, levels[level])


def _remove_folder(folder: str) -> None:
    for name in os.listdir(folder):
        os.unlink(f"{folder}/{name}")
    os.rmdir(folder)


def remove_abandoned_laboratories() -> list[int]:
    """Remove the laboratories whose owners have ended; return their numbers."""
    require_root()
    removed = []
    with lock_laboratories():
        for number in range(MAX_LABORATORIES):
            settings = load_lab_settings(LabLayout(number))
            if settings is not None and not settings.is_owner_alive:
                remove_laboratory(LabLayout(number))
                removed.append(number)
    return removed


@asynccontextmanager
async def temporary_laboratory(options: LabOptions, *, progress: Progress) -> AsyncIterator[Laboratory]:
    """Yield a new laboratory for tests and benchmarks; remove it at the end. First removes abandoned ones."""
    remove_abandoned_laboratories()
    lab = await start_laboratory(options, progress=progress)
    try:
        yield lab
    finally:
        remove_laboratory(lab.layout)


def require_root() -> None:
    """Raise UsageError unless this process is root."""
    if os.geteuid() != 0:
        raise UsageError("a laboratory needs root, to create namespaces, links and engines")


def claim_laboratory(options: LabOptions, number: int | None) -> tuple[LabLayout, LabSettings]:
    """Return the laboratory with this number, or a new one. The caller must hold the lock.

    Without a number, it gets a free one and belongs to this process. Raises UsageError if it has other hosts.
    """
    if number is not None and (settings := load_lab_settings(LabLayout(number))) is not None:
        if (settings.topology(number), settings.qemu) != (options.topology(number), options.qemu):
            kind = "bare hosts" if settings.bare else "hosts"
            raise UsageError(
                f"the laboratory has {settings.near} {kind} and {settings.far} behind the router"
                f"{' with NAT' * settings.nat}{f', and {settings.guests} guests' * bool(settings.guests)}"
                f"{' in QEMU' * settings.qemu}; scripts/lab down removes it before it changes"
            )
        return LabLayout(number), settings
    owner: ProcessRecord | None = None
    if number is None:
        owner = record_of(os.getpid())
        numbers = range(options.first_number, MAX_LABORATORIES)
        number = next(n for n in numbers if not LabLayout(n).state_dir.exists())
    layout = LabLayout(number)
    cluster_id = f"{system_random().getrandbits(64):016x}"
    settings = LabSettings(
        cluster_id,
        options.near,
        options.far,
        owner,
        options.bare,
        options.nat,
        options.guests,
        options.guest_memory_mib,
        options.qemu,
        options.suite,
        options.smb,
        dict(options.suites),
    )
    # Write the settings first: a laboratory's directory must never be without them.
    scratch = layout.root / f"new-{number}"
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(mode=0o700)
    save_lab_settings(settings, scratch / layout.settings_file.name)
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(layout.state_dir)
    scratch.rename(layout.state_dir)
    return layout, settings


@contextmanager
def lock_laboratories() -> Iterator[None]:
    """Let only one process create images, and create or remove laboratories."""
    layout = LabLayout(0)
    layout.root.mkdir(parents=True, exist_ok=True)
    with layout.lock_file.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
