"""Finds an upgrade that is only half done."""

from __future__ import annotations

from functools import partial

from h9s._pb.core_pb2 import Node
from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.cluster.releases import version_order
from h9s.api.machines import maintenance
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import Verdict

_UP_TO_DATE = Verdict("ok", "Up to date")


def upgrades(snapshot: Snapshot) -> list[Maintenance]:
    """Return the Maintenances of upgrades that the user sees, the newest first."""
    if not snapshot.may_read(Query(Maintenance)):
        return []
    return maintenance.by_age(snapshot.find(Maintenance), maintenance.UPGRADE)


def older_than_others(node: Node, snapshot: Snapshot) -> Verdict | None:
    """Return the verdict on a node if another one runs a later version of h9s."""
    version = _version_of(node)
    if not version_order(version):
        return None
    # All nodes of one version share the verdict, so the nodes are not compared in pairs.
    verdict = snapshot.remembered(("version", version), partial(_of_version, version, snapshot))
    return verdict if verdict.is_unwell else None


def how_to_catch_up(version: str, machine: str, *, is_server: bool) -> str:
    """Return the advice on how to give all machines the version that this one runs."""
    if is_server:
        return f"finish the upgrade: run `h9s upgrade --all {version}` on {machine}"
    return (
        f"finish the upgrade: copy the wheel in /opt/h9s/current from {machine} to a server, and run "
        "`h9s upgrade --all WHEEL` there"
    )


def _of_version(version: str, snapshot: Snapshot) -> Verdict:
    if not snapshot.may_read(Query(Node)):
        return _UP_TO_DATE
    # Of the nodes with the latest version, a server is the best, because it can upgrade the others.
    newest = max(
        snapshot.find(Node),
        key=lambda each: (version_order(_version_of(each)), SERVER_LABEL in each.metadata.labels),
        default=None,
    )
    if newest is None or version_order(_version_of(newest)) <= version_order(version):
        return _UP_TO_DATE
    name, latest = newest.metadata.name, _version_of(newest)
    cause = f"it runs h9s {version}, but {name} runs {latest}"
    if any(map(maintenance.is_active, upgrades(snapshot))):
        step = "wait, or follow it with `h9s upgrade --status` on a server"
        return Verdict("warning", "Upgrading", f"{cause}, and an upgrade is in progress", step)
    step = how_to_catch_up(latest, name, is_server=SERVER_LABEL in newest.metadata.labels)
    return Verdict("warning", "Not upgraded", f"{cause}, so an upgrade is only half done", step)


def _version_of(node: Node) -> str:
    return node.status.node_info.kubelet_version.removeprefix("v")
