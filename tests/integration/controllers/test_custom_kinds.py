"""The controllers with custom kinds and with Secrets, over a real apiserver."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from h9s._pb import autoscaling_pb2, config_pb2, core_pb2, meta_pb2
from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import content_of, set_content
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.manifests.codec import load_manifests
from h9s.api.objects import object_key
from h9s.client import operations
from h9s.controllers.manager import ControllerManager, Settings
from h9s.errors import ForbiddenError
from h9s.pki import ROLE_COMPONENT
from tests.integration.apiserver.serving import CA
from tests.integration.controllers.control_plane import ControlPlane, control_plane

DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    subresources:
      scale:
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
        labelSelectorPath: .spec.pods
"""


class Objects:
    """An administrator, and a controller manager with the rights of one."""

    def __init__(self, plane: ControlPlane, admin: Any, manager: Any) -> None:
        self.plane = plane
        self.admin = admin
        self._manager = manager

    def start_manager(self) -> None:
        manager = ControllerManager(self._manager, Settings())
        self.plane.start("watch", manager.watch())
        self.plane.start("lead", manager.lead())

    async def define(self) -> Any:
        return await self.admin.create(next(iter(load_manifests(DEFINITION))))

    async def create(self, obj: Any, name: str, *owners: ApiObject, namespace: str = "default") -> Any:
        obj.metadata.name, obj.metadata.namespace = name, namespace
        obj.metadata.owner_references.extend(map(reference, owners))
        return await self.admin.create(obj)

    def exists(self, obj: ApiObject) -> bool:
        key = object_key(kind_of(obj), obj.metadata.namespace, obj.metadata.name)
        return self.plane.server.store.view().get(key) is not None

    async def until_gone(self, *objects: ApiObject) -> None:
        await self.plane.until(lambda: not any(map(self.exists, objects)))

    async def delete(self, obj: ApiObject, policy: str = "") -> None:
        await self.admin.commit([operations.delete(obj, propagation_policy=policy)])

    async def current(self, obj: Any) -> Any:
        return await self.admin.get(kind_of(obj), obj.metadata.name, obj.metadata.namespace)


def reference(owner: ApiObject) -> meta_pb2.OwnerReference:
    kind, metadata = kind_of(owner), owner.metadata
    return meta_pb2.OwnerReference(
        api_version=kind.api_version, kind=kind.kind, name=metadata.name, uid=metadata.uid
    )


def widget(**spec: Any) -> CustomObject:
    made = CustomObject(api_version="example.com/v1", kind="Widget", plural="widgets")
    set_content(made, {"spec": spec})
    return made


def secret() -> config_pb2.Secret:
    return config_pb2.Secret(data={"word": b"hush"})


@pytest.fixture
async def objects() -> AsyncIterator[Objects]:
    async with (
        control_plane(nodes=0, managers=0) as plane,
        plane.server.client() as admin,
        plane.server.client("controller-manager", ROLE_COMPONENT) as manager,
    ):
        try:
            yield Objects(plane, admin, manager)
        finally:
            for name in {"lead", "watch"} & plane.tasks.keys():
                await plane.stop(name)


@pytest.mark.parametrize("policy", ["Background", "Foreground"])
async def test_custom_objects_and_secrets_are_owners_and_dependents(objects: Objects, policy: str):
    objects.start_manager()
    await objects.define()
    top, other = await objects.create(widget(), "top"), await objects.create(widget(), "other")
    login = await objects.create(secret(), "login", top)
    part = await objects.create(widget(), "part", login)
    settings = await objects.create(config_pb2.ConfigMap(), "settings", part)
    shared = await objects.create(secret(), "shared", top, other)
    await objects.delete(top, policy)
    await objects.until_gone(top, login, part, settings)
    kept = await objects.current(shared)
    assert (list(kept.metadata.owner_references), kept.data["word"]) == ([reference(other)], b"hush")


async def test_orphans_keep_their_content(objects: Objects):
    await objects.define()
    top = await objects.create(widget(), "top")
    part, login = (
        await objects.create(widget(size=3), "part", top),
        await objects.create(secret(), "login", top),
    )
    await objects.delete(top, "Orphan")
    objects.start_manager()
    await objects.until_gone(top)
    part, login = await objects.current(part), await objects.current(login)
    assert not part.metadata.owner_references
    assert not login.metadata.owner_references
    assert (content_of(part), login.data["word"]) == ({"spec": {"size": 3}}, b"hush")


async def test_a_dependent_stays_until_the_kind_of_its_missing_owner_is_defined(objects: Objects):
    objects.start_manager()
    missing, known = widget(), config_pb2.ConfigMap()
    missing.metadata.name, missing.metadata.namespace, missing.metadata.uid = "missing", "default", "no-uid"
    known.metadata.CopyFrom(missing.metadata)
    waiting = await objects.create(config_pb2.ConfigMap(), "waiting", missing)
    await objects.until_gone(await objects.create(config_pb2.ConfigMap(), "later", known))
    assert objects.exists(waiting)
    await objects.define()
    await objects.until_gone(waiting)


async def test_a_definition_goes_after_its_objects_and_their_dependents(objects: Objects):
    objects.start_manager()
    definition: CustomResourceDefinition = await objects.define()
    held = widget()
    held.metadata.finalizers.append("example.com/hold")
    held, free = await objects.create(held, "held"), await objects.create(widget(), "free")
    settings = await objects.create(config_pb2.ConfigMap(), "settings", held)
    await objects.delete(definition)
    await objects.until_gone(free)
    assert objects.exists(definition)
    held = await objects.current(held)
    del held.metadata.finalizers[:]
    await objects.admin.update(held)
    await objects.until_gone(definition)
    assert not objects.exists(held)
    assert not objects.exists(settings)


async def test_a_namespace_has_the_ca_and_takes_its_custom_objects_and_secrets_along(objects: Objects):
    objects.start_manager()
    await objects.define()
    shop = await objects.create(core_pb2.Namespace(), "shop", namespace="")
    inside = [await objects.create(obj, "thing", namespace="shop") for obj in (widget(), secret())]
    outside = await objects.create(widget(), "thing")
    config_maps = objects.plane.cache.of(config_pb2.ConfigMap)
    await objects.plane.until(lambda: config_maps.get("shop", "kube-root-ca.crt"))
    published = await objects.admin.get(config_pb2.ConfigMap, "kube-root-ca.crt", "shop")
    assert dict(published.data) == {"ca.crt": CA.certificate.decode()}
    await objects.delete(shop)
    await objects.until_gone(shop)
    assert not any(map(objects.exists, inside))
    assert objects.exists(outside)


async def test_a_quota_counts_custom_objects(objects: Objects):
    await objects.define()
    first = await objects.create(widget(), "first")
    quota = config_pb2.ResourceQuota()
    quota.spec.hard.update({"count/widgets.example.com": "2", "count/undefined.example.com": "1"})
    await objects.create(quota, "quota")
    await objects.create(widget(), "second")
    with pytest.raises(ForbiddenError, match=r"used count/widgets\.example\.com=2"):
        await objects.create(widget(), "third")
    await objects.delete(first)
    await objects.create(widget(), "third")


async def test_an_autoscaler_scales_a_custom_object(objects: Objects):
    objects.start_manager()
    await objects.define()
    target = await objects.create(widget(replicas=9, pods="app=web"), "web")
    autoscaler = autoscaling_pb2.HorizontalPodAutoscaler()
    autoscaler.spec.max_replicas = 4
    wanted = autoscaler.spec.scale_target_ref
    wanted.api_version, wanted.kind, wanted.name = "example.com/v1", "Widget", "web"
    await objects.create(autoscaler, "web")
    found = objects.plane.cache.of(autoscaling_pb2.HorizontalPodAutoscaler)
    await objects.plane.until(lambda: any(each.status.desired_replicas == 4 for each in found.items()))
    assert content_of(await objects.current(target)) == {"spec": {"replicas": 4, "pods": "app=web"}}
