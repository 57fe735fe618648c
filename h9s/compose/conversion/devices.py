"""Lets the pod of a service with `devices` run only on a machine that has them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from h9s.api.nodes import device_files
from h9s.api.stacks.stack_labels import DEVICES, for_container
from h9s.api.volumes.host_folders import is_inside, plain
from h9s.api.workloads import container_extras
from h9s.compose.conversion.context import Service


def require_own_devices(service: Service) -> None:
    """Require the devices of all containers in the service's pod, and warn of those that no node lists."""
    needed = set()
    for source in _sources(service):
        path = plain(source) if source.startswith("/") else source
        if device_files.is_listed(path):
            needed.add(path)
        elif not is_inside(path, "/dev") and "constraints" not in service.deploy.section("placement"):
            text = "h9s does not know which machines have it: choose the machine in deploy.placement"
            service.keys.note("devices", text, about=source)
    if service.is_like_docker:
        require_devices(service, needed)


def _sources(service: Service) -> Iterator[str]:
    """Yield the devices' paths on the machine, or their CDI names."""
    for key, text in service.annotations.items():
        # In a pod of several services, each container has its own form of the annotation.
        if key == DEVICES or key.endswith(for_container(DEVICES, "")):
            yield from (container_extras.device(line).source for line in text.splitlines())


def require_devices(service: Service, paths: Iterable[str]) -> None:
    """Add these devices to those that the machine of the service's pod must have."""
    if needed := {*paths, *device_files.needed_by(service.annotations)}:
        service.annotations[device_files.NEEDED] = "\n".join(sorted(needed))
