"""No empty volume takes the place of one with content or options that h9s cannot give it."""

from __future__ import annotations

import copy

import pytest

from h9s._pb.volumes_pb2 import PersistentVolume as Volume
from h9s.api import defaults, validation
from h9s.api.manifests.codec import from_dict
from tests.builders.volumes import make_claim, make_class
from tests.unit.controllers.storage_world import settled, told

SOURCE = {"kind": "PersistentVolumeClaim", "name": "original"}
SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


def made(api_version: str, kind: str, **fields):
    metadata = {"name": "a"} | ({} if kind == "StorageClass" else {"namespace": "default"})
    found = from_dict({"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields})
    defaults.set_defaults(found)
    return found


def claim(**spec):
    return made("v1", "PersistentVolumeClaim", spec=SPEC | spec)


def local_class(provisioner: str):
    return made("storage.k8s.io/v1", "StorageClass", provisioner=provisioner, parameters={"nodePath": "/a"})


def stateful_set():
    labels = {"app": "a"}
    spec = {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "a", "image": "a"}]}},
        "volumeClaimTemplates": [{"metadata": {"name": "a"}, "spec": SPEC | {"dataSource": SOURCE}}],
    }
    return made("apps/v1", "StatefulSet", spec=spec)


@pytest.mark.parametrize(
    ("new", "path"),
    [
        (claim(dataSource=SOURCE), "spec.dataSource"),
        (claim(dataSourceRef=SOURCE), "spec.dataSource"),
        (claim(volumeAttributesClassName="fast"), "spec.volumeAttributesClassName"),
        (stateful_set(), "spec.volumeClaimTemplates[0].spec.dataSource"),
        (local_class("rancher.io/local-path"), "parameters"),
        (
            made("storage.k8s.io/v1", "StorageClass", provisioner="example.com/a", parameters={"": "a"}),
            "parameters",
        ),
    ],
)
def test_a_new_object_is_refused_and_a_stored_one_is_not(new, path):
    assert [each.path for each in validation.validate_create(new)] == [path]
    changed = copy.deepcopy(new)
    changed.metadata.labels["a"] = "b"
    assert validation.validate_update(changed, new) == []


def test_what_asks_h9s_for_no_volume_is_accepted():
    for each in (
        claim(dataSource=SOURCE, volumeName="v"),
        claim(dataSource={}),
        local_class("example.com/a"),
    ):
        assert validation.validate_create(each) == []


def test_a_stored_claim_with_a_source_gets_no_empty_volume():
    now = make_class("now", volume_binding_mode="Immediate")
    world = settled(now, make_claim("data", cls="now", data_source=SOURCE))
    assert not world.all(Volume)
    assert "cannot fill a volume from a dataSource" in told(world)[0][1]


def test_a_stored_class_with_parameters_gives_volumes_with_a_warning():
    world = settled(make_class("now", volume_binding_mode="Immediate", parameters={"nodePath": "/a"}))
    world.put(make_claim("data", cls="now"))
    assert [reason for reason, _ in told(world)] == ["ProvisioningSucceeded", "ParametersIgnored"]
