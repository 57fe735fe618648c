"""The Docker Engine of each host, and its images.

Images are copied once from this machine's engine to a cache. The engine of a host starts with a copy of the
cache, in which layers are hard links, because engines never change a layer.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import docker

from cluster.images.published import own_name
from cluster.lab.layout import LabLayout
from cluster.lab.machines import Machine, remove_control_groups, run_here
from cluster.slowness import scaled
from h9s.concurrency.waiting import becomes_true
from h9s.machine_parts.images.engine import EngineError, ensure_images, open_engine
from h9s.machine_parts.images.recipes import Recipe
from h9s.programs.processes import ProcessRecord, tail

_TIMEOUT_SECONDS = scaled(60)
_COPY_SECONDS = round(scaled(300))
#: The parts of an engine's data that belong to images.
_LAYERS_DIR, _IMAGES_DIR = "overlay2", "image"
_SOCKET = "/run/docker.sock"


def engine_command(data: Path, cgroup: str) -> list[str]:
    """Return the command of a host's engine. Only its data directory needs an option, since each host has
    its own /run."""
    program = shutil.which("dockerd") or shutil.which("dockerd", path="/usr/sbin:/usr/local/bin")
    if program is None:
        raise EngineError("dockerd is missing: a laboratory needs the Docker Engine's programs (docker.io)")
    return [
        program,
        f"--data-root={data}",
        "--storage-driver=overlay2",
        "--exec-opt=native.cgroupdriver=cgroupfs",
        f"--cgroup-parent=/{cgroup}",
        "--log-level=warn",
        # The addresses of all laboratories, for `cluster.registry`.
        "--insecure-registry=198.18.0.0/15",
    ]


def engine_address(machine: Machine) -> str:
    """Return the address of a host's engine as seen from this machine."""
    return f"unix://{machine.path(_SOCKET)}"


def await_engine(machine: Machine, process: ProcessRecord, log: Path) -> None:
    """Wait until the engine answers. Raises EngineError with the end of its log."""
    path = machine.path(_SOCKET)
    becomes_true(lambda: _listens(path) or not process.is_alive(), timeout=_TIMEOUT_SECONDS, interval=0.05)
    if not _listens(path):
        raise EngineError(f"the engine of {machine.name} does not answer:\n{tail(log)}")
    client = docker.APIClient(engine_address(machine), version="1.40", timeout=int(_TIMEOUT_SECONDS))
    try:
        client.ping()
    except docker.errors.DockerException as error:
        raise EngineError(f"the engine of {machine.name} does not answer: {error}\n{tail(log)}") from error
    finally:
        client.close()


def _listens(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.settimeout(scaled(1))
        try:
            probe.connect(str(path))
        except OSError:
            return False
    return True


def create_engine_data(template: Path, data: Path) -> None:
    """Create the data directory of an engine from the image cache, unless it exists."""
    if data.exists():
        return
    scratch = data.with_name(data.name + ".new")
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(parents=True, mode=0o710)
    run_here(["cp", "-a", "--link", str(template / _LAYERS_DIR), str(scratch)])
    run_here(["cp", "-a", str(template / _IMAGES_DIR), str(scratch)])
    scratch.rename(data)


def create_image_cache(layout: LabLayout, images: Mapping[str, Recipe]) -> Path:
    """Return a cache with these images, and create it if needed. The caller must hold the lock.

    Raises EngineError, BusyboxError, PackageError, MachineError.
    """
    described = json.dumps({name: recipe.digest() for name, recipe in images.items()}, sort_keys=True)
    digest = hashlib.sha256(described.encode()).hexdigest()[:16]
    template = layout.images_dir / digest
    if template.exists():
        return template
    ensure_images({own_name(name): recipe for name, recipe in images.items()})
    if layout.images_dir.exists():
        # Hosts keep their hard links to an older cache.
        shutil.rmtree(layout.images_dir)
    with new_image_cache(template) as address:
        copy_images(address, images)
    return template


@contextmanager
def new_image_cache(template: Path) -> Iterator[str]:
    """Yield the address of an empty engine without a network. Its images become the cache `template`.

    Raises EngineError, MachineError.
    """
    scratch = template.with_name("new")
    scratch.mkdir(parents=True)
    cgroup = f"h9s-lab-builder-{template.name}"
    builder = Machine(
        name="builder",
        state_dir=scratch,
        record_file=scratch / "builder.pid",
        log=scratch / "builder.log",
        etc=scratch,
    )
    for file in ("hosts", "resolv.conf"):
        (scratch / file).touch()
    try:
        builder.start()
        data, log = scratch / "data", scratch / "dockerd.log"
        command = [*engine_command(data, cgroup), "--bridge=none", "--iptables=false"]
        process = builder.start_process(command, log=log, environment={})
        await_engine(builder, process, log)
        yield engine_address(builder)
        process.stop(grace=scaled(20))
    finally:
        builder.stop()
        remove_control_groups(cgroup)
    done = scratch / template.name
    done.mkdir()
    for name in (_LAYERS_DIR, _IMAGES_DIR):
        (data / name).rename(done / name)
    done.rename(template)
    shutil.rmtree(scratch)


def copy_images(address: str, images: Mapping[str, Recipe]) -> None:
    """Copy images from this machine's engine to another one. Only there they have their public names."""
    target: Any = docker.DockerClient(base_url=address, timeout=_COPY_SECONDS)
    try:
        with open_engine(timeout=_COPY_SECONDS) as source:
            names: dict[str, list[str]] = {}
            for name in images:
                names.setdefault(str(source.images.get(own_name(name)).id), []).append(name)
            for known_as in names.values():
                target.api.load_image(source.api.get_image(own_name(known_as[0])))
                for name in known_as:
                    target.images.get(own_name(known_as[0])).tag(*name.rsplit(":", 1))
    finally:
        target.close()
