"""Finds the copies of replicated volumes on this machine that `h9s uninstall` must not delete."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple, TypeAlias

from h9s._pb import core_pb2
from h9s._pb.replication_pb2 import CopyNote, ReplicatedVolume
from h9s.api.volumes import replication
from h9s.api.volumes.last_copies import can_do_without, claims_of, has_data, ready_names
from h9s.client.client import Client
from h9s.errors import H9sError, RefusedError
from h9s.kubelet.kernel.linux_mounts import mounts_below
from h9s.kubelet.replication import drbd
from h9s.kubelet.replication.files import all_stores
from h9s.machine_parts.layout import HOWBELET, Layout

#: Each copy keeps a note beside its data, which says to which volume it belongs. These are the notes by the
#: copy's folder. A note that cannot be read is None.
Notes: TypeAlias = Mapping[Path, CopyNote | None]


class Obstacle(NamedTuple):
    """A reason why a copy is needed. `passes` says that the reason is temporary: the copy is needed only
    until its volume has switched over."""

    text: str
    passes: bool = False


def read_notes(layout: Layout) -> Notes:
    """Return the copies on those of this machine's disks that are mounted. The call blocks."""
    stores = all_stores(layout.data(HOWBELET))
    return {folder: note for store in stores for folder, note in store.notes().items()}


def name_of(folder: Path, note: CopyNote | None) -> str:
    """Return the name of a copy for messages: its claim, or its folder if the note cannot be read."""
    return str(folder) if note is None else claims_of([note.record])


def obstacles(
    notes: Notes, records: Iterable[ReplicatedVolume], node: str, ready: Collection[str]
) -> Iterator[Obstacle]:
    """Yield an obstacle for each copy that is not known to be dispensable. `node` is this machine's name, and
    `ready` has the names of the nodes that are ready."""
    known = {
        each.id: record
        for record in records
        for each in (*record.status.copies, *record.status.retired)
        if each.node_name == node
    }
    for folder, note in sorted(notes.items()):
        # The suffix of a copy's folder is the copy's id.
        record = known.get(folder.suffix.removeprefix("."))
        name = name_of(folder, note)
        if record is None:
            yield Obstacle(f"{name} (the cluster does not know this copy)")
        elif has_data(record) and not can_do_without(record, node, ready):
            yield Obstacle(f"{name} (no other node that is ready has an up-to-date copy)")
        elif has_data(record) and record.status.primary == node:
            yield Obstacle(f"{name} (it has not switched over)", passes=True)


async def ask_obstacles(client: Client, notes: Notes, node: str) -> list[Obstacle]:
    """Return the `obstacles` by what the cluster says now.

    If the cluster does not answer, all copies count as needed. The notes cannot decide it, because a volume's
    other copy may have been lost since its note was written.
    """
    try:
        nodes = await client.list(core_pb2.Node)
        records = await client.list(ReplicatedVolume)
    except H9sError as error:
        names = ", ".join(sorted(name_of(*each) for each in notes.items()))
        return [Obstacle(f"{names} (cannot query the cluster: {error.message})")]
    return list(obstacles(notes, records.items, node, ready_names(nodes.items)))


def require_unmounted(layout: Layout) -> None:
    """Raise RefusedError if a replicated volume is still mounted among the howbelet's files. Deleting those
    files would then delete the volume's data, in its other copy too. Raises OSError."""
    for mount_point in mounts_below(layout.data(HOWBELET)):
        device = mount_point.stat().st_dev
        # The minor number of a replicated volume's device is the same as its port.
        if os.major(device) == drbd.MAJOR and os.minor(device) in replication.PORTS:
            raise RefusedError(
                f"no file was removed: a replicated volume is still mounted at {mount_point}. Stop whatever "
                "is using it, unmount it, and run this command again"
            )
