"""Checks the cluster's objects for `h9s doctor`, with the rules of `howbectl why` and `howbectl plan`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from functools import partial

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s._pb.core_pb2 import Node
from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.machines import maintenance
from h9s.client.client import Client
from h9s.diagnosis.clocks import without_nodes_of
from h9s.diagnosis.maintenance import of_maintenance
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.rules import listed_objects, surveyed
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import Verdict, count, subject_of, warning
from h9s.machine.checks.finding import Check, elsewhere
from h9s.machine.checks.volumes import volume_findings
from h9s.presentation.backup_status import ages
from h9s.syntax.durations import human_duration

#: The check under which the findings about each kind appear. All other kinds belong to the check "cluster".
_CHECKS = {"PersistentVolumeClaim": "volumes", "BackupTarget": "backups"}
_MOST_FINDINGS = 10


async def object_checks(
    client: Client, nodes: Sequence[Node], *, is_server: bool, wrong_clocks: Sequence[str] = ()
) -> list[Check]:
    """Return the checks of the cluster's objects. A worker's credentials do not show the whole cluster, so it
    checks only volumes. `wrong_clocks` are the servers that were reported for that. Raises H9sError."""
    reader = Reader(client)
    # The rule lists the objects to judge, in all namespaces (""). `surveyed` gives those that `howbectl why`
    # judges when it gets no arguments.
    rule = surveyed if is_server else partial(listed_objects, kinds=["PersistentVolumeClaim"])
    by_check: defaultdict[str, list[Verdict]] = defaultdict(list)
    unwell = await reader.unwell_of(await reader.ask(rule, ""))
    for subject, verdict in without_nodes_of(wrong_clocks, unwell):
        by_check[_CHECKS.get(subject.kind, "cluster")].append(elsewhere(subject, verdict))
    for findings in by_check.values():
        if rest := findings[_MOST_FINDINGS:]:
            more = count(len(rest), "more object is", "more objects are")
            findings[_MOST_FINDINGS:] = [warning(f"{more} unhealthy", "run `howbectl why` to list them all")]
    by_check["volumes"] += await reader.ask(volume_findings, nodes)
    checks = [Check("volumes", "no volume depends on a single node", tuple(by_check["volumes"]))]
    if is_server:
        checks.append(await reader.ask(_backups, by_check["backups"]))
        # `left_out` names the kinds that could not be listed.
        if left_out := reader.left_out(""):
            by_check["cluster"].append(warning(left_out, "run `howbectl why` as an administrator"))
        summary = "no other object is unhealthy" if any(by_check.values()) else "all objects are healthy"
        checks.append(Check("cluster", summary, tuple(by_check["cluster"])))
    last = await reader.ask_each(_last_maintenance, (maintenance.REBOOT, maintenance.DRILL))
    return [*checks, *filter(None, last)]


def _last_maintenance(action: str, snapshot: Snapshot) -> Check | None:
    """Return the check that shows the latest reboot or drill, or None if there was none."""
    if (last := maintenance.latest(snapshot.find(Maintenance), action)) is None:
        return None
    verdict = of_maintenance(last, snapshot)
    summary = f"last result, {human_duration(snapshot.now - last.status.since.seconds)} ago: {verdict.cause}"
    findings = (elsewhere(subject_of(last), verdict),) if verdict.is_unwell else ()
    return Check(action.lower(), summary, findings)


def _backups(findings: Sequence[Verdict], snapshot: Snapshot) -> Check:
    if not snapshot.sees(Query(BackupTarget)):
        return Check(
            "backups", "", (warning("the backup targets cannot be read", "run `howbectl backup ls`"),)
        )
    if targets := snapshot.find(BackupTarget):
        summary = "; ".join(f"{each.metadata.name}: {ages(each, snapshot.now)}" for each in targets)
        return Check("backups", summary, tuple(findings))
    if any(each.spec.claim_ref.name for each in snapshot.find(PersistentVolume)):
        return Check(
            "backups", "", (warning("volumes are not backed up", "see `howbectl backup target add --help`"),)
        )
    return Check("backups", "there is no backup target, and no volume that needs one")
