"""The sizes that a Compose file states for its volumes. Docker Compose ignores keys that begin with x-."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Mapping

from h9s.api.volumes.replication import LARGEST_BYTES
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.keys import Keys, quantity_of
from h9s.syntax.quantity import byte_count, format_bytes

_KEY = "x-h9s-size"
_SMALLEST_BYTES = 1 << 20


def stated_sizes(services: Iterable[Service]) -> dict[str, str]:
    """Return for each claim the largest size that its named volume or any of its mounts states.

    Raises InvalidError.
    """
    largest: dict[str, str] = {}
    for claim, keys in places_of_claims(services):
        if claim:
            for size in _sizes(keys):
                largest[claim] = max(size, largest.get(claim, size), key=byte_count)
        elif _KEY in keys:
            keys.note(_KEY, "ignored: only a claim that the stack creates on a node has a size")
    return largest


def places_of_claims(services: Iterable[Service]) -> Iterator[tuple[str, Keys]]:
    """Yield the keys of each mount and of its named volume, each with the claim that the stack creates for it
    on a node, or with "" if there is none."""
    for service in services:
        claims = _claims_by_path(service)
        for entry in service.keys.entries("volumes"):
            claim = claims.get(posixpath.join("/", entry.peek("target")), "")
            source = entry.peek("source")
            yield claim, entry
            if entry.peek("type") == "volume" and source:
                yield claim, service.stack.entry("volumes", source)


def set_requests(stack: Stack, sizes: Mapping[str, str]) -> None:
    """Let these claims of the stack ask for these sizes."""
    for claim, size in sizes.items():
        manifest, _ = stack.manifests["PersistentVolumeClaim", claim]
        manifest["spec"]["resources"] = {"requests": {"storage": size}}


def _claims_by_path(service: Service) -> dict[str, str]:
    """Return the claims of the service's named volumes that are stored on one machine, by their mount paths
    in its container."""
    by_volume = {}
    for volume in service.pod.get("volumes", ()):
        claim = volume.get("persistentVolumeClaim", {}).get("claimName")
        if claim in service.local_volumes:
            by_volume[volume["name"]] = claim
    found: dict[str, str] = {}
    for mount in service.container.get("volumeMounts", ()):
        if mount["name"] in by_volume:
            found.setdefault(mount["mountPath"], by_volume[mount["name"]])
    return found


def _sizes(keys: Keys) -> Iterator[str]:
    """Yield the sizes that a volume or mount states, in `x-h9s-size` or in the driver option `size`."""
    options = {key: value for key, value in (keys.peek("driver_opts") or {}).items() if value != ""}
    stated = {_KEY: keys.take(_KEY, "")}
    if options.keys() == {"size"} and keys.peek("driver") in (None, "", "local"):
        keys.note("driver_opts", "size is the initial size of the volume, not a limit")
        stated["driver_opts"] = options["size"]
    for key, value in stated.items():
        try:
            # An empty value, as from a variable that is not set, states no size.
            size = quantity_of(str(value or 0))
        except ValueError as error:
            raise keys.error(key, str(error)) from error
        if size and byte_count(size) > LARGEST_BYTES:
            raise keys.error(key, f"a volume can be at most {format_bytes(LARGEST_BYTES)}")
        if size and byte_count(size) < _SMALLEST_BYTES:
            raise keys.error(key, f"{value} is less than a mebibyte: give the size a unit, such as 20g")
        if size:
            yield size
