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
    spec |= {"access_modes": [mode], "resources": {"requests": {"storage": "1Gi"}}}
    return PersistentVolumeClaim(metadata=meta("db", "default"), spec=PersistentVolumeClaimSpec(**spec))


def level_record(**status):
    """Current on n1 and n2; n3 has a retired copy."""
    record = new_record("pv", database_claim(), replicated_class(), "")
    fields: Any = {"epoch": 5, "primary": "n1", "link": "Open", "formatted": True} | status
    record.MergeFrom(ReplicatedVolume(status=fields))
    for number in (1, 2):
        added = record.status.copies.add(node_name=f"n{number}", id=f"a{number}", state="Current")
        added.attachment = added.report.attachment = "first"
    record.status.retired.add(node_name="n3", id="a3", state="Stale", public_key="key")
    return record


RECORD = level_record(successor="n2")
VOLUME = new_volume("pv", database_claim(), replicated_class(), node())


def level(differing: int = 0) -> ReplicatedVolume:
    spec = {"claim_namespace": "default", "claim_name": "db", "size_bytes": 2**30, "port": 17400}
    status = {"epoch": 5, "primary": "n1", "link": "Open", "formatted": True}
    record: ReplicatedVolume = named(ReplicatedVolume, "pv-db", spec=spec, status=status)
    for name in ("n1", "n2"):
        report = CopyReport(attachment=name, connection="Connected", disk="UpToDate", mounted=name == "n1")
        record.status.copies.add(node_name=name, id=name, state="Current", attachment=name, report=report)
    record.status.comparison.differing_bytes = differing
    return record


def apart(successor: str = "", attachment: str = "n2") -> ReplicatedVolume:
    record = level()
    record.status.successor, record.status.copies[1].report.attachment = successor, attachment
    for each in record.status.copies:
        each.report.connection = "Unconnected"
    return record


def stale() -> ReplicatedVolume:
    return records.fenced(apart(), EARLIER)


def resyncing() -> ReplicatedVolume:
    record = stale()
    source, target = (each.report for each in record.status.copies)
    source.connection = "SyncSource"
    target.MergeFrom(
        CopyReport(connection="SyncTarget", disk="Inconsistent", percent_done=40, seconds_left=90)
    )
    return record
