"""The records of replicated volumes, in the states that their copies can be in."""

from __future__ import annotations

from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.replication_pb2 import CopyReport, ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolumeClaim, PersistentVolumeClaimSpec
from h9s.api.volumes import replication_records as records
from h9s.controllers.volumes.classes import replicated_class
from h9s.controllers.volumes.new_replicated_volumes import new_record, new_volume
from tests.builders.metadata import START, meta, named
from tests.builders.nodes import node

NOW = Timestamp(seconds=1)
EARLIER = Timestamp(seconds=START - 300)


def database_claim(mode="ReadWriteOnce", **spec):
    """Return the claim `db` of 1 GiB. Further keywords are fields of its spec."""
    spec |= {"access_modes": [mode], "resources": {"requests": {"storage": "1Gi"}}}
    return PersistentVolumeClaim(metadata=meta("db", "default"), spec=PersistentVolumeClaimSpec(**spec))


def current_record(**status):
    """Return the record `pv`, with current copies on n1 and n2, and a retired copy on n3."""
    record = new_record("pv", database_claim(), replicated_class(), "")
    fields: Any = {"epoch": 5, "primary": "n1", "link": "Open", "formatted": True} | status
    record.MergeFrom(ReplicatedVolume(status=fields))
    for number in (1, 2):
        added = record.status.copies.add(node_name=f"n{number}", id=f"a{number}", state="Current")
        added.attachment = added.report.attachment = "first"
    record.status.retired.add(node_name="n3", id="a3", state="Stale", public_key="key")
    return record


RECORD = current_record(successor="n2")
VOLUME = new_volume("pv", database_claim(), replicated_class(), node())


def connected_record(differing: int = 0) -> ReplicatedVolume:
    """Return the record `pv-db`, whose copies on n1 and n2 report that they are connected and current."""
    spec = {"claim_namespace": "default", "claim_name": "db", "size_bytes": 2**30, "port": 17400}
    status = {"epoch": 5, "primary": "n1", "link": "Open", "formatted": True}
    record: ReplicatedVolume = named(ReplicatedVolume, "pv-db", spec=spec, status=status)
    for name in ("n1", "n2"):
        report = CopyReport(attachment=name, connection="Connected", disk="UpToDate", mounted=name == "n1")
        record.status.copies.add(node_name=name, id=name, state="Current", attachment=name, report=report)
    record.status.comparison.differing_bytes = differing
    return record


def disconnected_record(successor: str = "", attachment: str = "n2") -> ReplicatedVolume:
    """Return the record `pv-db` after its copies have lost their connection."""
    record = connected_record()
    record.status.successor, record.status.copies[1].report.attachment = successor, attachment
    for each in record.status.copies:
        each.report.connection = "Unconnected"
    return record


def stale_record() -> ReplicatedVolume:
    """Return the record `pv-db` after its primary has gone on without the other copy."""
    return records.fenced(disconnected_record(), EARLIER)


def resyncing_record() -> ReplicatedVolume:
    """Return the record `pv-db` while its stale copy catches up."""
    record = stale_record()
    source, target = (each.report for each in record.status.copies)
    source.connection = "SyncSource"
    target.MergeFrom(
        CopyReport(connection="SyncTarget", disk="Inconsistent", percent_done=40, seconds_left=90)
    )
    return record
