"""The identity of a StatefulSet's pods: ordinals, names, labels and claims."""

from __future__ import annotations

import copy

from h9s._pb import apps_pb2, core_pb2, meta_pb2, volumes_pb2
from h9s.api.workloads.pod_templates import REVISION_LABEL
from h9s.api.workloads.single_pods import POD_NAME_LABEL
from h9s.controllers.adoption import pod_for
from h9s.syntax import names

POD_INDEX_LABEL = "apps.kubernetes.io/pod-index"


def ordinals(stateful_set: apps_pb2.StatefulSet) -> range:
    """Return the ordinals of the desired pods."""
    spec = stateful_set.spec
    replicas = spec.replicas if spec.HasField("replicas") else 1
    return range(spec.ordinals.start, spec.ordinals.start + replicas)


def numbered(name: str) -> tuple[str, int] | None:
    """Return the name without its ordinal, and the ordinal; None if the name does not end with an ordinal."""
    stem, dash, number = name.rpartition("-")
    if not (dash and number.isascii() and number.isdecimal()):
        return None
    if number != str(int(number)):
        # An ordinal has no leading zeros.
        return None
    return stem, int(number)


def ordinal_in(name: str, stem: str) -> int | None:
    """Return the ordinal in the name of a pod or claim, or None if the rest of the name is not `stem`. For
    pods, `stem` is the StatefulSet's name, and for claims one of its `claim_stems`."""
    found = numbered(name)
    return found[1] if found is not None and found[0] == stem else None


def pod_name(stateful_set: apps_pb2.StatefulSet, ordinal: int) -> str:
    """Return the name of the pod with this ordinal."""
    return f"{stateful_set.metadata.name}-{ordinal}"


def host_name(stateful_set: apps_pb2.StatefulSet, ordinal: int) -> str:
    """Return the pod's name, shortened to the length of a host name or label value. It keeps the ordinal, so
    it is unique."""
    name = pod_name(stateful_set, ordinal)
    return name if len(name) <= names.MAX_LABEL else names.joined(stateful_set.metadata.name, str(ordinal))


def claim_name(
    template: volumes_pb2.PersistentVolumeClaim, stateful_set: apps_pb2.StatefulSet, ordinal: int
) -> str:
    """Return the name of the claim of a template and an ordinal."""
    return f"{template.metadata.name}-{pod_name(stateful_set, ordinal)}"


def claim_stems(stateful_set: apps_pb2.StatefulSet) -> list[str]:
    """Return the names of the StatefulSet's claims without the ordinal."""
    return [
        f"{template.metadata.name}-{stateful_set.metadata.name}"
        for template in stateful_set.spec.volume_claim_templates
    ]


def claim_names(stateful_set: apps_pb2.StatefulSet, ordinal: int) -> list[str]:
    """Return the names of one pod's claims."""
    return [
        claim_name(template, stateful_set, ordinal) for template in stateful_set.spec.volume_claim_templates
    ]


def new_pod(
    stateful_set: apps_pb2.StatefulSet, ordinal: int, template: core_pb2.PodTemplateSpec, revision: str
) -> core_pb2.Pod:
    """Return the pod with this ordinal, from the template of a revision, with its identity and its claims."""
    pod = pod_for(stateful_set, template, name=pod_name(stateful_set, ordinal))
    pod = with_identity_labels(stateful_set, pod, ordinal)
    pod.metadata.labels[REVISION_LABEL] = revision
    spec = pod.spec
    spec.hostname = host_name(stateful_set, ordinal)
    spec.subdomain = stateful_set.spec.service_name
    claims = {each.metadata.name: each for each in stateful_set.spec.volume_claim_templates}
    kept = [copy.deepcopy(volume) for volume in spec.volumes if volume.name not in claims]
    del spec.volumes[:]
    for volume_name, claim in claims.items():
        volume = spec.volumes.add(name=volume_name)
        volume.persistent_volume_claim.claim_name = claim_name(claim, stateful_set, ordinal)
    spec.volumes.extend(kept)
    return pod


def with_identity_labels(stateful_set: apps_pb2.StatefulSet, pod: core_pb2.Pod, ordinal: int) -> core_pb2.Pod:
    """Return the pod with its identity labels. An adopted pod may lack them."""
    wanted = {POD_NAME_LABEL: host_name(stateful_set, ordinal), POD_INDEX_LABEL: str(ordinal)}
    if wanted.items() <= dict(pod.metadata.labels).items():
        return pod
    changed = copy.deepcopy(pod)
    changed.metadata.labels.update(wanted)
    return changed


def new_claim(
    stateful_set: apps_pb2.StatefulSet, ordinal: int, template: volumes_pb2.PersistentVolumeClaim
) -> volumes_pb2.PersistentVolumeClaim:
    """Return the claim of an ordinal. It is kept when the pod is deleted, and by default also when the
    StatefulSet is deleted."""
    return volumes_pb2.PersistentVolumeClaim(
        metadata=meta_pb2.ObjectMeta(
            name=claim_name(template, stateful_set, ordinal),
            namespace=stateful_set.metadata.namespace,
            labels={**template.metadata.labels, **stateful_set.spec.selector.match_labels},
            annotations=template.metadata.annotations,
        ),
        spec=template.spec,
    )


def revision_of(pod: core_pb2.Pod) -> str:
    """Return the name of the revision that the pod was created from."""
    return pod.metadata.labels.get(REVISION_LABEL) or ""
