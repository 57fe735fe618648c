"""Refuses volumes that h9s cannot mount, so that no empty volume takes the place of a share or a disk.

Earlier versions of h9s did create empty volumes in that case. Services may have written to them since, so
they stay mounted, with a warning.
"""

from __future__ import annotations

from h9s.api.stacks.stack_names import object_name
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.host_folder_claims import Deployed
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.volume_shares import SHARE_TYPES
from h9s.compose.conversion.volumes import flags_of, is_bind, per_machine_path

_MOUNT_TYPES = ("volume", "bind", "tmpfs")
#: The options of Docker's local driver.
_OPTIONS = ("type", "device", "o", "size")
_FILE_SYSTEMS = ("nfs", "nfs4", "tmpfs", *SHARE_TYPES)
#: The mount options that every bind has here, so they need no warning.
_BIND_FLAGS = ("bind", "rbind", "rw", "defaults")
_ADVICE = (
    "Mount it on the machines yourself and use that path, use NFS or SMB, or remove `driver` and "
    "`driver_opts` to get a new, empty volume"
)


def require_known_volumes(service: Service, deployed: Deployed) -> None:
    """Raise InvalidError for a new volume of the service whose type, driver or options are unknown."""
    for entry in service.keys.entries("volumes"):
        if (kind := entry.peek("type")) not in _MOUNT_TYPES:
            raise entry.error("", f"h9s cannot mount the type {kind!r}, only {', '.join(_MOUNT_TYPES)}")
        if kind == "volume" and (source := entry.peek("source")):
            keys = service.stack.entry("volumes", source)
            if not keys.boolean("external"):
                _check(service, object_name(keys.peek("name") or source), keys, deployed)


def _check(service: Service, name: str, keys: Keys, deployed: Deployed) -> None:
    """Refuse a named volume that h9s cannot mount, unless an earlier deploy has created one in its place."""
    options = keys.peek("driver_opts") or {}
    key, unknown = _unknown(keys)
    if not unknown and options.get("type") in SHARE_TYPES:
        _check_share(service.stack, name, keys, deployed)
        return
    if not unknown:
        # Only the names are shown, because the values may be passwords.
        flags = [each.partition("=")[0] for each in flags_of(options) if each not in _BIND_FLAGS]
        if flags and is_bind(options):
            keys.note(
                "driver_opts", "ignored: a bind mount uses the options of its disk", about=",".join(flags)
            )
        return
    # An earlier deploy would have created a claim of this name, or have mounted one of these host paths.
    paths = {per_machine_path(service.stack, name), *([options.get("device")] if is_bind(options) else [])}
    if name not in deployed.claims and paths.isdisjoint(deployed.host_paths):
        raise keys.error(key, f"h9s does not know {unknown}, so it cannot mount this volume. {_ADVICE}")
    keys.take("driver_opts")
    keys.take("driver")
    text = (
        f"h9s does not know {unknown}, and does not mount it: services keep using the volume that h9s has "
        "created"
    )
    keys.lose(key, f"{text}; mount it on the machines, and use that path", about=name)


def _check_share(stack: Stack, name: str, keys: Keys, deployed: Deployed) -> None:
    """Decide whether an SMB share is mounted, or the volume that an earlier deploy created in its place."""
    is_claimed = name in deployed.claims and name not in deployed.unused_claims
    # `unmounts` says that the user has given --unmount-volumes.
    if (is_claimed or per_machine_path(stack, name) in deployed.host_paths) and not deployed.unmounts:
        stack.stand_ins.add(name)
        text = (
            "the share is not mounted: services keep using the volume that an earlier deploy created in its "
            "place. `howbectl stack deploy --unmount-volumes` mounts the share, and deletes no data"
        )
        keys.lose("driver_opts", text, about=name)
    elif name in deployed.claims:
        stack.replaced_claims.add(name)
        text = "the share replaces this claim: save the files that you need, and delete the claim"
        keys.note("driver_opts", text, about=name)


def _unknown(keys: Keys) -> tuple[str, str]:
    """Return the first key that h9s cannot convert and what it asks for, or two empty strings."""
    if (driver := keys.peek("driver") or "local") != "local":
        return "driver", f"the driver {driver!r}"
    # Empty options are ignored: Compose files set them from variables, which are left empty to get an
    # ordinary volume.
    options = {key: value for key, value in (keys.peek("driver_opts") or {}).items() if value != ""}
    if others := [key for key in options if key not in _OPTIONS]:
        return "driver_opts", f"the option {others[0]!r}"
    if options.get("type") in _FILE_SYSTEMS or is_bind(options) or options.keys() <= {"size"}:
        return "", ""
    if options.get("type", "none") == "none":
        return "driver_opts", "options with neither a file system's `type` nor `o: bind`"
    return "driver_opts", f"the type {options['type']!r}"
