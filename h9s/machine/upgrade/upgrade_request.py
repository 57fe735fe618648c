"""Requests to upgrade: what `h9s upgrade --all` tells one machine after the other.

A request is a ConfigMap, and so is each part of its wheel. Only administrators may write them
(`h9s.api.machines.upgrades`). The machine that a request names answers with an Event, whose name has the
request's id.
"""

from __future__ import annotations

import hashlib
from dataclasses import asdict, dataclass, fields

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.api.kinds import M
from h9s.api.machines.upgrades import NAMESPACE, UPGRADE
from h9s.client.client import Client
from h9s.clock import now_timestamp
from h9s.errors import AlreadyExistsError, InvalidError, NotFoundError

#: A part of a wheel fits into one message between replicas. A larger log entry would delay other writes.
_PART_BYTES = 256 << 10
_CONTENT = "wheel"
#: The reasons of the Event.
_BEGUN, _DONE, _FAILED = "Upgrading", "Upgraded", "UpgradeFailed"


@dataclass(frozen=True)
class UpgradeRequest:
    """A request that `machine` install the wheel `file`, which is stored in so many `parts`, and restart with
    it. Each request has its own `id`. `parts` is a number as text, because a ConfigMap holds only text."""

    id: str
    machine: str
    file: str
    sha256: str
    parts: str

    @classmethod
    def of(cls, stored: config_pb2.ConfigMap) -> UpgradeRequest:
        """Read a request from its ConfigMap. Raises InvalidError if something is missing."""
        names = [field.name for field in fields(cls)]
        if missing := [name for name in names if not stored.data.get(name)]:
            raise InvalidError(f"the upgrade order is missing {', '.join(missing)}")
        return cls(**{name: stored.data[name] for name in names})


@dataclass(frozen=True)
class Answer:
    """A machine's answer to a request. `error` says why the upgrade has failed."""

    is_finished: bool = False
    error: str = ""
    #: When a stored answer was sent, by the clock of that machine.
    sent_at: int = 0


async def store_wheel(client: Client, file: str, content: bytes) -> UpgradeRequest:
    """Store a wheel in the cluster, and return a request for it that has no id and names no machine yet."""
    parts = [content[start : start + _PART_BYTES] for start in range(0, len(content), _PART_BYTES)]
    for number, part in enumerate(parts):
        await _put(
            client, config_pb2.ConfigMap(metadata=_part_metadata(number), binary_data={_CONTENT: part})
        )
    digest = hashlib.sha256(content).hexdigest()
    return UpgradeRequest(id="", machine="", file=file, sha256=digest, parts=str(len(parts)))


async def fetch_wheel(client: Client, request: UpgradeRequest) -> bytes:
    """Return the content of the request's wheel. Raises InvalidError if the stored wheel is not the one that
    was requested."""
    content = bytearray()
    for number in range(int(request.parts)):
        stored = await client.get(config_pb2.ConfigMap, _part_metadata(number).name, NAMESPACE)
        content += stored.binary_data[_CONTENT]
    if hashlib.sha256(content).hexdigest() != request.sha256:
        raise InvalidError(f"the stored wheel {request.file} is damaged, or another one has replaced it")
    return bytes(content)


async def write_request(client: Client, request: UpgradeRequest) -> None:
    """Store a request, in place of the one before."""
    metadata = meta_pb2.ObjectMeta(name=UPGRADE, namespace=NAMESPACE)
    await _put(client, config_pb2.ConfigMap(metadata=metadata, data=asdict(request)))


async def read_request(client: Client) -> UpgradeRequest | None:
    """Return the request that the cluster has now, or None."""
    found, _ = await client.look_up(config_pb2.ConfigMap, UPGRADE, NAMESPACE)
    return None if found is None else UpgradeRequest.of(found)


async def remove_request(client: Client, request: UpgradeRequest) -> None:
    """Remove a request and its wheel."""
    for name in (UPGRADE, *(_part_metadata(number).name for number in range(int(request.parts)))):
        try:
            await client.delete(config_pb2.ConfigMap, name, NAMESPACE)
        except NotFoundError:
            # The request may never have been written, or somebody has removed this part already.
            continue


async def send_answer(client: Client, request: UpgradeRequest, answer: Answer) -> None:
    """Tell how the upgrade of this machine goes."""
    if answer.error:
        reason = _FAILED
    elif answer.is_finished:
        reason = _DONE
    else:
        reason = _BEGUN
    now = now_timestamp(client.clock)
    event = core_pb2.Event(
        metadata=meta_pb2.ObjectMeta(name=_event_name(request), namespace=NAMESPACE),
        involved_object=meta_pb2.ObjectReference(
            api_version="v1", kind="ConfigMap", namespace=NAMESPACE, name=UPGRADE
        ),
        reason=reason,
        message=answer.error or f"{request.machine}: {request.file}",
        source=core_pb2.EventSource(component="h9s upgrade", host=request.machine),
        type="Warning" if answer.error else "Normal",
        first_timestamp=now,
        last_timestamp=now,
        count=1,
    )
    await _put(client, event)


async def read_answer(client: Client, request: UpgradeRequest) -> Answer | None:
    """Return what the machine has answered, or None if it has not answered yet."""
    event, _ = await client.look_up(core_pb2.Event, _event_name(request), NAMESPACE)
    if event is None:
        return None
    error = event.message if event.reason == _FAILED else ""
    return Answer(event.reason != _BEGUN, error, event.last_timestamp.seconds)


async def _put(client: Client, obj: M) -> None:
    """Create an object, or replace the one of its name."""
    try:
        await client.create(obj)
    except AlreadyExistsError:
        await client.update(obj)


def _part_metadata(number: int) -> meta_pb2.ObjectMeta:
    return meta_pb2.ObjectMeta(name=f"{UPGRADE}-wheel-{number}", namespace=NAMESPACE)


def _event_name(request: UpgradeRequest) -> str:
    return f"{UPGRADE}.{request.id}"
