"""How a stack's history is stored, and how the running stack differs from its last revision. Pure.

The history is a ConfigMap, and each revision's files and variables are in Secrets. Neither has the label
`h9s.io/stack`, so earlier releases of howbectl neither prune nor remove them. No controller acts on them:
deleting or restoring them changes nothing that runs.
"""

from __future__ import annotations

import copy
import hashlib
import json
import re
import zlib
from collections.abc import Iterable, Sized
from enum import StrEnum
from typing import NamedTuple

from google.protobuf import json_format
from google.protobuf.message import DecodeError

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.core_pb2 import PodTemplateSpec
from h9s._pb.networking_pb2 import Ingress, NetworkPolicy
from h9s._pb.services_pb2 import Service
from h9s._pb.stack_history_pb2 import DeployedObject, StackHistory
from h9s.api.kinds import ApiObject
from h9s.api.manifests import json_mapping
from h9s.api.objects import object_name
from h9s.api.stacks.docker_view import name_stem
from h9s.api.stacks.entry_points import ENTRY_POINTS
from h9s.api.stacks.held_routes import released
from h9s.api.stacks.stack_labels import ROLLBACK, ROLLED_BACK
from h9s.api.stacks.stopped_services import started
from h9s.api.workloads.config_changes import CONFIG_CHANGE
from h9s.errors import InvalidError

#: The label of a stack's history and of the Secrets with its files, which has the stack's name.
HISTORY_LABEL = "h9s.io/history-of"
#: The type of the Secrets with a revision's files and variables.
CONTENT_TYPE = "h9s.io/stack-revision"
CONTENT_KEY = "content-v1"
#: The keys of the ConfigMap. A small history is JSON, which people can read. A large one is compressed
#: protobuf instead, because parsing it as JSON would hold up a server for a second.
_JSON_KEY, _COMPRESSED_KEY = "history-v1.json", "history-v1.pb.zlib"
_MAX_JSON_BYTES, _MAX_BYTES = 32 * 1024, 8 * 1024 * 1024
#: The most entries that a history's lists and maps may have together. Ten revisions of 3,000 services have
#: fewer.
_MAX_ENTRIES = 50_000
KEPT_REVISIONS = 10
#: A later release may keep more.
_MAX_REVISIONS = 100

#: The actions that make a revision.
DEPLOY, REDEPLOY, ROLL_BACK, PULL, RESTORE = "Deploy", "Redeploy", "Rollback", "Pull", "Restore"
#: The outcomes of a revision.
UP, NOT_UP = "Up", "NotUp"

#: The keys of labels and annotations that h9s and kubectl write.
_OF_CLUSTER = re.compile(r"([^/]*\.)?(h9s|kubernetes)\.io/")
#: The highest number and the latest time that a revision can have. Only a damaged history has others.
_MAX_NUMBER, _MAX_TIME = 10**8, 10**11

#: The kinds whose changes are noticed. The stack's Secrets and ConfigMaps are immutable, or hidden from most.
COMPARED_KINDS = (Deployment, StatefulSet, DaemonSet, Job, Service, Ingress, NetworkPolicy)
#: The annotations with which a restart replaces pods. They are no change of a service.
RESTART_MARKS = (CONFIG_CHANGE, "kubectl.kubernetes.io/restartedAt")


def history_name(stack: str) -> str:
    """Return the name of the ConfigMap with a stack's history."""
    return f"{name_stem(stack)}-stack-history"


def history_of(config_map: ConfigMap) -> StackHistory:
    """Return the history in a ConfigMap. Raises InvalidError if it has none that this release can read."""
    try:
        history = _parse(config_map)
        _check_size(history)
        _check_revisions(history)
    except (json_format.ParseError, DecodeError, zlib.error, ValueError, TypeError, RecursionError):
        metadata = config_map.metadata
        raise InvalidError(
            f"configmap/{metadata.name} is damaged, or is not a stack's history: to begin a new history, run"
            f" `howbectl delete configmap -n {metadata.namespace} {metadata.name}`"
        ) from None
    if history.namespace not in ("", config_map.metadata.namespace):
        # A restore by 0.4.0 copies the ConfigMap as it is.
        for revision in history.revisions:
            revision.copied_from = revision.copied_from or history.namespace
        history.namespace = config_map.metadata.namespace
    return history


def _parse(config_map: ConfigMap) -> StackHistory:
    if _COMPRESSED_KEY in config_map.binary_data:
        decompressor = zlib.decompressobj()
        data = decompressor.decompress(config_map.binary_data[_COMPRESSED_KEY], _MAX_BYTES)
        if not decompressor.eof:
            raise ValueError("it is incomplete, or too large")
        return StackHistory.FromString(data)
    text = config_map.data.get(_JSON_KEY, "")
    if len(text) > _MAX_JSON_BYTES:
        raise ValueError("it is too large")
    return json_format.Parse(text, StackHistory(), ignore_unknown_fields=True)


def _check_size(history: StackHistory) -> None:
    """Raise ValueError if the history has more than any deploy writes."""
    if len(history.revisions) > _MAX_REVISIONS:
        raise ValueError("it has too many revisions")
    collections: list[Sized] = [history.objects, history.warnings, history.ties]
    for each in history.revisions:
        collections += [each.services, each.changes, each.gap, each.orphans, each.copies]
        collections += [each.content_secrets, each.update_policy.volumes, each.update_policy.unrehearsed]
    if sum(map(len, collections)) > _MAX_ENTRIES:
        raise ValueError("it has too many entries")


def _check_revisions(history: StackHistory) -> None:
    """Raise ValueError unless the revisions have rising numbers, and possible times."""
    previous = 0
    for revision in history.revisions:
        if not (previous < revision.number <= _MAX_NUMBER and 0 <= revision.time <= _MAX_TIME):
            raise ValueError("a revision has an impossible number or time")
        previous = revision.number


def with_history(config_map: ConfigMap, history: StackHistory) -> ConfigMap:
    """Return a copy of the ConfigMap that has this history."""
    result = copy.deepcopy(config_map)
    result.data.clear()
    result.binary_data.clear()
    text = json.dumps(json_format.MessageToDict(history), sort_keys=True)
    if len(text) <= _MAX_JSON_BYTES:
        result.data[_JSON_KEY] = text
    else:
        result.binary_data[_COMPRESSED_KEY] = zlib.compress(history.SerializeToString(deterministic=True))
    return result


def without_restart_marks(template: PodTemplateSpec) -> PodTemplateSpec:
    """Return a copy of the template without `RESTART_MARKS`."""
    result = copy.deepcopy(template)
    for mark in RESTART_MARKS:
        result.metadata.annotations.pop(mark, None)
    return result


def deployed_object(stored: ApiObject) -> DeployedObject:
    """Return what the history notes of an object of `COMPARED_KINDS`.

    Stopping and restarting a service do not change the result. The hash reveals nothing, because it covers
    only what the object itself shows.
    """
    obj = copy.deepcopy(started(stored))
    assert isinstance(obj, COMPARED_KINDS)
    if isinstance(obj, Job):
        # A Job cannot be changed, only replaced by one of another name.
        return DeployedObject()
    replicas = 0
    if isinstance(obj, Deployment | StatefulSet):
        replicas = obj.spec.replicas
        obj.spec.ClearField("replicas")
    if isinstance(obj, Deployment | StatefulSet | DaemonSet):
        obj.spec.template.CopyFrom(without_restart_marks(obj.spec.template))
    if isinstance(obj, Service):
        # The cluster chooses these, and chooses others in a dry run.
        for field in ("cluster_ip", "cluster_ips", "health_check_node_port"):
            obj.spec.ClearField(field)
        for port in obj.spec.ports:
            port.ClearField("node_port")
    text = json.dumps([json_mapping.write(obj.spec), _labels_of_users(obj)], sort_keys=True)
    return DeployedObject(digest=hashlib.sha256(text.encode()).hexdigest()[:12], replicas=replicas)


def _labels_of_users(obj: ApiObject) -> list[dict[str, str]]:
    """Return the labels and annotations that can come from a Compose file, without the cluster's own."""
    if isinstance(obj, Ingress):
        # An Ingress has its protections in annotations. A hold is the cluster's doing, and no change.
        annotations = dict(released(obj).metadata.annotations)
        annotations.pop(ENTRY_POINTS, None)
        return [annotations]
    if isinstance(obj, Deployment | DaemonSet):
        parts = (obj.metadata.labels, obj.metadata.annotations)
        return [{key: value for key, value in part.items() if not _OF_CLUSTER.match(key)} for part in parts]
    return []


class Change(StrEnum):
    """What has happened to an object, in the words that follow its name."""

    ADDED = "was added"
    CHANGED = "was changed"
    SCALED = "was scaled"
    DELETED = "was deleted"
    ROLLED_BACK = "was rolled back after a failed update"


class Difference(NamedTuple):
    """An object that is not as the last revision has left it."""

    #: Such as `deployment.apps/web`.
    name: str
    change: Change

    def __str__(self) -> str:
        return f"{self.name} {self.change}"


def differences(history: StackHistory, members: Iterable[ApiObject]) -> list[Difference]:
    """Return what was changed without a revision: by hand, by an earlier howbectl, or by a controller.

    `members` are the stack's objects, and must include all of `COMPARED_KINDS`.
    """
    if not history.revisions:
        return []
    present = {object_name(each): each for each in members if isinstance(each, COMPARED_KINDS)}
    found = [Difference(name, Change.DELETED) for name in history.objects if name not in present]
    for name, obj in present.items():
        if name not in history.objects:
            found.append(Difference(name, Change.ADDED))
            continue
        before, now = history.objects[name], deployed_object(obj)
        if now.digest != before.digest:
            is_rolled_back = obj.metadata.annotations.get(ROLLBACK, "").startswith(ROLLED_BACK)
            found.append(Difference(name, Change.ROLLED_BACK if is_rolled_back else Change.CHANGED))
        elif now.replicas != before.replicas:
            found.append(Difference(name, Change.SCALED))
    return sorted(found)
