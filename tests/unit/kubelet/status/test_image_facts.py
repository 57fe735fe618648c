"""What a pod's status says about its images: in fields, and in the texts that 0.4.0 reads."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

from h9s._pb.meta_pb2 import ContainerImageDetails
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.kubelet.status.pod_status import _image_details
from h9s.kubelet.volumes import stack_volume_mounts
from tests.unit.kubelet.world import NodeWithPod, assigned_pod


def test_a_container_that_waits_for_a_claim_names_its_paths(monkeypatch):
    def need_claim(*_):
        raise stack_volume_mounts.NeedsClaimError(["/a", "/b"])

    monkeypatch.setattr(stack_volume_mounts, "with_image_volumes", need_claim)
    with closing(NodeWithPod(assigned_pod())) as node:
        node.settle()
        waiting = node.container().state.waiting
    assert (waiting.reason, list(waiting.volume_paths)) == ("WaitingForVolume", ["/a", "/b"])
    assert waiting.message == "it gets a volume for the data in /a, /b"


def test_the_pod_of_a_stack_names_the_ports_and_the_health_of_its_images():
    pod = assigned_pod()
    pod.metadata.labels[STACK_LABEL] = "shop"
    with closing(NodeWithPod(pod)) as node:
        node.settle()
        run = replace(node.run_of(), exposed_ports=("80/tcp", "53/udp"), health="healthy")
        (condition,) = _image_details(pod, replace(node.there, containers=(run,)))
    assert (condition.type, condition.message) == ("h9s.io/ImageDetails", "main 80/tcp 53/udp healthy")
    wanted = ContainerImageDetails(name="main", exposed_ports=["80/tcp", "53/udp"], health="healthy")
    assert list(condition.details.containers) == [wanted]
