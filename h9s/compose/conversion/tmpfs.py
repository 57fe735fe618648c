"""A service's folders in memory: `tmpfs`, volumes of that type, and `shm_size`."""

from __future__ import annotations

from h9s.compose.conversion.context import Service
from h9s.compose.conversion.keys import Keys, quantity_of


def convert_entry(service: Service, entry: Keys, target: str) -> None:
    """An entry of `volumes` with the type tmpfs."""
    entry.section("tmpfs").accept("mode", 0o1777, 1777, "1777")
    _mount(service, target, entry.section("tmpfs").size("size"), read_only=entry.boolean("read_only"))


def convert_keys(service: Service) -> None:
    """The keys `tmpfs` and `shm_size`."""
    for text in service.keys.take("tmpfs", ()):
        target, _, options = text.partition(":")
        size = ""
        for option in filter(None, options.split(",")):
            if option.startswith("size="):
                try:
                    size = quantity_of(option.removeprefix("size="))
                except ValueError as error:
                    raise service.keys.error("tmpfs", str(error)) from error
            elif option not in ("rw", "exec", "mode=1777"):
                service.keys.note("tmpfs", f"the option {option} of {target} is ignored")
        _mount(service, target, size)
    if size := service.keys.size("shm_size"):
        _mount(service, "/dev/shm", size)


def _mount(service: Service, target: str, size: str, *, read_only: bool = False) -> None:
    volumes = service.pod.setdefault("volumes", [])
    name = f"volume-{len(volumes)}"
    volumes.append({"name": name, "emptyDir": {"medium": "Memory", **({"sizeLimit": size} if size else {})}})
    mount = {"name": name, "mountPath": target, "readOnly": read_only}
    service.container.setdefault("volumeMounts", []).append(mount)
