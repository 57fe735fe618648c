"""Rules for ReplicatedVolumes."""

from __future__ import annotations

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.volumes.replication import CLOSED, CLOSING, COPY_COUNT, CURRENT, NEW, OPEN, PORTS, STALE
from h9s.errors import FieldCode


@rules.spec
def record_errors(record: ReplicatedVolume) -> FieldErrors:
    errors = check.subdomain("spec.nodeName", record.spec.node_name)
    errors += check.if_set(check.dns_label, "spec.pool", record.spec.pool)
    if record.spec.port and record.spec.port not in PORTS:
        errors += check.error("spec.port", f"must be between {PORTS[0]} and {PORTS[-1]}")
    return errors


@rules.status
def status_errors(record: ReplicatedVolume) -> FieldErrors:
    status = record.status
    errors = check.enum("status.link", status.link, ("", OPEN, CLOSING, CLOSED))
    nodes = [each.node_name for each in status.copies]
    if len(nodes) > COPY_COUNT or len(set(nodes)) < len(nodes):
        errors += check.error("status.copies", "must be at most two, on different nodes")
    # The primary is empty only while there are no copies.
    valid_primaries = nodes or [""]
    if status.primary not in valid_primaries:
        errors += check.error("status.primary", "must be the node of a copy")
    for index, each in enumerate(status.copies):
        errors += check.enum(f"status.copies[{index}].state", each.state, (NEW, CURRENT, STALE))
    return errors


@rules.update
def update_errors(new: ReplicatedVolume, old: ReplicatedVolume) -> FieldErrors:
    """Refuse a smaller size, another pool, and another port while there are copies, which keep their
    device."""
    errors: FieldErrors = []
    if new.spec.size_bytes < old.spec.size_bytes:
        errors += check.error("spec.sizeBytes", f"cannot be less than it was, {old.spec.size_bytes}")
    if new.spec.pool != old.spec.pool:
        errors += check.error(
            "spec.pool", "cannot be changed: use `howbectl volume move`", FieldCode.IMMUTABLE
        )
    # A record from a backup is exempt, because it gets the port that its copies remember.
    if old.status.copies and not old.status.restored and new.spec.port != old.spec.port:
        errors += check.error("spec.port", "cannot be changed while there are copies", FieldCode.IMMUTABLE)
    return errors
