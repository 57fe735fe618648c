import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import config_pb2, core_pb2, volumes_pb2
from h9s.api.workloads.pods import references_in
from h9s.kubelet.containers.environment import Referenced
from h9s.kubelet.containers.resource_fields import Allocatable
from h9s.kubelet.containers.run_options import VolumeError
from h9s.kubelet.volumes.payload import (
    File,
    has_payload,
    holds_secrets,
    payload,
)
from tests.unit.kubelet.world import assigned_pod

REFERENCED = Referenced(
    {"settings": config_pb2.ConfigMap(data={"a": "1", "b": "2"}, binary_data={"raw": b"\xff"})},
    {"login": config_pb2.Secret(data={"word": b"hush"})},
)
KeyToPath = volumes_pb2.KeyToPath


def of_config_map(name="settings", **fields):
    return volumes_pb2.Volume(name="v", config_map=volumes_pb2.ConfigMapVolumeSource(name=name, **fields))


def of_secret(name="login", **fields):
    return volumes_pb2.Volume(name="v", secret=volumes_pb2.SecretVolumeSource(secret_name=name, **fields))


def of_fields(*items, **fields):
    source = volumes_pb2.DownwardAPIVolumeSource(items=items, **fields)
    return volumes_pb2.Volume(name="v", downward_api=source)


def projected(*sources, **fields):
    source = volumes_pb2.ProjectedVolumeSource(sources=sources, **fields)
    return volumes_pb2.Volume(name="v", projected=source)


def field(path, field_path, **fields):
    item = volumes_pb2.DownwardAPIVolumeFile(path=path, **fields)
    item.field_ref.field_path = field_path
    return item


def files(volume, pod=None):
    return dict(payload(volume, pod or assigned_pod(), REFERENCED, Allocatable(2000, 1 << 30)))


def test_all_keys_are_files_of_the_default_mode():
    assert files(of_config_map()) == {"a": File(b"1"), "b": File(b"2"), "raw": File(b"\xff")}
    assert files(of_secret(default_mode=0o400)) == {"word": File(b"hush", 0o400)}


def test_chosen_keys_have_paths_modes_and_users_of_their_own():
    volume = of_config_map(
        default_mode=0o600,
        default_user=7,
        items=[KeyToPath(key="a", path="deep/x"), KeyToPath(key="b", path="y", mode=0o444, user=8)],
    )
    assert files(volume) == {"deep/x": File(b"1", 0o600, 7), "y": File(b"2", 0o444, 8)}


@pytest.mark.parametrize(
    ("volume", "message"),
    [
        (of_config_map("none"), "volume 'v': configmap 'none' not found"),
        (of_secret("none"), "volume 'v': secret 'none' not found"),
        (of_config_map(items=[KeyToPath(key="c", path="c")]), "configmap 'settings' has no key 'c'"),
        (of_secret(items=[KeyToPath(key="c", path="c")]), "secret 'login' has no key 'c'"),
        (of_fields(field("x", "spec.nodeName")), r"fieldPath 'spec\.nodeName' is none of"),
    ],
)
def test_what_is_missing_is_named(volume, message):
    with pytest.raises(VolumeError, match=message):
        files(volume)


def test_what_is_optional_may_be_missing():
    assert files(of_config_map("none", optional=True)) == {}
    items = [KeyToPath(key="a", path="a"), KeyToPath(key="c", path="c")]
    assert files(of_config_map(optional=True, items=items)) == {"a": File(b"1")}


@given(st.sampled_from(["../x", "/x", "a/../../x", "..", "..data", "..x/y", "a//b", "a/"]))
def test_no_path_leaves_the_volume_or_hides_its_links(path):
    with pytest.raises(VolumeError, match="points outside the volume"):
        files(of_config_map(items=[KeyToPath(key="a", path=path)]))


def test_a_pods_own_fields_and_resources_are_files():
    container = core_pb2.Container(name="main")
    container.resources.limits["memory"] = "64Mi"
    pod = assigned_pod(container)
    pod.metadata.labels.update({"b": 'say "hi"\n', "a": "1"})
    size = volumes_pb2.DownwardAPIVolumeFile(path="size", mode=0o400)
    size.resource_field_ref.container_name, size.resource_field_ref.resource = "main", "limits.memory"
    shown = files(
        of_fields(
            field("labels", "metadata.labels"),
            field("one", "metadata.labels['a']"),
            field("name", "metadata.name"),
            size,
        ),
        pod,
    )
    assert shown == {
        "labels": File(b'a="1"\nb="say \\"hi\\"\\n"'),
        "one": File(b"1"),
        "name": File(b"web"),
        "size": File(str(64 << 20).encode(), 0o400),
    }


def test_sources_are_projected_together_and_the_last_one_wins():
    volume = projected(
        volumes_pb2.VolumeProjection(config_map=volumes_pb2.ConfigMapProjection(name="settings")),
        volumes_pb2.VolumeProjection(
            secret=volumes_pb2.SecretProjection(name="login", items=[KeyToPath(key="word", path="a")])
        ),
        volumes_pb2.VolumeProjection(
            downward_api=volumes_pb2.DownwardAPIProjection(items=[field("n", "metadata.name")])
        ),
        volumes_pb2.VolumeProjection(
            service_account_token=volumes_pb2.ServiceAccountTokenProjection(path="token")
        ),
        default_mode=0o440,
    )
    shown = files(volume)
    assert shown["a"] == File(b"hush", 0o440)
    assert set(shown) == {"a", "b", "raw", "n"}
    assert holds_secrets(volume)
    assert references_in(volumes=[volume]) == ({"settings"}, {"login"})


def test_only_what_shows_objects_is_the_nodes_to_write():
    assert has_payload(of_config_map())
    assert not has_payload(volumes_pb2.Volume(name="v", empty_dir=volumes_pb2.EmptyDirVolumeSource()))
    assert not holds_secrets(of_config_map())
    assert holds_secrets(of_secret())
