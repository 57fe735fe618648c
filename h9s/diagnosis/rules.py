"""Chooses the rule for each kind, and the objects that are judged when the user names none."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.custom_resources.custom_kinds import content_of
from h9s.api.kinds import ApiObject, find_kind
from h9s.api.objects import controller_of
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.diagnosis import limits, network, volumes, workloads
from h9s.diagnosis.deletion import of_deleted
from h9s.diagnosis.foreign_containers import with_foreign_containers
from h9s.diagnosis.full_volumes import with_full_claims
from h9s.diagnosis.host_folders import folder_problem, missing_folder, partial_push
from h9s.diagnosis.maintenance import of_maintenance
from h9s.diagnosis.nodes import of_node
from h9s.diagnosis.pods import of_pod
from h9s.diagnosis.refused_updates import of_update
from h9s.diagnosis.snapshot import Query, Snapshot, UnreadError, identity_of
from h9s.diagnosis.syncs import of_sync, with_origin
from h9s.diagnosis.upgrades import older_than_others, upgrades
from h9s.diagnosis.verdict import STATELESS, Verdict, is_deleted, look_closer, quoted

#: The rules, by the name of the object's Python class. All custom kinds have the class CustomObject, so one
#: that is called "Job", for example, does not get the rule for Jobs.
_RULES: dict[str, Callable[[Any, Snapshot], Verdict]] = {
    **{cls.__name__: workloads.of_workload for cls in workloads.REPLICATED},
    "Job": workloads.of_job,
    "CronJob": workloads.of_cron_job,
    "Service": network.of_service,
    "Ingress": network.of_ingress,
    "Secret": network.of_secret,
    "Node": of_node,
    "PersistentVolumeClaim": volumes.of_claim,
    "PersistentVolume": volumes.of_volume,
    "ReplicatedVolume": volumes.of_replicated,
    "ClaimSnapshot": volumes.by_phase,
    "ClaimRestore": volumes.by_phase,
    "SnapshotGroup": volumes.of_group,
    "GroupRestore": volumes.by_phase,
    "BackupTarget": volumes.of_target,
    "ClusterBackup": volumes.of_backup,
    "BackupRestore": volumes.of_restore,
    "Sync": of_sync,
    "StackUpdate": of_update,
    "Maintenance": of_maintenance,
    "HorizontalPodAutoscaler": limits.of_autoscaler,
    "PodDisruptionBudget": limits.of_budget,
    "ResourceQuota": limits.of_quota,
}
WORKLOAD_KINDS = (*(cls.__name__ for cls in workloads.REPLICATED), "CronJob", "Job", "Pod")
#: The kinds that are judged when nothing is named. A claim's verdict also reports on its volume, and a
#: target's on its backups.
_SURVEYED = (
    *("Node", "Namespace", "BackupTarget", "Sync", *WORKLOAD_KINDS, "Service", "Ingress", "Secret"),
    *("PersistentVolumeClaim", "HorizontalPodAutoscaler", "PodDisruptionBudget", "ResourceQuota"),
)


def diagnose(obj: ApiObject, snapshot: Snapshot) -> Verdict:
    """Return the verdict on an object of any kind. An unwell one has a next step. Raises only UnreadError."""
    return with_origin(state_of(obj, snapshot), obj)


def state_of(obj: ApiObject, snapshot: Snapshot) -> Verdict:
    """Return the verdict as `diagnose` does, but without the commit that the object comes from."""
    try:
        return _diagnose(obj, snapshot)
    except UnreadError:
        raise
    except Exception as error:  # noqa: BLE001 - one odd object must not hide the verdicts on all others
        return Verdict("warning", "Unknown", f"its diagnosis failed: {error!r}", look_closer(obj))


def _diagnose(obj: ApiObject, snapshot: Snapshot) -> Verdict:
    if isinstance(obj, Pod):
        verdict = with_full_claims(of_pod(obj, snapshot), [obj], snapshot)
        return with_foreign_containers(verdict, [obj], snapshot)
    # All custom kinds share one Python class, so class and name would not tell their objects apart.
    key = obj.metadata.uid if isinstance(obj, CustomObject) else identity_of(obj)
    return snapshot.remembered(key, lambda: _judge(obj, snapshot))


def listed_objects(namespace: str, snapshot: Snapshot, kinds: Sequence[str]) -> list[ApiObject]:
    """Return all objects of these kinds in a namespace, or in the cluster if that is "". Secrets are listed
    only if they have a certificate, and the objects of a rehearsal only if its namespace is named."""
    queries = [
        Query(kind.message, namespace, f"type={network.TLS_TYPE}" if kind.kind == "Secret" else "")
        for kind in map(find_kind, kinds)
        if kind.namespaced or not namespace
    ]
    # The result is not needed. This call has all the lists read together, instead of one after the other.
    snapshot.sees(*queries)
    found = [obj for each in queries for obj in snapshot.find(each.cls, namespace, fields=each.fields)]
    return found if namespace else [obj for obj in found if not is_rehearsal(obj.metadata.namespace)]


def top_level(objects: Sequence[ApiObject]) -> list[ApiObject]:
    """Return the objects without the workloads that another one of them controls. The controller's verdict
    tells of those."""
    uids = {each.metadata.uid for each in objects if type(each).__name__ in WORKLOAD_KINDS}
    return [
        each
        for each in objects
        if not ((owner := controller_of(each)) and owner.uid in uids and each.metadata.uid in uids)
    ]


def surveyed(namespace: str, snapshot: Snapshot) -> list[ApiObject]:
    """Return what is judged when nothing is named."""
    objects = top_level(listed_objects(namespace, snapshot, _SURVEYED))
    return objects if namespace else [*objects, *upgrades(snapshot)]


def _judge(obj: ApiObject, snapshot: Snapshot) -> Verdict:
    kind = type(obj).__name__
    rule = of_deleted if is_deleted(obj) else _RULES.get(kind, _by_conditions)
    verdict = rule(obj, snapshot)
    if verdict.level == "ok":
        verdict = folder_problem(obj, snapshot) or partial_push(obj) or verdict
    # This is not part of `of_node`, which the rules for pods use, because it explains no problem of a pod.
    if isinstance(obj, Node) and not verdict.is_unwell:
        verdict = older_than_others(obj, snapshot) or verdict
    # Only events report a port that a machine keeps for itself, or a failed order of a certificate. They do
    # not say whether that is over, so they are only evidence.
    if kind in ("Service", "Ingress"):
        verdict = verdict._replace(evidence=verdict.evidence + quoted(snapshot.warnings(obj)))
    if isinstance(obj, workloads.Replicated | Job) and not is_deleted(obj):
        pods = workloads.pods_of(obj, snapshot)
        if verdict.level == "ok":
            verdict = missing_folder(pods, snapshot) or workloads.missing_proxy(obj, snapshot) or verdict
        verdict = with_full_claims(verdict, pods, snapshot)
        if verdict.level == "ok":
            verdict = workloads.rolled_back(obj) or verdict
        verdict = with_foreign_containers(verdict, pods, snapshot)
    if verdict.is_unwell and not verdict.next_step:
        return verdict._replace(next_step=look_closer(obj))
    return verdict


def _by_conditions(obj: ApiObject, _: Snapshot) -> Verdict:
    """Judge an object by the conditions that most custom resources have. A custom object may have
    anything in its status, so the type of each value is checked."""
    if isinstance(obj, CustomObject):
        status = content_of(obj).get("status")
        conditions = status.get("conditions") if isinstance(status, dict) else None
    else:
        own = getattr(getattr(obj, "status", None), "conditions", ())
        conditions = [
            {key: getattr(each, key) for key in ("type", "status", "reason", "message")} for each in own
        ]
    if not isinstance(conditions, list):
        return STATELESS
    for name in ("Ready", "Available", "Established"):
        for each in conditions:
            if not isinstance(each, dict) or each.get("type") != name:
                continue
            cause = next(
                (text for text in map(each.get, ("message", "reason")) if text and isinstance(text, str)), ""
            )
            if each.get("status") == "False":
                return Verdict("warning", f"Not {name.lower()}", cause)
            return Verdict("ok", name) if each.get("status") == "True" else Verdict("busy", "Unknown", cause)
    return STATELESS
