"""Keeps the wheel of an upgrade in the cluster, from where the machines fetch it.

Each part of the wheel is a ConfigMap, which is named after the Maintenance. So an upload never changes the
wheel of an upgrade that is in progress.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.maintenance_pb2 import Maintenance, UpgradeWheel
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.machines.maintenance import is_active
from h9s.api.machines.upgrades import NAMESPACE, UPGRADE
from h9s.client.client import Client
from h9s.errors import InvalidError

#: The key of the bytes in the ConfigMap of a part.
CONTENT = "wheel"
#: A part of a wheel fits into one message between replicas. A larger log entry would delay other writes.
_PART_BYTES = 256 << 10
#: The label of a part. Its value is the name of the Maintenance.
_WHEEL_OF = "h9s.io/wheel-of"
#: The Maintenance is created after the upload, which may take this long.
_UPLOAD_SECONDS = 600


def split(content: bytes) -> list[bytes]:
    """Return the parts of a wheel."""
    return [content[start : start + _PART_BYTES] for start in range(0, len(content), _PART_BYTES)]


async def store_wheel(client: Client, maintenance: str, file: str, content: bytes) -> UpgradeWheel:
    """Upload a wheel for the Maintenance that will have this name, and return its description."""
    parts = split(content)
    for number, part in enumerate(parts):
        name = _part_name(maintenance, number)
        metadata = ObjectMeta(name=name, namespace=NAMESPACE, labels={_WHEEL_OF: maintenance})
        await client.create(ConfigMap(metadata=metadata, binary_data={CONTENT: part}))
    return UpgradeWheel(file=file, sha256=hashlib.sha256(content).hexdigest(), parts=len(parts))


async def fetch_wheel(client: Client, request: Maintenance) -> bytes:
    """Return the content of an upgrade's wheel. Raises NotFoundError and InvalidError."""
    wheel = request.spec.wheel
    names = [_part_name(request.metadata.name, number) for number in range(wheel.parts)]
    return await join_parts(client, names, file=wheel.file, sha256=wheel.sha256)


async def join_parts(client: Client, names: Iterable[str], *, file: str, sha256: str) -> bytes:
    """Return the content of these ConfigMaps. Raises InvalidError unless it has this digest."""
    content = bytearray()
    for name in names:
        content += (await client.get(ConfigMap, name, NAMESPACE)).binary_data[CONTENT]
    if hashlib.sha256(content).hexdigest() != sha256:
        raise InvalidError(f"the stored wheel {file} is damaged, or another one has replaced it")
    return bytes(content)


async def unused_parts(client: Client, requests: Sequence[Maintenance]) -> list[ConfigMap]:
    """Return the parts whose Maintenance has ended, or was never created. `requests` are all that exist."""
    by_name = {each.metadata.name: each for each in requests}
    unused = []
    for part in (await client.list(ConfigMap, NAMESPACE, label_selector=_WHEEL_OF)).items:
        request = by_name.get(part.metadata.labels[_WHEEL_OF])
        if request is None:
            is_needed = client.clock.wall() - part.metadata.creation_timestamp.seconds < _UPLOAD_SECONDS
        else:
            is_needed = is_active(request)
        if not is_needed:
            unused.append(part)
    return unused


def _part_name(maintenance: str, number: int) -> str:
    return f"{UPGRADE}.{maintenance}.{number}"
