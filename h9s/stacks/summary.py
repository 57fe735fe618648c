"""Describes a stack as the resource `stacks` and the web page show it. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from google.protobuf.json_format import MessageToDict

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s._pb.stack_history_pb2 import StackRevision
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.stacks.stack_history import history_name, history_of
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.volumes import host_folders
from h9s.api.workloads import pods
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.stacks import STACK, is_up, mode_of, of_service, of_stack, replicas_of
from h9s.diagnosis.syncs import of_sync
from h9s.diagnosis.verdict import Subject, is_deleted, sentence
from h9s.errors import InvalidError
from h9s.stacks.history.revisions import rollback_target
from h9s.stacks.links import links_of
from h9s.stacks.members import (
    WORKLOAD_KINDS,
    Stack,
    Workload,
    images_of,
    is_data,
    service_of,
    was_deployed,
)
from h9s.stacks.standing import standing_of
from h9s.stacks.syncs import Origin, find_origin

_KINDS = (*WORKLOAD_KINDS, Service, Ingress, PersistentVolumeClaim)
#: The end of the year 9999. A history that was edited by hand can have any time.
_LAST_SECOND = 253_402_300_799


def describe(
    stack: Stack, snapshot: Snapshot, histories: Mapping[tuple[str, str], ConfigMap] | None
) -> dict[str, Any] | None:
    """Return an object of the kind Stack, or None if the stack has neither services nor volumes.

    `histories` has the ConfigMaps of histories by namespace and name, or is None if the user may not list
    them. The result has no file's content and no variable's value.
    """
    snapshot.sees(*(Query(cls, stack.namespace) for cls in _KINDS))
    label = ("label", STACK_LABEL, stack.name)
    found: list[ApiObject] = [each for cls in _KINDS for each in snapshot.find(cls, stack.namespace, label)]
    members = [each for each in found if was_deployed(each) and not is_deleted(each)]
    workloads = sorted((each for each in members if isinstance(each, Workload)), key=service_of)
    claims = [each for each in members if isinstance(each, PersistentVolumeClaim) and is_data(each)]
    if not (workloads or claims):
        return None
    own_pods = snapshot.find(Pod, stack.namespace, label, labels=stack.selector)
    running = [each for each in own_pods if pods.is_active(each) and each.status.host_ip]
    nodes = snapshot.find(Node) if snapshot.may_read(Query(Node)) else []
    created = min(
        (each.metadata.creation_timestamp for each in (*workloads, *claims)), key=lambda t: t.seconds
    )
    origin = find_origin(stack, workloads, snapshot)
    status = {
        "diagnosis": of_stack(Subject(STACK, stack.namespace, stack.name), snapshot).abridged().document(),
        "services": [_service(each, snapshot) for each in workloads],
        "links": [each._asdict() for each in links_of(members, running, nodes)],
        "volumes": [{"name": it.metadata.name, "folder": host_folders.folder_of(it)} for it in claims],
        **({"git": _git(origin)} if origin else {}),
        **_history(stack, histories, snapshot),
    }
    metadata = {"name": stack.name, "namespace": stack.namespace, "creationTimestamp": created.ToJsonString()}
    return {"metadata": metadata, "status": status}


def _history(
    stack: Stack, histories: Mapping[tuple[str, str], ConfigMap] | None, snapshot: Snapshot
) -> dict[str, Any]:
    """Return the fields that come from the stack's history. The newest revision comes first."""
    without_history: dict[str, Any] = {"revision": 0, "history": [], "differences": [], "warnings": []}
    if histories is None:
        return without_history | {"historyProblem": "you may not list ConfigMaps, which have the history"}
    config_map = histories.get((stack.namespace, history_name(stack.name)))
    try:
        record = history_of(config_map) if config_map else None
    except InvalidError as error:
        return without_history | {"historyProblem": error.message}
    if record is None or not record.revisions:
        return without_history

    standing = standing_of(stack, record, snapshot)
    record, gap = standing.record, standing.gap
    last, target = standing.latest, rollback_target(record, gap)
    return {
        "revision": last.number,
        "history": [_revision(each) for each in reversed(record.revisions)],
        "rollbackRevision": target.number if target else 0,
        "differences": [{"object": each.name, "change": str(each.change)} for each in gap],
        "options": MessageToDict(last.options),
        "ties": [{"folder": folder, "node": node} for folder, node in sorted(record.ties.items())],
        "warnings": list(record.warnings),
    }


def _revision(revision: StackRevision) -> dict[str, Any]:
    time = datetime.fromtimestamp(min(max(revision.time, 0), _LAST_SECOND), UTC)
    fields = {
        "number": revision.number,
        "time": time.strftime("%Y-%m-%dT%H:%M:%SZ"),
        "action": revision.action,
        "restored": revision.restored,
        "outcome": revision.outcome,
        "author": revision.author,
        "sync": revision.git.sync,
        "commit": revision.git.commit,
        "folder": revision.git.folder or revision.folder,
        "changes": list(revision.changes),
        "gap": list(revision.gap),
        "images": {name: each.image for name, each in sorted(revision.services.items())},
    }
    return {name: value for name, value in fields.items() if value}


def _service(workload: Workload, snapshot: Snapshot) -> dict[str, Any]:
    return {
        "name": service_of(workload),
        "kind": kind_of(workload).kind,
        "workload": workload.metadata.name,
        "mode": mode_of(workload),
        "replicas": replicas_of(workload, snapshot),
        "images": list(images_of(workload.spec.template, service_of(workload)).values()),
        "up": is_up(workload, snapshot),
        "stopped": is_stopped(workload),
        "diagnosis": of_service(workload, snapshot).abridged().document(),
    }


def _git(origin: Origin) -> dict[str, Any]:
    known = {"sync": origin.name, "commit": origin.commit}
    if origin.sync is None or origin.folder is None:
        return known
    return {
        **known,
        "url": origin.sync.spec.url,
        "branch": origin.sync.spec.branch,
        "folder": origin.folder.path,
        "state": origin.folder.state,
        "message": sentence(origin.folder.message),
        "diagnosis": of_sync(origin.sync).document(),
    }
