"""Judges claims, volumes, volume snapshots and backups.

The parameter `snapshot` is not a volume snapshot. It holds the cluster's objects as the user sees them.
"""

from __future__ import annotations

from typing import Any

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupTarget, ClusterBackup
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api.backups import backups, restore_steps
from h9s.api.details import Details, Fault
from h9s.api.nodes.heartbeats import GIVE_UP_SECONDS, is_machine_up, lost_for_good_time
from h9s.api.objects import controller_of
from h9s.api.volumes import (
    blackouts,
    external,
    pools,
    replication,
    replication_records,
    snapshot_groups,
    storage,
)
from h9s.api.volumes.last_copies import ready_names
from h9s.diagnosis import messages
from h9s.diagnosis.full_volumes import with_fullness
from h9s.diagnosis.host_folders import lost_folder
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import Level, Verdict, condition, count, is_deleted, listed, quoted
from h9s.presentation.volume_copies import claim_of
from h9s.syntax.quantity import byte_count

#: How long a new claim may be pending without a warning.
_BINDING_SECONDS = 30
#: How long the creation of a replicated volume may take without a warning. Even one that waits in vain for
#: its second copy is created sooner.
_CREATING_SECONDS = 60
#: The level of each phase of the kinds in this module. Any other phase is a passing one, and counts as busy.
_PHASES: dict[str, Level] = {
    **dict.fromkeys(("Bound", "Ready", "Complete", "Succeeded", "Replicated"), "ok"),
    **dict.fromkeys(("Available", "Planned"), "idle"),
    **dict.fromkeys(("Partial", "Degraded", replication.NO_FAILOVER), "warning"),
    **dict.fromkeys(("Failed", "Damaged", "Unavailable"), "error"),
}
BACK_UP = "fix that, and create a new backup: `howbectl backup create`"


def by_phase(obj: Any, _: Snapshot) -> Verdict:
    """Judge an object whose status has a phase and a message."""
    return Verdict(_PHASES.get(obj.status.phase, "busy"), obj.status.phase or "Pending", obj.status.message)


def of_group(group: SnapshotGroup, snapshot: Snapshot) -> Verdict:
    """Judge a SnapshotGroup. One that is ready may still lack a volume, or the second archive of one."""
    verdict = by_phase(group, snapshot)
    if verdict.level == "ok" and (faults := list(snapshot_groups.faults(group))):
        return Verdict("warning", "Incomplete", "; ".join(faults), "rely on a backup for these volumes")
    return verdict


def of_claim(claim: PersistentVolumeClaim, snapshot: Snapshot) -> Verdict:
    """Judge a claim. It also tells of its replicated volume, which a user of one namespace does not see."""
    if claim.status.phase == "Lost":
        cause = f"its volume “{claim.spec.volume_name}” is gone or belongs to another claim"
        return Verdict(
            "error", "Lost", cause, "restore its data from a snapshot or a backup: `howbectl backup ls`"
        )
    if lost := lost_folder(claim, snapshot):
        return lost
    if replicated := condition(claim, replication.CONDITION):
        is_new = replicated.reason == replication.CREATING and not replicated.message
        if is_new and not snapshot.is_recent(replicated.last_transition_time, _CREATING_SECONDS):
            step = "check its copies with `howbectl volume ls`, and run `h9s doctor` on their machines"
            return Verdict("warning", replicated.reason, "its nodes have not created its volume yet", step)
        verdict = _of_copies(replicated.reason, replicated.message)
        # The copies are in order, yet there is a message, and the volume has not grown to the requested size.
        if verdict.is_unwell and replicated.status == "True" and _requests_more(claim):
            size = claim.status.capacity["storage"]
            verdict = verdict._replace(
                next_step=f"fix that, or lower the request of the claim to {size} again"
            )
        return _with_wrong_pool(with_fullness(verdict, claim, snapshot), claim, snapshot)
    if claim.status.phase == "Bound":
        volume = snapshot.get(PersistentVolume, "", claim.spec.volume_name)
        verdict = (volume and _of_pool(volume, snapshot)) or Verdict("ok", "Bound")
        return _with_wrong_pool(verdict, claim, snapshot)
    return _of_pending_claim(claim, snapshot)


def _with_wrong_pool(verdict: Verdict, claim: PersistentVolumeClaim, snapshot: Snapshot) -> Verdict:
    """Return a warning in place of a good verdict if the volume is not in the pool that its claim names."""
    wanted = claim.metadata.annotations.get(pools.POOL)
    if not wanted or verdict.level != "ok":
        return verdict
    volume = snapshot.get(PersistentVolume, "", claim.spec.volume_name)
    if volume is None or not (storage.is_local_path(volume) or replication.is_replicated(volume)):
        return verdict
    present = pools.of_volume(volume) or pools.DEFAULT
    if present == wanted:
        return verdict
    move = f"howbectl volume move -n {claim.metadata.namespace} {claim.metadata.name} --pool {wanted}"
    step = f"run `{move}`, or change x-h9s-pool of its Compose file, or its annotation {pools.POOL}"
    return Verdict(
        "warning", "Wrong pool", f"it names the pool {wanted}, but its volume is in {present}", step
    )


def _of_pool(volume: PersistentVolume, snapshot: Snapshot) -> Verdict | None:
    """Return a verdict if a local volume is in a pool that its node cannot use, or that is full."""
    pool, name = pools.of_volume(volume), volume.metadata.labels.get(storage.HOSTNAME_LABEL, "")
    node = snapshot.get(Node, "", name) if pool and storage.is_local_path(volume) else None
    if node is None:
        return None
    own = pools.of_node(node)
    if why := pools.problem(own, pool):
        step = f"mount the pool's disk on {name}" if pool in own else f"give {name} the pool {pool} again"
        return Verdict("error", "Unavailable", f"its volume is on {name}, and {why}", step)
    if why := pools.obstacle(own, pool):
        step = "free up space in the pool, or move the volume with `howbectl volume move --pool`"
        return Verdict("warning", "Pool full", f"its volume is on {name}, and {why}", step)
    return None


def _of_pending_claim(claim: PersistentVolumeClaim, snapshot: Snapshot) -> Verdict:
    """Return why a claim has no volume, from its class and its latest event."""
    events = snapshot.events(claim, "involvedObject.kind=PersistentVolumeClaim")
    message = events[0].message if events else ""
    evidence = quoted(events, limit=1)
    class_name = storage.class_of(claim)
    storage_class = snapshot.get(StorageClass, "", class_name) if class_name else None
    is_reported_missing = bool(events) and Details.of_event(events[0]).fault == Fault.NOT_FOUND
    step = "create the claim with a class from `howbectl get storageclasses`, or add a volume that matches it"
    # The class is missing, or the user may not list classes. In that case only the event can tell.
    is_class_unseen = class_name and not storage_class
    if is_class_unseen and (is_reported_missing or snapshot.sees(Query(StorageClass))):
        return Verdict("error", "Pending", f"the StorageClass “{class_name}” does not exist", step, evidence)
    if storage_class is not None and (wrong := _of_unknown_pool(claim, storage_class, snapshot)):
        return wrong
    if events:
        waits_for_pod = events[0].reason == "WaitForFirstConsumer"
    else:
        waits_for_pod = storage_class is not None and storage.waits_for_first_consumer(storage_class)
    if waits_for_pod:
        return Verdict("idle", "Waiting", "it gets its volume when a pod that uses it is scheduled")
    if provisioner := external.awaited_provisioner(claim):
        step = f"check that the provisioner {provisioner} is installed and runs, and read its log"
    if events and events[0].type == "Warning":
        if (details := Details.of_event(events[0])).fault == Fault.QUOTA_EXCEEDED:
            message, step = messages.refusal(message, details, claim)
        return Verdict("error", "Pending", message, step, evidence)
    if snapshot.is_recent(claim.metadata.creation_timestamp, _BINDING_SECONDS):
        return Verdict("busy", "Pending", message)
    return Verdict("warning", "Pending", message or "it has no volume yet", step, evidence)


def _of_unknown_pool(
    claim: PersistentVolumeClaim, storage_class: StorageClass, snapshot: Snapshot
) -> Verdict | None:
    """Return a verdict if a pending claim asks for a pool that no node has."""
    is_built_in = external.is_built_in(storage_class.provisioner)
    pool = pools.for_claim(claim, storage_class)
    if not (is_built_in and pool and snapshot.sees(Query(Node))):
        return None
    if not (cause := pools.unknown(snapshot.find(Node), pool)):
        return None
    place = f"the class {storage_class.metadata.name}"
    if pools.POOL in claim.metadata.annotations:
        place = f"x-h9s-pool of its Compose file, or its annotation {pools.POOL}"
    return Verdict("error", "Pending", cause, f"correct the name in {place}, or give a machine that pool")


def _requests_more(claim: PersistentVolumeClaim) -> bool:
    size = claim.status.capacity.get("storage")
    wanted = claim.spec.resources.requests.get("storage")
    return bool(size and wanted and byte_count(wanted) > byte_count(size))


def claim_in_the_way(pod: Pod, snapshot: Snapshot) -> Verdict | None:
    """Return the verdict on a claim with which the pod cannot start, if it has one."""
    for name in storage.claim_names(pod):
        claim = snapshot.get(PersistentVolumeClaim, pod.metadata.namespace, name)
        if not claim or not (verdict := of_claim(claim, snapshot)).is_unwell:
            continue
        # A bound volume with a warning, such as one with one copy left, can still be used.
        if verdict.level == "error" or claim.status.phase != "Bound":
            return verdict.through(
                claim, cause=f"the claim “{name}” is {verdict.label.lower()}, because {verdict.cause}"
            )
    return None


def volumes_on_its_node(pod: Pod, snapshot: Snapshot) -> dict[str, PersistentVolume]:
    """Return the pod's volumes that no other node can use, by the names of their claims."""
    # This is imported here, because most commands end sooner without it.
    from h9s.placement.volume_matching import is_only_on

    volumes = {}
    for name in filter(None, (each.persistent_volume_claim.claim_name for each in pod.spec.volumes)):
        claim = snapshot.get(PersistentVolumeClaim, pod.metadata.namespace, name)
        if claim is None:
            continue
        volume = snapshot.get(PersistentVolume, "", claim.spec.volume_name)
        if volume is None or replication.is_replicated(volume):
            continue
        if is_only_on(volume, pod.spec.node_name, snapshot.find(Node)):
            volumes[name] = volume
    return volumes


def last_resort(pod: Pod, snapshot: Snapshot) -> str:
    """Return how to go on without the pod's lost node. That can lose data, so the result is "" until the
    node has had its time to return."""
    name, namespace = pod.spec.node_name, pod.metadata.namespace
    node = snapshot.get(Node, "", name)
    if not (node and snapshot.is_down(name)) or _may_return(node, snapshot):
        return ""
    held = volumes_on_its_node(pod, snapshot)
    deletion = f"`howbectl delete node {name}`, then `howbectl delete pvc -n {namespace} {' '.join(held)}`"
    step = f"discard the data ({deletion})"
    # No data is tied to the node. Deleting the node then helps only a StatefulSet, which waits for its old
    # pod to go, and is advised only if no replicated volume is known to need the node.
    if not held:
        owner = controller_of(pod)
        is_awaited = owner and owner.kind == "StatefulSet" and is_deleted(pod)
        if not is_awaited or not snapshot.sees(Query(ReplicatedVolume)) or of_waiting_volumes(node, snapshot):
            return ""
        step = f"make sure that it is powered off, and run `howbectl delete node {name}`"
    elif all(map(storage.is_local_path, held.values())):
        step = (
            f"restore a snapshot that another node has (`howbectl volume restore -n {namespace} SNAPSHOT "
            f"--node NODE`) or a backup (`howbectl backup ls`), or {step}"
        )
    return f"start {name} again; if it is permanently lost, {step}"


def _may_return(node: Node, snapshot: Snapshot) -> bool:
    """Return whether it is too early to advise giving up the data on a node that is not ready."""
    return snapshot.is_before(lost_for_good_time(node, snapshot.find(Node)))


def of_volume(volume: PersistentVolume, snapshot: Snapshot) -> Verdict:
    """Judge a volume by its phase, and a replicated one by its copies."""
    phase = volume.status.phase
    if (
        phase == "Bound"
        and replication.is_replicated(volume)
        and (record := snapshot.get(ReplicatedVolume, "", volume.metadata.name))
    ):
        return of_replicated(record, snapshot)
    if phase == "Released" and external.is_deleted_by_provisioner(volume):
        provisioner = volume.metadata.annotations[storage.PROVISIONED_BY]
        return Verdict("idle", phase, f"its claim is gone, and the provisioner {provisioner} is to delete it")
    if by_pool := _of_pool(volume, snapshot):
        return by_pool
    if phase == "Released":
        return Verdict("idle", phase, "its claim is gone, and its data is kept")
    if phase == "Failed":
        return Verdict("error", phase, volume.status.message or "it could not be reclaimed")
    return by_phase(volume, snapshot)


def of_replicated(record: ReplicatedVolume, _: Snapshot) -> Verdict:
    """Judge a replicated volume by the state of its copies."""
    verdict = _of_copies(replication.shown_phase(record), record.status.message)
    if verdict.level == "ok" and any(each.report.waiting for each in record.status.copies):
        return verdict._replace(cause="the comparison of its copies is queued")
    return verdict


def of_waiting_volumes(node: Node, snapshot: Snapshot) -> Verdict | None:
    """Return a verdict if the node is not ready, and replicated volumes cannot start without it."""
    name = node.metadata.name
    records = () if condition(node, "Ready", "True") else snapshot.find(ReplicatedVolume)
    ready = ready_names(snapshot.find(Node) if records else ())
    waiting = [each for each in records if replication_records.waits_for(each, name, ready)]
    if not waiting:
        return None
    claims = sorted(map(claim_of, waiting))
    cause = f"{count(len(claims), 'replicated volume')} cannot start without it: {listed(claims)}"
    step = (
        f"if {name} is permanently lost, power it off and run {replication_records.promote_all_command(name)}"
    )
    are_current = all(blackouts.survivor_of(each, name, ready) for each in waiting)
    risk = blackouts.risk(waiting, name)
    if are_current and all(map(blackouts.awaits_delay, waiting)):
        step = f"the other copies are promoted automatically, after their class's delay. {risk}"
    elif is_machine_up(node):
        step = f"the machine of {name} is running, so run `h9s doctor` there"
    elif are_current:
        step += f". {risk}"
    elif _may_return(node, snapshot):
        minutes = GIVE_UP_SECONDS // 60
        step = f"if {name} stays down for {minutes} minutes, `howbectl why node/{name}` shows how to continue"
    return Verdict("error", "Volumes wait", cause, step)


def _of_copies(phase: str, message: str) -> Verdict:
    """Judge a replicated volume by its phase. A message makes it a warning at least, unless the volume is
    being deleted."""
    level = _PHASES.get(phase, "busy")
    if message and level != "error" and phase != "Deleting":
        level = "warning"
    step = "check its copies with `howbectl volume ls`, and bring back any machine that is missing"
    if phase == replication.NO_FAILOVER:
        step = "fix that: until then, its pods stop if the machine with its primary copy fails"
    return Verdict(level, phase, message, step if level in ("error", "warning") else "")


def of_target(target: BackupTarget, snapshot: Snapshot) -> Verdict:
    """Judge a backup target. The cause names all of its problems."""
    problems, phase = backups.problems(target, snapshot.now), target.status.phase
    cause = "; ".join((*problems.values(), *target.status.warnings))
    if phase == "Failed":
        return Verdict("error", phase, cause, BACK_UP)
    if cause:
        # These two topics mean that a complete backup, or one with a trial restore, is overdue.
        label = "Overdue" if problems.keys() & {"complete", "proven"} else "Problem"
        return Verdict("error" if "complete" in problems else "warning", label, cause, BACK_UP)
    return Verdict("ok", phase) if phase else Verdict("busy", "Pending")


def of_restore(restore: BackupRestore, snapshot: Snapshot) -> Verdict:
    """Judge a restore by its phase. It is an error if it may replace claims that its plan does not list."""
    if restore.status.phase == backups.PLANNED and restore_steps.may_hide_claims(restore):
        advice = "upgrade all servers, or restore one stack or claim at a time"
        return Verdict("error", "Incomplete plan", backups.HIDDEN_CLAIMS, advice)
    return by_phase(restore, snapshot)


def of_backup(backup: ClusterBackup, snapshot: Snapshot) -> Verdict:
    """Judge a backup by its phase and by its trial restore."""
    status = backup.status
    if backup.spec.remove:
        return Verdict("busy", "Removing", status.message)
    if status.phase == "Complete" and status.HasField("trial"):
        problem = status.trial.problem
        return Verdict("error", "Trial failed", problem, BACK_UP) if problem else Verdict("ok", "Proven")
    return by_phase(backup, snapshot)
