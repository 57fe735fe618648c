"""`why` warns of a service that runs, but perhaps not on its data."""

from __future__ import annotations

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.volumes import host_folders
from h9s.diagnosis.rules import diagnose
from tests.unit.diagnosis.objects import deployment, event, made, shop_pod, snapshot_of

FOLDER = "/srv/shop"


def tie():
    metadata = {"labels": {STACK_LABEL: "shop"}, "annotations": {host_folders.FOLDER: FOLDER}}
    return made(PersistentVolumeClaim, host_folders.claim_name(FOLDER), metadata=metadata)


def verdict_with(*others):
    objects = deployment(shop_pod("web-1-a", "web-1"), ready=1)
    service = objects[0]
    service.status.updated_replicas = service.status.available_replicas = service.status.replicas = 1
    template = service.spec.template
    for labels in (service.metadata.labels, template.metadata.labels):
        labels.update({STACK_LABEL: "shop", SERVICE_LABEL: "web"})
    template.spec.volumes.add(name="data").host_path.path = FOLDER
    template.spec.containers.add(name="web").volume_mounts.add(name="data", mount_path="/data")
    objects[-1].metadata.labels.update(template.metadata.labels)
    objects[-1].spec.volumes.extend(template.spec.volumes)
    objects[-1].spec.containers[0].volume_mounts.add(name="data", mount_path="/data")
    return diagnose(service, snapshot_of([*objects, *others]))


def test_a_tied_service_is_well():
    assert verdict_with(tie(), event("web-1-a", "a probe failed once", "Unhealthy")).level == "ok"


def test_a_service_whose_folder_was_gone_says_so():
    verdict = verdict_with(tie(), event("web-1-a", "it is gone", host_folders.FOLDER_MISSING))
    assert (verdict.level, verdict.label, verdict.cause) == ("warning", "Folder gone", "it is gone")
    assert "put the files back" in verdict.next_step


def test_a_deploy_ties_a_service_unless_its_claim_is_being_deleted():
    assert verdict_with().next_step.startswith("deploy the stack again")
    deleted = tie()
    deleted.metadata.deletion_timestamp.seconds = 1
    verdict = verdict_with(deleted)
    assert (verdict.label, verdict.cause.endswith("host-srv-shop is being deleted")) == ("Not tied", True)
    assert "stack rm" in verdict.next_step
