"""ImagePins and StandbyImageSets: which pods have a pin, and what nodes report. Pure.

A *pin* records which images the pods of one revision of a workload run, since a tag can later mean another
image. A StandbyImageSet lists the images that a node keeps for pods that it would take over.

The name of a pod's pin is computed from the pod alone. So no label or annotation has to be added to pods, and
pods that an earlier version of h9s has started find their pin too.
"""

from __future__ import annotations

import copy
import hashlib
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from h9s._pb import core_pb2
from h9s._pb.image_pins_pb2 import ImagePin, PinnedImage, StandbyImage, StandbyImageReport, StandbyImageSet
from h9s.api.objects import Key, eventual_controller_of
from h9s.api.stacks.stack_labels import NEW_IMAGE, STACK_LABEL
from h9s.api.workloads.config_changes import CONFIG_CHANGE
from h9s.api.workloads.pods import top_controller

#: On an ImagePin: a checksum of its workload's kind and name.
WORKLOAD_LABEL = "h9s.io/workload"
#: On an ImagePin: `true` if one of its images was loaded.
LOADED_LABEL = "h9s.io/loaded"
#: The states of an image on a node, from best to worst. `pin_states` relies on this order.
PRESENT, PULLING, FAILED = STATES = ("Present", "Pulling", "Failed")
#: The message of a report with the fault NoRoom. Controllers of 0.4.0 compare it.
NO_ROOM = "the disk of the node's images has no room for it"
ALWAYS, NEVER = "Always", "Never"
_RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
#: The labels and annotations that a restart changes, or that differ between the pods of a revision.
_NOT_OF_TEMPLATE = frozenset(
    {_RESTARTED_AT, CONFIG_CHANGE, "pod-template-hash", "controller-revision-hash"}
    | {"statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index"}
)


class Workload(NamedTuple):
    """The topmost owner of a pod, or the pod itself."""

    namespace: str
    kind: str
    name: str


def has_claim(spec: core_pb2.PodSpec) -> bool:
    """Return whether the pod has a claim that outlasts it."""
    return any(each.HasField("persistent_volume_claim") for each in spec.volumes)


def keeps_version(pod: core_pb2.Pod) -> bool:
    """Return whether the pod must keep the version of its images, because it is in a stack or has a claim."""
    return STACK_LABEL in pod.metadata.labels or has_claim(pod.spec)


def containers(pod: core_pb2.Pod) -> list[core_pb2.Container]:
    """Return the containers that belong to the pod's revision, which leaves out the ephemeral ones."""
    return [*pod.spec.init_containers, *pod.spec.containers]


def workload_of(pod: core_pb2.Pod) -> Workload | None:
    """Return the workload whose pin the pod has, or None if it has no pin.

    Single pods and Jobs have one only if `keeps_version` is true for them.
    """
    metadata = pod.metadata
    owner = eventual_controller_of(pod)
    kind, name = ("Pod", metadata.name) if owner is None else (owner.kind, owner.name)
    if kind in ("Pod", "Job") and not keeps_version(pod):
        return None
    return Workload(metadata.namespace, *top_controller(pod, kind, name))


def pin_key(pod: core_pb2.Pod) -> Key | None:
    """Return the namespace and the name of the pod's pin, if it has one."""
    workload = workload_of(pod)
    if workload is None:
        return None
    labels = pod.metadata.labels
    revision = (
        labels.get("pod-template-hash") or labels.get("controller-revision-hash") or _programs_checksum(pod)
    )
    readable = re.sub("[^a-z0-9]+", "-", workload.name.lower())[:50].strip("-") or "pin"
    return workload.namespace, f"{readable}-{_checksum(workload.kind, workload.name, revision)}"


def _programs_checksum(pod: core_pb2.Pod) -> str:
    """Return a checksum of the pod's images, commands and variables.

    The checksum stands for the revision if the owner has none. The rest of a spec can differ from pod to pod.
    """
    parts = [pod.metadata.annotations.get(NEW_IMAGE, "")]
    for each in containers(pod):
        parts += (each.name, each.image, each.image_pull_policy, *each.command, *each.args)
        parts += (f"{variable.name}={variable.value}" for variable in each.env)
    return _checksum(*parts)


def _template_checksum(pod: core_pb2.Pod) -> str:
    """Return a checksum of what the pod has from its template, without the parts that controllers fill in."""
    spec = copy.deepcopy(pod.spec)
    metadata = pod.metadata
    spec.node_name = spec.hostname = ""
    spec.ClearField("affinity")
    del spec.volumes[:], spec.scheduling_gates[:]
    for each in (*spec.init_containers, *spec.containers):
        del each.volume_mounts[:]
    marks = sorted((*metadata.labels.items(), *metadata.annotations.items()))
    config_names = [each.config_map.name or each.secret.secret_name for each in pod.spec.volumes]
    return _checksum(
        spec.SerializeToString(deterministic=True).hex(),
        *(f"{key}={value}" for key, value in marks if key not in _NOT_OF_TEMPLATE),
        *filter(None, config_names),
    )


def _checksum(*parts: str) -> str:
    return hashlib.sha256("\0".join(parts).encode(errors="replace")).hexdigest()[:12]


def new_pin(pod: core_pb2.Pod) -> ImagePin:
    """Return the pin of a pod that has one, without images."""
    workload = workload_of(pod)
    key = pin_key(pod)
    assert workload is not None, "only some pods have a pin"
    assert key is not None
    pin = ImagePin()
    pin.metadata.namespace, pin.metadata.name = key
    pin.metadata.labels[WORKLOAD_LABEL] = _checksum(workload.kind, workload.name)
    if STACK_LABEL in pod.metadata.labels:
        pin.metadata.labels[STACK_LABEL] = pod.metadata.labels[STACK_LABEL]
    pin.spec.workload_kind = workload.kind
    pin.spec.workload_name = workload.name
    pin.spec.config_change = pod.metadata.annotations.get(CONFIG_CHANGE, "")
    pin.spec.restarted_at = pod.metadata.annotations.get(_RESTARTED_AT, "")
    pin.spec.template_checksum = _template_checksum(pod)
    return pin


def inherits_from(new: ImagePin, others: Sequence[ImagePin]) -> ImagePin | None:
    """Return the pin whose images a new pin takes over, or None if it starts without images.

    `others` are the other pins of its workload, the latest first. There must be at least one.

    The new pin inherits in two cases:

    - No user has asked for the new revision: a restore has changed the template, or a ConfigMap or Secret has
      changed. It inherits from the latest pin.
    - The workload was rolled back to an earlier template, but has kept its newer annotations of restarts, so
      that it counts as a new revision. It inherits from the pin that last had the same template.
    """
    own = new.spec
    latest = others[0]
    if latest.spec.restored or own.config_change not in ("", latest.spec.config_change):
        return latest
    earlier = next((each for each in others if each.spec.template_checksum == own.template_checksum), None)
    # This is no rollback if the template is new or still the latest one, or if somebody has asked for a
    # restart.
    if earlier is None or earlier is latest or own.restarted_at != latest.spec.restarted_at:
        return None
    if earlier.spec.restarted_at == own.restarted_at and earlier.spec.config_change == own.config_change:
        # The annotations are the same, so the two revisions differ in something that the checksum leaves out.
        return None
    return earlier


def is_for(entry: PinnedImage, container: core_pb2.Container) -> bool:
    """Return whether the entry is for the container.

    A container with the pull policy Always follows its tag. It shares no entry with containers that do not.
    """
    follows = container.image_pull_policy == ALWAYS
    return entry.image == container.image and (entry.pull_policy == ALWAYS) == follows


def entry_of(pin: ImagePin, container: core_pb2.Container) -> PinnedImage | None:
    """Return what the pin says of the container's image."""
    return next((each for each in pin.spec.images if is_for(each, container)), None)


def covers(entry: PinnedImage, platform: str) -> bool:
    """Return whether the entry says which image a node of this platform runs."""
    # A registry's digest holds for all platforms.
    return bool(entry.digest) or any(each.platform == platform for each in entry.platforms)


def last_use(pin: ImagePin) -> tuple[bool, int, int]:
    """Return a key that sorts the pins of a workload by their last use. The one that is in use comes last."""
    spec = pin.spec
    return (
        not spec.HasField("idle_since"),
        spec.idle_since.ToNanoseconds(),
        pin.metadata.creation_timestamp.seconds,
    )


def has_images(node: core_pb2.Node) -> bool:
    """Return whether the node's runtime uses images."""
    return node.status.node_info.container_runtime_version.startswith("docker:")


def standby_key(wanted: StandbyImage) -> str:
    """Return the key under which a node reports about a standby image. The key changes with the image."""
    version = hashlib.sha256(wanted.image.SerializeToString(deterministic=True)).hexdigest()[:12]
    return f"{wanted.namespace}/{wanted.pin}/{version}"


def reports(
    images: StandbyImageSet | None, pin: Key | None = None
) -> Iterator[tuple[StandbyImage, StandbyImageReport]]:
    """Yield what a node should keep, for one pin or all, each with its report, which may be empty."""
    if images is not None:
        by_key = {each.key: each for each in images.status.images}
        for wanted in images.spec.images:
            if pin is None or pin == (wanted.namespace, wanted.pin):
                yield wanted, by_key.get(standby_key(wanted)) or StandbyImageReport()


def pin_states(images: StandbyImageSet | None, pin: Key | None = None) -> dict[Key, str]:
    """Return the state of each pin on a node: Present if the node has all its images, Failed if it cannot get
    one, and else Pulling."""
    states: dict[Key, str] = {}
    for wanted, report in reports(images, pin):
        key = wanted.namespace, wanted.pin
        states[key] = max(states.get(key, PRESENT), report.state or PULLING, key=STATES.index)
    return states
