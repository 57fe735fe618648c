"""ImagePulls, which get the images of a workload's next pods onto nodes before the old pods stop. Pure.

1. The program that updates a stack, or else the Deployment controller, creates the pull. Both derive its name
   from the template, so they arrive at the same object.
2. The ImagePull controller writes into the status which nodes will run the new pods.
3. Each of these nodes gets the images, and writes a report.

The state of a pull is not stored. It follows from the reports.
"""

from __future__ import annotations

import copy
from typing import NamedTuple, TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod, PodTemplateSpec
from h9s._pb.image_pulls_pb2 import ImagePull, ImagePullReport
from h9s.api.details import Fault
from h9s.api.images import image_pins
from h9s.api.images.image_pins import FAILED, PRESENT, PULLING
from h9s.api.images.loaded_images import size_text
from h9s.api.rules.jobs import JOB_UID_LABELS
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.workloads.pod_templates import REVISION_LABEL, TEMPLATE_HASH_LABEL, template_hash
from h9s.syntax import names

Workload: TypeAlias = Deployment | DaemonSet | Job
WORKLOAD_KINDS = ("Deployment", "DaemonSet", "Job")
#: The state of a pull whose nodes have not been chosen yet. The others are those of `image_pins.STATES`.
PENDING = "Pending"


class Standing(NamedTuple):
    """How far a pull is. `text` is a clause that says what is awaited, or what has failed."""

    state: str
    text: str = ""


def pull_name(workload: Workload) -> str:
    """Return the name of the pull for the workload's present template."""
    stem = f"{type(workload).__name__.lower()}-{workload.metadata.name}"
    return names.joined(stem, template_hash(_template_of(workload)), limit=names.MAX_SUBDOMAIN)


def new_pull(workload: Workload) -> ImagePull:
    """Return the pull for the workload's present template. The workload must have its defaults."""
    pull = ImagePull()
    metadata, spec = pull.metadata, pull.spec
    metadata.namespace, metadata.name = workload.metadata.namespace, pull_name(workload)
    for label in (STACK_LABEL, SERVICE_LABEL):
        if label in workload.metadata.labels:
            metadata.labels[label] = workload.metadata.labels[label]
    spec.workload_kind, spec.workload_name = type(workload).__name__, workload.metadata.name
    spec.template.CopyFrom(_template_of(workload))
    if isinstance(workload, Job):
        spec.replicas = workload.spec.parallelism
        return pull
    hashed = template_hash(workload.spec.template, workload.status.collision_count)
    if isinstance(workload, Deployment):
        spec.replicas = workload.spec.replicas
        spec.template.metadata.labels[TEMPLATE_HASH_LABEL] = hashed
    else:
        spec.template.metadata.labels[REVISION_LABEL] = hashed
    return pull


def _template_of(workload: Workload) -> PodTemplateSpec:
    template = copy.deepcopy(workload.spec.template)
    # A Job's template has its uid in these labels, and each dry run makes up another one.
    for label in JOB_UID_LABELS:
        template.metadata.labels.pop(label, None)
    return template


def workload_of(pull: ImagePull) -> image_pins.Workload:
    """Return the workload that the pull is for."""
    return image_pins.Workload(pull.metadata.namespace, pull.spec.workload_kind, pull.spec.workload_name)


def future_pod(pull: ImagePull) -> Pod:
    """Return a pod like those that the workload will get. It has the same ImagePin as they will."""
    template = pull.status.admitted if pull.status.HasField("admitted") else pull.spec.template
    pod = Pod(spec=template.spec)
    metadata = pod.metadata
    metadata.namespace = pull.metadata.namespace
    metadata.generate_name = names.generated_name_prefix(pull.spec.workload_name)
    metadata.labels.update(template.metadata.labels)
    metadata.annotations.update(template.metadata.annotations)
    kind, name = pull.spec.workload_kind, pull.spec.workload_name
    if kind == "Deployment":
        hashed = template.metadata.labels.get(TEMPLATE_HASH_LABEL, "")
        kind, name = "ReplicaSet", names.joined(name, hashed, limit=names.MAX_SUBDOMAIN)
    # The owner may not exist yet, so the pull lends it its uid.
    api_version = "batch/v1" if kind == "Job" else "apps/v1"
    metadata.owner_references.add(
        api_version=api_version, kind=kind, name=name, uid=pull.metadata.uid, controller=True
    )
    return pod


def is_for_node(pull: ImagePull, node: str) -> bool:
    """Return whether the node should get the pull's images."""
    return node in pull.status.nodes or node in pull.status.standby_nodes


def report_of(pull: ImagePull, node: str) -> ImagePullReport:
    """Return the node's report. A node that has not written one counts as pulling."""
    found = (each for each in pull.status.reports if each.node_name == node)
    return next(found, ImagePullReport(node_name=node, state=PULLING))


def wrong_platforms(pull: ImagePull) -> list[ImagePullReport]:
    """Return the reports of the nodes whose architecture an image lacks, and whose place another node could
    take. No node can take the place of one of a DaemonSet."""
    if pull.spec.workload_kind == "DaemonSet":
        return []
    return [each for each in pull.status.reports if each.fault == Fault.WRONG_PLATFORM]


def standing_of(pull: ImagePull) -> Standing:
    """Return how far the pull is.

    It has failed as soon as one node that will run the pods has. A standby node is waited for while it pulls,
    but not after a failure: a fault of the second machine must not make updates impossible. A node of the
    wrong architecture is waited for too, until the controller has chosen another one, or has found none.
    """
    status = pull.status
    if not status.HasField("admitted"):
        return Standing(PENDING, "the nodes for the new pods are being chosen")
    unfit = [each for each in wrong_platforms(pull) if each.node_name in status.nodes]
    if status.lacks_node and unfit:
        return Standing(FAILED, failure_text(unfit[0]))
    if status.lacks_node:
        return Standing(FAILED, "no node that is ready and schedulable suits the new pods and their volumes")
    for node in status.nodes:
        report = report_of(pull, node)
        if report.state == FAILED and report not in unfit:
            return Standing(FAILED, failure_text(report))
    if unfit:
        return Standing(PULLING, f"another node is being chosen, because {failure_text(unfit[0])}")
    reports = (report_of(pull, node) for node in (*status.nodes, *status.standby_nodes))
    pulling = [each for each in reports if each.state == PULLING]
    return Standing(PULLING, _progress_text(pull, pulling)) if pulling else Standing(PRESENT)


def failure_text(report: ImagePullReport) -> str:
    """Return a clause that says why a node has failed."""
    return f"node {report.node_name} reports: {report.message}"


def _progress_text(pull: ImagePull, pulling: list[ImagePullReport]) -> str:
    who = f"node {pulling[0].node_name} is" if len(pulling) == 1 else f"{len(pulling)} nodes are"
    wanted = sorted({each.image for each in image_pins.containers(future_pod(pull))})
    text = f"{who} pulling {pulling[0].image or ', '.join(wanted)}"
    if total := sum(each.total_bytes for each in pulling):
        text += f" ({size_text(sum(each.downloaded_bytes for each in pulling))} of {size_text(total)})"
    return text
