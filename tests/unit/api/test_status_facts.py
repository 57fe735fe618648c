"""Facts in statuses are fields. Their messages keep the texts that 0.4.0 reads, and its texts are read."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.cluster_backups_pb2 import BackupRestoreSpec, BackupTargetSpec, BackupTargetStatus
from h9s._pb.core_pb2 import ContainerStateWaiting, Pod
from h9s._pb.image_pins_pb2 import StandbyImageReport
from h9s._pb.meta_pb2 import Condition, ConditionDetails, ContainerImageDetails
from h9s._pb.replication_pb2 import ReplicatedVolumeStatus
from h9s.api import conditions, previous_release
from h9s.api.images import image_pins
from h9s.api.kinds import kind_of
from h9s.api.managed_fields.ownership import ApplyOptions, apply_document
from h9s.api.managed_fields.steps import Action, step_towards
from h9s.api.manifests.codec import from_dict, to_dict
from h9s.api.objects import from_any
from h9s.api.stacks import stack_labels, stack_volumes
from h9s.api.volumes import replication
from h9s.backups.append_only import is_untried
from h9s.backups.restore_namespace import check_namespace_plan
from h9s.controllers.deployment.status import is_about, observed_status
from h9s.controllers.replica_set.decide import with_observed_status
from h9s.controllers.volumes import image_volumes
from h9s.errors import RefusedError
from h9s.kubelet.volumes.stack_volume_mounts import NeedsClaimError
from tests.builders.pods import pod
from tests.builders.workloads import deployment, replica_set, replica_set_of

WEB = ContainerImageDetails(name="web", exposed_ports=["80/tcp", "53/udp"], health="healthy")


@pytest.mark.parametrize(
    ("type_", "message", "details"),
    [
        ("Ended", "web-a web-b", ConditionDetails(ended_pods=["web-a", "web-b"])),
        (
            "h9s.io/ImageDetails",
            "db starting\nweb 80/tcp 53/udp healthy",
            ConditionDetails(containers=[ContainerImageDetails(name="db", health="starting"), WEB]),
        ),
        ("Ready", "web-a web-b", ConditionDetails()),
    ],
)
def test_a_stored_condition_without_details_is_read_from_its_message(type_, message, details):
    assert conditions.details_of(Condition(type=type_, message=message)) == details


def test_the_message_of_a_condition_with_details_is_not_read():
    stored = Condition(type="Ended", message="no pod has ended", details=ConditionDetails())
    assert stack_labels.ended_pods([Condition.FromString(stored.SerializeToString())]) == []


def test_a_replica_set_names_its_ended_pods_for_both_releases():
    (ended,) = with_observed_status(replica_set(), [], ended=["web-a", "web-b"], now=1).status.conditions
    assert (ended.message, list(ended.details.ended_pods)) == ("web-a web-b", ["web-a", "web-b"])


@pytest.mark.parametrize("available", [0, 3], ids=["rolling out", "complete"])
def test_a_deployment_names_its_replica_set_for_both_releases(available):
    web = deployment()
    web.spec.progress_deadline_seconds = 600
    new = replica_set_of(web, revision=1, replicas=3)
    new.status.replicas = new.status.available_replicas = available
    progress = conditions.get(observed_status(web, new, [], now=1).conditions, "Progressing")
    assert progress is not None
    assert '"web-r1"' in progress.message
    assert (is_about(progress, "web-r1"), is_about(progress, "web-r")) == (True, False)


@pytest.mark.parametrize("available", [0, 3], ids=["rolling out", "complete"])
def test_a_deployment_has_no_field_that_released_clients_lose(available):
    """Their deploys compare an object with what has come back from its document."""
    web = deployment()
    web.spec.progress_deadline_seconds = 600
    new = replica_set_of(web, revision=1, replicas=3)
    new.status.replicas = new.status.available_replicas = available
    new.status.conditions.extend(with_observed_status(new, [], ended=["web-a"], now=1).status.conditions)
    web.status.CopyFrom(observed_status(web, new, [], now=1))
    assert stack_labels.ended_pods(web.status.conditions) == ["web-a"]
    assert from_dict(to_dict(web)) == web


def test_applying_a_manifest_again_changes_nothing_although_the_status_has_details():
    options = ApplyOptions(now=1)
    live = apply_document(None, to_dict(deployment()), kind_of(Deployment), options)
    assert isinstance(live, Deployment)
    live.status.conditions.add(type="Ended", status="True", details=ConditionDetails(ended_pods=["web-a"]))
    again = apply_document(live, to_dict(deployment()), kind_of(Deployment), options)
    assert step_towards(again, live).action is Action.UNCHANGED


def test_applying_a_pod_again_changes_nothing_although_it_records_who_chose_its_node():
    options = ApplyOptions(now=1)
    live = apply_document(None, to_dict(pod()), kind_of(Pod), options)
    assert isinstance(live, Pod)
    live.created_with_node = False
    again = apply_document(live, to_dict(pod()), kind_of(Pod), options)
    assert step_towards(again, live).action is Action.UNCHANGED


def test_manifests_show_none_of_these_fields():
    web = pod()
    web.status.conditions.add(type="h9s.io/ImageDetails", status="True")
    waiting = web.status.container_statuses.add(name="main").state.waiting
    waiting.reason = "WaitingForVolume"
    without = to_dict(web)
    web.status.conditions[0].details.containers.append(WEB)
    waiting.volume_paths.append("/data")
    waiting.fault = "WrongPlatform"
    assert to_dict(web) == without


def folders_of_new_claim(waiting: ContainerStateWaiting) -> list[str]:
    """Return the folders of the claim that the controller creates for a container that waits like this."""
    web = pod(labels={stack_labels.STACK_LABEL: "shop"}, annotations={stack_volumes.IMAGE_VOLUMES: "data"})
    web.metadata.owner_references.add(kind="ReplicaSet", name="web", controller=True)
    web.status.container_statuses.add(name="main").state.waiting.CopyFrom(waiting)
    create, _delete = image_volumes.decide(web, has_claim=False).operations
    return from_any(create.object).metadata.annotations[stack_volumes.UNNAMED].split("\n")


def test_the_paths_of_a_waiting_container_come_from_the_field():
    waiting = ContainerStateWaiting(reason="WaitingForVolume", message="reworded", volume_paths=["/a, b"])
    assert folders_of_new_claim(waiting) == [stack_volumes.folder_in_claim("main", "/a, b")]


def test_both_releases_name_the_paths_in_the_same_message():
    message = NeedsClaimError(["/a", "/b"]).message
    assert message == "it gets a volume for the data in /a, /b"
    folders = [stack_volumes.folder_in_claim("main", path) for path in ("/a", "/b")]
    assert folders_of_new_claim(ContainerStateWaiting(reason="WaitingForVolume", message=message)) == folders


def test_both_releases_report_a_full_disk_in_the_same_words():
    assert previous_release.fault_of_report(StandbyImageReport(message=image_pins.NO_ROOM)) == "NoRoom"
    assert previous_release.fault_of_report(StandbyImageReport(message="the registry is down")) == ""


def test_a_field_that_the_previous_controller_has_left_behind_is_not_believed():
    assert previous_release.cannot_grow(ReplicatedVolumeStatus(message=f"{replication.CANNOT_GROW}: no room"))
    assert not previous_release.cannot_grow(ReplicatedVolumeStatus(cannot_grow=True))


@pytest.mark.parametrize(
    ("status", "is_tried_again"),
    [
        (BackupTargetStatus(phase="Ready", append_only_unproven=True), True),
        (BackupTargetStatus(phase="Ready", warnings=["it is set to be append-only, but it deletes"]), True),
        (BackupTargetStatus(phase="Ready", warnings=["node n1 cannot reach it"]), False),
    ],
)
def test_an_append_only_target_that_has_failed_its_test_is_tried_again(status, is_tried_again):
    assert is_untried(BackupTargetSpec(append_only=True), status) == is_tried_again


async def test_a_restore_that_would_replace_something_has_a_fault_and_the_text_of_the_previous_release():
    plan = Mock(missing=[], replaced=["pod/a"])
    with pytest.raises(RefusedError) as raised:
        await check_namespace_plan(Mock(), BackupRestoreSpec(), plan)
    assert raised.value.details == {"fault": "WouldReplace", "text": "it would replace pod/a"}
    assert raised.value.message == (
        "it would replace pod/a. Choose whether to replace what exists (--replace), keep it "
        "(--keep-existing), or restore a copy (--as NAMESPACE)"
    )
