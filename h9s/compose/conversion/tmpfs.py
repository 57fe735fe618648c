"""Converts a service's folders in memory: `tmpfs`, volumes of that type, and `shm_size`.

Each folder is listed in an annotation. It is also mounted as an emptyDir, for runtimes that ignore the
annotation.
"""

from __future__ import annotations

import re

from h9s.api.stacks import stack_labels
from h9s.api.workloads import container_extras
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.extras import annotate, checked
from h9s.compose.conversion.keys import Keys, quantity_of
from h9s.syntax import quantity

_SHM = "/dev/shm"


def convert_entry(service: Service, entry: Keys, target: str) -> None:
    """Convert an entry of `volumes` with the type tmpfs."""
    keys = entry.section("tmpfs")
    options = [f"size={keys.take('size')}"] if keys.size("size") else []
    mode = keys.take("mode", 0)
    # People write the usual mode of /tmp as a decimal number, and mean the octal one.
    if mode == 1777:
        keys.note("mode", "it is read as octal, which Compose does not do: write 0o1777")
    if mode:
        options.append(f"mode={mode:o}" if isinstance(mode, int) and mode != 1777 else f"mode={mode}")
    if entry.boolean("read_only"):
        options.append("ro")
    _mount(service, entry, "", target, options)


def convert_keys(service: Service) -> None:
    """Convert the keys `tmpfs` and `shm_size`. Call this after the service's volumes are converted."""
    keys = service.keys
    for text in keys.take("tmpfs", ()):
        target, _, options = text.partition(":")
        # A tmpfs is private anyway.
        kept = [option for option in options.split(",") if option not in ("", "private", "rprivate")]
        _mount(service, keys, "tmpfs", target, kept)
    if not keys.size("shm_size"):
        return
    if any(mount["mountPath"] == _SHM for mount in service.container.get("volumeMounts", ())):
        keys.note("shm_size", f"ignored, as in Docker: something else is mounted at {_SHM}")
    else:
        _mount(service, keys, "shm_size", _SHM, [f"size={keys.take('shm_size')}"])


def _mount(service: Service, keys: Keys, key: str, target: str, options: list[str]) -> None:
    """Add one tmpfs with these mount options. Errors are reported at `key`, or at `keys` itself if that is
    "".
    """
    source = {"medium": "Memory"}
    for index, option in enumerate(options):
        if found := re.fullmatch(r"size=([^%]*)", option):
            size = checked(keys, key, quantity_of, found[1])
            options[index] = f"size={quantity.byte_count(size or '0')}"
            if size:
                source["sizeLimit"] = size
    tmpfs = checked(keys, key, container_extras.tmpfs, f"{target}:{','.join(options)}")
    annotate(service, stack_labels.TMPFS, f"{tmpfs.path}:{tmpfs.options}".removesuffix(":"), "\n")
    volumes = service.pod.setdefault("volumes", [])
    name = f"volume-{len(volumes)}"
    volumes.append({"name": name, "emptyDir": source})
    mount = {"name": name, "mountPath": tmpfs.path, "readOnly": "ro" in options}
    service.container.setdefault("volumeMounts", []).append(mount)
