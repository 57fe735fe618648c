"""Names the images that nodes would have to pull before they could replace the pods of lost ones. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from h9s._pb.core_pb2 import Container, Pod
from h9s._pb.image_pins_pb2 import ImagePin, PinnedImage, StandbyImageReport, StandbyImageSet
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.plans_pb2 import PlanFinding
from h9s.api.images import image_pins, loaded_images
from h9s.api.objects import key_of
from h9s.api.workloads import pods
from h9s.controllers.cluster import Cluster
from h9s.diagnosis.verdict import Verdict, listed
from h9s.planning.findings import finding
from h9s.planning.workloads import Workload


def pull_findings(cluster: Cluster, new_pods: Iterable[tuple[Workload, Pod]]) -> Iterator[PlanFinding]:
    """Yield one finding for each workload and node where a pod would not find all its images."""
    seen = set()
    for workload, pod in new_pods:
        name = pod.spec.node_name
        node = cluster.nodes.get("", name)
        if node is None or not image_pins.has_images(node) or (workload, name) in seen:
            continue
        seen.add((workload, name))
        key = image_pins.pin_key(pod)
        pin = (cluster.cache.of(ImagePin).get(*key) if key else None) or ImagePin()
        # For each missing image: why the node could not pull it in advance, or "".
        missing: dict[str, str] = {}
        without_registry = []
        for container in image_pins.containers(pod):
            entry = image_pins.entry_of(pin, container)
            report = _report(cluster, name, pin, entry)
            if report.state != image_pins.PRESENT and not _is_there(cluster, pod, container, entry):
                missing[container.image] = report.message
                # An image without a digest has no registry. If a standby node has failed to get it, this node
                # would fail too.
                asked = (_report(cluster, each, pin, entry).state for each in pin.spec.standby_nodes)
                if entry is not None and not entry.digest and image_pins.FAILED in asked:
                    without_registry.append(container.image)
        # Only a pod that must keep the version of its images is stuck: one in a stack, or with a claim.
        # Others take whichever image has that name on their node.
        is_stuck = bool(without_registry) and image_pins.keeps_version(pod)
        if is_stuck:
            message = f"does not start on {name}, which cannot get {listed(without_registry)}"
            advice = "Load it onto all nodes with `howbectl image load`, or use a registry."
        elif missing:
            message = f"waits on {name} until the node has pulled {listed(list(missing))}"
            why = next(filter(None, missing.values()), "")
            advice = f"It could not pull them in advance: {why}" if why else ""
        else:
            continue
        yield finding(workload.key(), Verdict("error" if is_stuck else "idle", "ImagePull", message, advice))


def _report(cluster: Cluster, node: str, pin: ImagePin, entry: PinnedImage | None) -> StandbyImageReport:
    """Return what the node has reported about the pinned image. The report is empty unless the node is a
    standby of the pin."""
    images = cluster.cache.of(StandbyImageSet).get("", node) if node in pin.spec.standby_nodes else None
    found = (report for wanted, report in image_pins.reports(images, key_of(pin)) if wanted.image == entry)
    return next(found, StandbyImageReport())


def _is_there(cluster: Cluster, pod: Pod, container: Container, entry: PinnedImage | None) -> bool:
    """Return whether the pod's node has the image: it is a loaded image, or a pod on that node has run it.

    `entry` is the image's entry in the pod's pin, if it has one. Pods that exist only in the plan do not
    count as having run an image, because their statuses have no image ids.
    """
    is_loaded = cluster.cache.of(LoadedImage).get("", loaded_images.object_name(container.image)) is not None
    if is_loaded and (entry is None or entry.loaded):
        return True
    ids = None if entry is None else {each.id for each in entry.platforms}
    key = image_pins.pin_key(pod)
    return any(
        ids is None or status.image_id in ids or image_pins.pin_key(other) == key
        for other in cluster.pods_by_node.get(pod.spec.node_name)
        for status in pods.container_statuses(other.status)
        if status.image_id and status.image == container.image
    )
