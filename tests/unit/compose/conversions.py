"""Converts Compose files, and looks at the objects and containers that come of them."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from h9s._pb import api_pb2, core_pb2
from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.manifests.codec import from_dict
from h9s.compose import convert
from h9s.kubelet.containers.container_config import container_config
from h9s.kubelet.docker.engine_requests import container_body
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.runtime.configs import Mount
from h9s.stacks.members import Stack
from h9s.stacks.new_images import find_new_images, with_marks
from tests.unit.compose.projects import Converted, read

SHOP = Stack("shop", "shop")


def objects(text, deployed=None):
    return convert(read(text), stack="shop", namespace="shop", deployed=deployed).objects


def mounts(found, service="web"):
    """Return the mounts of a service by their paths.

    Each is `CLAIM/FOLDER` or the kind of another volume, and ends with `:ro` if it is read-only.
    """
    (spec,) = (
        o.spec.template.spec for o in found if isinstance(o, Deployment) and o.metadata.name == service
    )
    sources = {
        each.name: each.persistent_volume_claim.claim_name or each.ListFields()[-1][0].name
        for each in spec.volumes
    }
    return {
        each.mount_path: f"{sources[each.name]}/{each.sub_path}".rstrip("/") + ":ro" * each.read_only
        for each in spec.containers[0].volume_mounts
    }


def bound(found):
    for each in found:
        if isinstance(each, PersistentVolumeClaim):
            each.spec.volume_name = "pv"
    return found


def pod_of(converted: Converted, name: str = "web") -> Any:
    template = converted.template(name)
    metadata = {"name": name, "namespace": "shop", **template["metadata"]}
    return from_dict({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"]})


def host_config(pod: core_pb2.Pod, container: core_pb2.Container) -> Any:
    mounts = tuple(Mount("/volume", each.mount_path) for each in container.volume_mounts)
    config = container_config(pod, container, attempt=0, sandbox_id="s", image_id="1", env={}, mounts=mounts)
    return container_body(config, owner=Owner("c", "n"))["HostConfig"]


class Cluster:
    """A client that has these objects, and a running pod for each Deployment."""

    clock = SimpleNamespace(wall=lambda: 0.0)

    def __init__(self, found, answer=b""):
        self.workloads = [each for each in found if isinstance(each, Deployment)]
        self.found, self.answer, self.asked = list(found), answer, []
        for each in self.workloads:
            each.metadata.managed_fields.add(manager="kubectl", operation="Apply")
            pod = Pod(metadata=each.spec.template.metadata, spec=each.spec.template.spec)
            pod.metadata.name, pod.metadata.namespace = each.metadata.name, "shop"
            pod.spec.node_name, pod.status.phase = "n1", "Running"
            for container in pod.spec.containers:
                pod.status.container_statuses.add(name=container.name, image=container.image, image_id="1")
            self.found.append(pod)

    async def list(self, kind, *_, **__):
        return SimpleNamespace(items=[each for each in self.found if isinstance(each, kind)])

    async def inspect_node(self, node, path):
        self.asked.append((node, path))
        if isinstance(self.answer, Exception):
            raise self.answer
        return api_pb2.InspectNodeResponse(gzipped_body=self.answer)


async def new_images(cluster: Any, wanted, *, pull=False):
    """Return the objects with the marks that a deploy would give them, and what the nodes have answered."""
    pods = (await cluster.list(Pod)).items
    found = await find_new_images(cluster, wanted, cluster.workloads, pods, pull=pull)
    return with_marks(wanted, found.marks), found
