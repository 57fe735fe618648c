"""Pod templates: their hash, whether two are equal, and how ControllerRevisions store them."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from google.protobuf import json_format
from google.protobuf.struct_pb2 import Struct

from h9s._pb import apps_pb2, batch_pb2, core_pb2
from h9s.api.kinds import ApiObject
from h9s.api.manifests import json_mapping
from h9s.api.objects import is_controlled_by
from h9s.api.rules.pod_defaults import pod_spec_defaults
from h9s.errors import InvalidError
from h9s.syntax.caches import bounded_cache

#: A hash has no vowels and no digits that look like vowels, so that it cannot spell a word by accident.
_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"
_HASH_LENGTH = 10
REVISION_ANNOTATION = "deployment.kubernetes.io/revision"
_WITH_TEMPLATE = (
    apps_pb2.DaemonSet,
    apps_pb2.Deployment,
    apps_pb2.ReplicaSet,
    apps_pb2.ReplicationController,
    apps_pb2.StatefulSet,
    batch_pb2.Job,
)


def template_of(obj: ApiObject) -> core_pb2.PodTemplateSpec | None:
    """Return the template that the object's pods are made from, if it has one."""
    if isinstance(obj, _WITH_TEMPLATE):
        return obj.spec.template
    if isinstance(obj, batch_pb2.CronJob):
        return obj.spec.job_template.spec.template
    return obj.template if isinstance(obj, core_pb2.PodTemplate) else None


def template_hash(template: core_pb2.PodTemplateSpec, collision_count: int = 0) -> str:
    """Return a hash of ten characters that is safe in DNS names and labels.

    Equal templates and counts give equal hashes. A caller that finds its name taken by another template tries
    again with a higher `collision_count`.
    """
    digest = hashlib.sha256(template.SerializeToString(deterministic=True))
    if collision_count:
        digest.update(collision_count.to_bytes(4, "big"))
    return _encode_hash(int.from_bytes(digest.digest()[:16], "big"))


def _encode_hash(number: int) -> str:
    characters = []
    for _ in range(_HASH_LENGTH):
        number, index = divmod(number, len(_ALPHABET))
        characters.append(_ALPHABET[index])
    return "".join(characters)


#: This label tells the ReplicaSets of a Deployment apart. It is ignored when templates are compared.
TEMPLATE_HASH_LABEL = "pod-template-hash"


def same_template(a: core_pb2.PodTemplateSpec, b: core_pb2.PodTemplateSpec) -> bool:
    """Return whether two templates are the same but for `pod-template-hash`.

    A template that an older version stored may lack defaults, so they are compared with the defaults set.
    """
    return a == b or _comparable(_serialized(a)) == _comparable(_serialized(b))


def _serialized(template: core_pb2.PodTemplateSpec) -> bytes:
    return template.SerializeToString(deterministic=True)


@bounded_cache(2048)
def _comparable(serialized: bytes) -> bytes:
    template = core_pb2.PodTemplateSpec.FromString(serialized)
    template.metadata.labels.pop(TEMPLATE_HASH_LABEL, None)
    pod_spec_defaults(template.spec)
    return _serialized(template)


#: This label of a pod names the ControllerRevision whose template the pod was made from.
REVISION_LABEL = "controller-revision-hash"
#: This label of a ControllerRevision has the hash of its template, which is also part of its name.
HASH_LABEL = "controller.kubernetes.io/hash"


def revision_data(template: core_pb2.PodTemplateSpec) -> Struct:
    """Return the data of a revision that keeps the template.

    Equal templates give equal data. The result is shared and must not be changed.
    """
    return _cached_revision_data(template.SerializeToString(deterministic=True))


def template_of_revision(revision: apps_pb2.ControllerRevision) -> core_pb2.PodTemplateSpec:
    """Return the template that the revision keeps. The result is shared and must not be changed.

    Raises InvalidError if the revision keeps no template.
    """
    return _cached_template(revision.data.SerializeToString(deterministic=True))


@bounded_cache(1024)
def _cached_revision_data(serialized: bytes) -> Struct:
    written = json_mapping.write(core_pb2.PodTemplateSpec.FromString(serialized))
    data = Struct()
    # As in Kubernetes, the data is a strategic merge patch that replaces the workload's whole template.
    json_format.ParseDict({"spec": {"template": {"$patch": "replace", **written}}}, data)
    return data


@bounded_cache(1024)
def _cached_template(serialized: bytes) -> core_pb2.PodTemplateSpec:
    data = json_mapping.plain(Struct.FromString(serialized))
    spec = data.get("spec")
    fields = spec.get("template") if isinstance(spec, dict) else None
    if not isinstance(fields, dict):
        raise InvalidError("the revision keeps no pod template")
    template = core_pb2.PodTemplateSpec()
    problems = json_mapping.read(template, fields, ignore=frozenset({"$patch"}))
    if problems:
        raise InvalidError(f"the revision's pod template: {problems[0].path}: {problems[0].message}")
    return template


def _revision_number(replica_set: apps_pb2.ReplicaSet) -> int:
    """Return the rollout revision of a ReplicaSet; 0 if it has none."""
    text = replica_set.metadata.annotations.get(REVISION_ANNOTATION) or ""
    return int(text) if text.isascii() and text.isdigit() else 0


def own_replica_sets(
    deployment: apps_pb2.Deployment, replica_sets: Iterable[apps_pb2.ReplicaSet]
) -> dict[int, apps_pb2.ReplicaSet]:
    """Return the ReplicaSets of a Deployment by revision, ascending."""
    own = [each for each in replica_sets if is_controlled_by(each, deployment) and _revision_number(each)]
    return {_revision_number(each): each for each in sorted(own, key=_revision_number)}
