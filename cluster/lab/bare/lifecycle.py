"""Creates and starts laboratories of bare hosts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from cluster.images.published import own_name
from cluster.lab.bare.laboratory import BareLaboratory, guest_kind
from cluster.lab.bare.root import create_base, create_disk, pack_disk
from cluster.lab.bare.system import FRESH, SUITE, provide_system
from cluster.lab.bare.wheels import provide_wheels
from cluster.lab.configuration import write_hosts_files
from cluster.lab.engines import create_engine_data, create_image_cache
from cluster.lab.layout import LabLayout
from cluster.lab.lifecycle import (
    LabOptions,
    claim_laboratory,
    lock_laboratories,
    remove_abandoned_laboratories,
    remove_laboratory,
    require_root,
)
from cluster.lab.machines import pipe_through
from h9s.machine_parts.images.engine import open_engine
from h9s.programs.progress import NoProgress, Progress

#: The only image of guests, and of hosts with a small disk.
SMALL_IMAGE = "busybox:latest"


def start_bare_laboratory(
    options: LabOptions,
    *,
    progress: Progress,
    number: int | None = None,
    disks: Mapping[str, int] | None = None,
) -> BareLaboratory:
    """Create a laboratory of bare hosts, or start what does not run of it, and wait until Docker answers.
    Guests wait for `start_guests`. `disks`: the hosts that get a disk of their own, and its size in MiB.

    Without a number, it gets a free one and belongs to this process: after the process ends, others may
    remove the laboratory. Raises H9sError.
    """
    # Refuse impossible options at once: making the system and the images may take minutes.
    options.topology(number)
    require_root()
    with progress.step("system") as step:
        system = provide_system(options.suite)
        kind = guest_kind(qemu=options.qemu, smb=options.smb)
        for suite in options.suites.values():
            provide_system(suite)
        step.result = f"in {kind.provide_system() if options.guests else system}"
    with lock_laboratories():
        with progress.step("images") as step:
            template = options.image_cache or create_image_cache(LabLayout(0), options.images)
            step.result = f"in {template}"
        lab = BareLaboratory(*claim_laboratory(options, number))
        for folder in (lab.layout.run_dir, lab.layout.log_dir):
            folder.mkdir(exist_ok=True)
        with progress.step("wheels") as step:
            for suite in set(options.suites.values()):
                provide_wheels(lab.layout, suite=suite)
            step.result = f"{provide_wheels(lab.layout, suite=options.suite)} on the hosts, and what it needs"
        with progress.step("disks") as step:
            _create_disks(lab, template, disks or {})
            step.result = f"in {lab.layout.state_dir}"
    try:
        with progress.step("hosts") as step:
            names = [name for name, host in lab.topology.hosts.items() if not host.guest]
            lab.start_network()
            _start(lab, names)
            step.result = f"{' '.join(names)} running"
    except BaseException:
        if lab.settings.owner is not None:
            remove_laboratory(lab.layout)
        raise
    return lab


def start_guests(lab: BareLaboratory) -> None:
    """Start the guests side by side, and wait until Docker answers. Install h9s before: in a guest that runs,
    that takes much longer. Raises H9sError."""
    _start(lab, [name for name, host in lab.topology.hosts.items() if host.guest])


@contextmanager
def temporary_bare_laboratory(
    hosts: int = 4,
    *,
    far: int = 0,
    nat: bool = False,
    guests: int = 0,
    qemu: bool = False,
    smb: bool = False,
    disks: Mapping[str, int] | None = None,
    suite: str = SUITE,
) -> Iterator[BareLaboratory]:
    """Yield new bare hosts for tests; remove them at the end. First removes abandoned laboratories."""
    remove_abandoned_laboratories()
    options = LabOptions(
        near=hosts, far=far, bare=True, nat=nat, guests=guests, qemu=qemu, smb=smb, suite=suite
    )
    lab = start_bare_laboratory(options, progress=NoProgress(), disks=disks)
    try:
        yield lab
    finally:
        remove_laboratory(lab.layout, wait=False)


def _create_disks(lab: BareLaboratory, images: Path, sizes: Mapping[str, int]) -> None:
    layout = lab.layout
    if not layout.base_dir.exists():
        write_hosts_files(layout, lab.topology)
        create_base(layout.base_dir, lab.topology)
    for name, host in lab.topology.hosts.items():
        if not layout.host_dir(name).exists():
            create_disk(layout.host_dir(name), host, lab.topology, base=layout.base_dir)
            if name in sizes and not host.guest:
                pack_disk(layout.host_dir(name), sizes[name])
        if not host.guest and not lab.has_own_disk(name):
            create_engine_data(images, layout.engine_dir(name))


def _start(lab: BareLaboratory, names: Iterable[str]) -> None:
    stopped = [name for name in names if not lab.is_running(name)]
    lab.start_hosts(stopped)
    for name in stopped:
        if not lab.has_own_disk(name):
            lab.finish_first_start(name)
        elif not lab.settings.suite_of(name).startswith(FRESH):
            _load_image(lab, name, SMALL_IMAGE)


def _load_image(lab: BareLaboratory, name: str, image: str) -> None:
    with open_engine() as engine:
        archive = b"".join(engine.api.get_image(own_name(image)))
    script = 'docker load && docker tag "$0" "$1" && docker rmi "$0"'
    pipe_through(lab.command(name, ["sh", "-c", script, own_name(image), image]), archive)
