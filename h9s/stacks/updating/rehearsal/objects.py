"""Turns a stack's objects into those of its rehearsal. Pure.

Only what the pods need is taken over. So there are no Ingresses, published ports, descriptions for proxies or
service accounts. The stack's NetworkPolicies are left out too, because policies add up: they would open what
the rehearsal's own policy closes. Admission gives the pods the lowest priority.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Mapping, Sequence

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Pod, PodSpec, PodTemplateSpec
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.images import image_pins
from h9s.api.kinds import ApiObject
from h9s.api.rules.jobs import JOB_UID_LABELS
from h9s.api.stacks import stack_labels, stack_volumes
from h9s.api.stacks.stack_labels import DEPENDS_ON, SERVICE_LABEL, STACK_LABEL
from h9s.api.stacks.stack_names import OWN_NETWORK, SHARED_NETWORK
from h9s.api.workloads import pods
from h9s.stacks.members import service_of
from h9s.stacks.updating.rehearsal.services import RehearsedService, containers_of

#: The annotations of workloads and Services that a rehearsal needs. Those for rollbacks are not among them.
_KEPT = (stack_labels.MODE, stack_volumes.IMAGE_VOLUMES, stack_labels.ALL_PORTS, stack_labels.ALIASES)


def supporting_objects(
    namespace: str,
    members: Sequence[ApiObject],
    configuration: Iterable[Secret | ConfigMap],
    empty_claims: Iterable[PersistentVolumeClaim],
) -> list[ApiObject]:
    """Return all objects of the rehearsal except its workloads and its copies."""
    objects: list[ApiObject] = []
    for each in configuration:
        copied = copy.deepcopy(each)
        copied.metadata.CopyFrom(_metadata(each, namespace))
        objects.append(copied)
    objects += (stack_volumes.new_claim(_metadata(each, namespace)) for each in empty_claims)
    for member in members:
        if isinstance(member, Service) and member.spec.type in ("", "ClusterIP"):
            objects.append(_service(member, namespace))
    return objects


def workload_of(
    service: RehearsedService, spec: PodSpec, namespace: str, rehearsed: Collection[str]
) -> Deployment | Job:
    """Return the workload that runs one pod of the service.

    `spec` is that of its pod with the rehearsal's volumes, and `rehearsed` names all services that start.
    """
    real = service.workload
    template = PodTemplateSpec(metadata=real.spec.template.metadata, spec=spec)
    _isolate(template)
    _wait_only_for(rehearsed, template)
    if isinstance(real, Job):
        # The apiserver has added these labels, which name the real Job.
        for label in JOB_UID_LABELS:
            template.metadata.labels.pop(label, "")
        job = Job(metadata=_metadata(real, namespace))
        job.spec.template.CopyFrom(template)
        job.spec.backoff_limit = real.spec.backoff_limit
        return job
    deployment = Deployment(metadata=_metadata(real, namespace))
    deployment.spec.replicas = 1
    deployment.spec.selector.CopyFrom(real.spec.selector)
    deployment.spec.template.CopyFrom(template)
    return deployment


def use_running_images(spec: PodSpec, service: str, running: Sequence[Pod], pins: Iterable[ImagePin]) -> None:
    """Give an unchanged service the images that it really runs, in place. Its tags may mean others by now."""
    pins_by_name: Mapping[str, ImagePin] = {each.metadata.name: each for each in pins}
    keys = (image_pins.pin_key(pod) for pod in running if service_of(pod) == service and pods.is_active(pod))
    pin = next((pins_by_name[key[1]] for key in keys if key and key[1] in pins_by_name), None)
    if pin is None:
        return
    for container in containers_of(spec):
        entry = image_pins.entry_of(pin, container)
        # Only a registry knows an image by its digest.
        is_pulled = entry and entry.digest and not entry.loaded and entry.pull_policy != image_pins.NEVER
        if entry and is_pulled and "@" not in container.image:
            container.image = f"{container.image}@{entry.digest}"
            container.image_pull_policy = "IfNotPresent"


def _metadata(real: ApiObject, namespace: str) -> ObjectMeta:
    labels, annotations = real.metadata.labels, real.metadata.annotations
    return ObjectMeta(
        name=real.metadata.name,
        namespace=namespace,
        labels={key: labels[key] for key in (STACK_LABEL, SERVICE_LABEL) if key in labels},
        annotations={key: annotations[key] for key in _KEPT if key in annotations},
    )


def _service(real: Service, namespace: str) -> Service:
    service = Service(metadata=_metadata(real, namespace))
    service.spec.selector.update(real.spec.selector)
    service.spec.ports.extend(real.spec.ports)
    service.spec.publish_not_ready_addresses = real.spec.publish_not_ready_addresses
    if real.spec.cluster_ip == "None":
        service.spec.cluster_ip = "None"
    return service


def _isolate(template: PodTemplateSpec) -> None:
    """Take from a pod what connects it with anything outside the rehearsal, in place."""
    labels, spec = template.metadata.labels, template.spec
    # The services of a shared network still find each other, on a network of their own.
    for label in [each for each in labels if each.startswith(SHARED_NETWORK)]:
        labels[OWN_NETWORK + label.removeprefix(SHARED_NETWORK)] = labels.pop(label)
    spec.automount_service_account_token = False
    spec.service_account_name = spec.service_account = ""
    # Its data is thrown away, and the real update waits until its pods are gone.
    spec.termination_grace_period_seconds = 1
    for container in containers_of(spec):
        for port in container.ports:
            port.ClearField("host_port")
            port.ClearField("host_ip")


def _wait_only_for(rehearsed: Collection[str], template: PodTemplateSpec) -> None:
    """Remove the pod's dependencies on services that the rehearsal does not start, in place."""
    wanted = stack_labels.dependencies(Pod(metadata=template.metadata, spec=template.spec))
    kept = [f"{name}={condition}" for name, condition in wanted.items() if name in rehearsed]
    if kept:
        template.metadata.annotations[DEPENDS_ON] = ",".join(kept)
    elif wanted:
        del template.metadata.annotations[DEPENDS_ON]
        del template.spec.scheduling_gates[:]
