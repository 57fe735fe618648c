"""What a pod's worker does about what its containers need from elsewhere."""

import asyncio
from pathlib import Path

import pytest

from h9s._pb import config_pb2, core_pb2, meta_pb2, services_pb2, volumes_pb2
from h9s.api.stacks.stack_labels import LIKE_DOCKER
from tests.unit.kubelet.world import NodeWithPod, assigned_pod


def needing_config():
    container = core_pb2.Container(name="main", image="app:1")
    container.env.add(name="COLOUR").value_from.config_map_key_ref.CopyFrom(
        core_pb2.ConfigMapKeySelector(name="settings", key="colour")
    )
    return container


def settings(**data):
    return config_pb2.ConfigMap(metadata=meta_pb2.ObjectMeta(name="settings", namespace="default"), data=data)


def test_a_container_waits_for_a_missing_config_map():
    world = NodeWithPod(assigned_pod(needing_config()))
    world.settle()
    waiting = world.container().state.waiting
    assert waiting.reason == "CreateContainerConfigError"
    assert waiting.message == "configmap 'settings' not found"
    assert ("Warning", "Failed", f"{waiting.reason}: {waiting.message}") in world.recorder.events
    assert not world.there.containers
    world.close()


def test_it_starts_as_soon_as_the_config_map_exists():
    world = NodeWithPod(assigned_pod(needing_config()))
    world.settle()
    world.objects.put(settings(colour="red"))
    assert not world.settle().acted
    assert not world.there.running
    world.worker.references_changed()
    world.settle()
    (running,) = world.there.running
    assert dict(world.runtime.configs[running.id].env) == {"COLOUR": "red"}
    world.close()


def test_it_finds_the_config_map_by_itself_after_a_while():
    world = NodeWithPod(assigned_pod(needing_config()))
    world.settle()
    world.objects.put(settings(colour="red"))
    world.settle_for(10)
    assert world.there.running
    world.close()


@pytest.mark.parametrize("is_like_docker", [False, True])
def test_a_pod_that_is_like_docker_has_only_its_own_variables(is_like_docker):
    container = core_pb2.Container(name="main", image="app:1")
    container.env.add(name="KUBERNETES_OWN", value="1")
    pod = assigned_pod(container)
    pod.metadata.annotations[LIKE_DOCKER] = str(is_like_docker).lower()
    api = services_pb2.Service(metadata=meta_pb2.ObjectMeta(name="kubernetes", namespace="default"))
    api.spec.cluster_ip = "10.96.0.1"
    api.spec.ports.add(port=443)
    world = NodeWithPod(pod)
    world.services.services.append(api)
    world.settle()
    names = {name for name, _ in world.runtime.configs[world.run_of().id].env}
    assert names == {"KUBERNETES_OWN"} if is_like_docker else {"KUBERNETES_OWN", "KUBERNETES_PORT"} < names
    world.close()


def test_objects_are_released_when_their_pod_is_gone():
    world = NodeWithPod(assigned_pod(needing_config()))
    world.objects.put(settings(colour="red"))
    world.settle()
    assert world.objects.users == {"uid-1"}
    world.delete(grace=0)
    world.settle_for(10)
    assert world.objects.users == set()
    world.close()


def test_what_a_container_has_written_into_its_hosts_file_does_not_keep_it_from_its_next_start():
    world = NodeWithPod(assigned_pod(host_aliases=[core_pb2.HostAlias(ip="192.0.2.7", hostnames=["gate"])]))
    world.settle()
    mounts = world.runtime.configs[world.run_of().id].mounts
    hosts = Path(next(mount.host_path for mount in mounts if mount.container_path == "/etc/hosts"))
    before = hosts.read_bytes()
    for written in (b"\xff", before + b"\n"):
        hosts.write_bytes(written)
        world.runtime.exit(world.run_of().id, 137)
        world.settle()
        assert world.there.running
        assert hosts.read_bytes() == before
    world.close()


def test_a_missing_pull_secret_causes_a_warning_and_the_image_is_pulled_without_it():
    world = NodeWithPod(assigned_pod(image_pull_secrets=[meta_pb2.LocalObjectReference(name="pull")]))
    world.settle()
    assert world.there.running
    (message,) = [
        text for _, reason, text in world.recorder.events if reason == "FailedToRetrieveImagePullSecret"
    ]
    assert "secret 'pull' not found" in message
    world.close()


def with_volume(volume, **mount):
    container = core_pb2.Container(name="main", image="app:1")
    container.volume_mounts.add(name="v", mount_path="/v", **mount)
    volume.name = "v"
    return assigned_pod(container, volumes=[volume])


def of_claim():
    volume = volumes_pb2.Volume()
    volume.persistent_volume_claim.claim_name = "disk"
    return volume


def claim(*, phase="Bound", volume_name="pv", uid="claim-1"):
    return volumes_pb2.PersistentVolumeClaim(
        metadata=meta_pb2.ObjectMeta(name="disk", namespace="default", uid=uid),
        spec=volumes_pb2.PersistentVolumeClaimSpec(volume_name=volume_name),
        status=volumes_pb2.PersistentVolumeClaimStatus(phase=phase),
    )


def persistent_volume(path, *, claim_uid="claim-1", **fields):
    volume = volumes_pb2.PersistentVolume(metadata=meta_pb2.ObjectMeta(name="pv"))
    volume.spec.host_path.path, volume.spec.host_path.type = str(path), "DirectoryOrCreate"
    volume.spec.claim_ref.uid = claim_uid
    for name, value in fields.items():
        setattr(volume.spec, name, value)
    return volume


def waiting_message(world):
    world.settle()
    waiting = world.container().state.waiting
    assert waiting.reason == "ContainerCreating"
    assert not world.there.containers
    return waiting.message


@pytest.mark.parametrize(
    ("objects", "message"),
    [
        ([], "persistentvolumeclaim 'disk' not found"),
        ([claim(phase="Pending", volume_name="")], "persistentvolumeclaim 'disk' is not bound yet"),
        ([claim()], "persistentvolume 'pv' not found"),
        ([claim(), persistent_volume("/x", claim_uid="another")], "is bound to another claim than 'disk'"),
        ([claim(), persistent_volume("/x", volume_mode="Block")], "is a block device"),
    ],
)
def test_a_claim_that_is_of_no_use_yet_is_waited_for(objects, message):
    world = NodeWithPod(with_volume(of_claim()))
    for obj in objects:
        world.objects.put(obj)
    assert message in waiting_message(world)
    world.close()


def test_a_bound_claim_is_mounted_from_where_its_volume_is(tmp_path):
    world = NodeWithPod(with_volume(of_claim(), read_only=True))
    world.objects.put(claim())
    world.objects.put(persistent_volume(tmp_path / "disk"))
    world.settle()
    (running,) = world.there.running
    (mount,) = [one for one in world.runtime.configs[running.id].mounts if one.container_path == "/v"]
    assert (mount.host_path, mount.read_only) == (str(tmp_path / "disk"), True)
    assert (tmp_path / "disk").stat().st_mode & 0o777 == 0o777
    world.close()


def test_an_ephemeral_volume_does_not_use_a_claim_of_another_owner():
    volume = volumes_pb2.Volume()
    volume.ephemeral.SetInParent()
    world = NodeWithPod(with_volume(volume))
    other = claim()
    other.metadata.name = "web-v"
    world.objects.put(other)
    assert "was not made for this pod" in waiting_message(world)
    world.close()


def test_volumes_of_a_pod_that_is_over_are_removed():
    volume = volumes_pb2.Volume()
    volume.empty_dir.SetInParent()
    pod = with_volume(volume)
    pod.spec.restart_policy = "Never"
    world = NodeWithPod(pod)
    world.settle()
    (running,) = world.there.running
    (mount,) = [one for one in world.runtime.configs[running.id].mounts if one.container_path == "/v"]
    place = Path(mount.host_path)
    assert place.is_dir()
    world.runtime.exit(running.id, 0)
    world.settle()
    world.deliver()
    world.settle()
    assert not place.exists()
    world.close()


def test_a_volume_that_no_container_mounts_is_not_waited_for():
    volume = volumes_pb2.Volume(name="v")
    volume.config_map.name = "none"
    world = NodeWithPod(assigned_pod(volumes=[volume]))
    world.settle()
    assert world.there.running
    world.close()


def test_unsupported_volume_settings_cause_warnings():
    volume = volumes_pb2.Volume()
    volume.empty_dir.medium, volume.empty_dir.size_limit = "Memory", "1Mi"
    world = NodeWithPod(with_volume(volume))
    world.settle()
    assert world.there.running
    told = [message for _, reason, message in world.recorder.events if reason == "NotEnforced"]
    assert any("is on disk" in message for message in told)
    assert not any("sizeLimit" in message for message in told)
    world.close()


def test_a_volume_that_cannot_be_brought_up_to_date_does_not_hold_up_the_others():
    container = core_pb2.Container(name="main", image="app:1")
    volumes = []
    for name, key in (("first", "going"), ("second", "staying")):
        container.volume_mounts.add(name=name, mount_path=f"/{name}")
        volume = volumes_pb2.Volume(name=name)
        volume.config_map.name = "settings"
        volume.config_map.items.add(key=key, path="file")
        volumes.append(volume)
    world = NodeWithPod(assigned_pod(container, volumes=volumes))
    world.objects.put(settings(going="1", staying="1"))
    world.settle()
    (running,) = world.there.running
    volume_paths = {
        one.container_path: Path(one.host_path) for one in world.runtime.configs[running.id].mounts
    }
    world.objects.put(settings(staying="2"))
    asyncio.run(world.run_options.refresh(world.uid))
    assert (volume_paths["/second"] / "file").read_text() == "2"
    assert (volume_paths["/first"] / "file").read_text() == "1"
    told = [message for _, reason, message in world.recorder.events if reason == "FailedMount"]
    assert told == ["volume 'first': configmap 'settings' has no key 'going'"]
    world.close()


async def test_objects_read_while_a_pod_is_removed_are_released_too(monkeypatch):
    world = NodeWithPod(assigned_pod(needing_config()))
    world.objects.put(settings(colour="red"))
    asked, answered = asyncio.Event(), asyncio.Event()
    get = world.objects.get

    async def slow_get(*args, **kwargs):
        asked.set()
        await answered.wait()
        return await get(*args, **kwargs)

    monkeypatch.setattr(world.objects, "get", slow_get)
    supply = asyncio.create_task(
        world.run_options.generate(world.pod, world.pod.spec.containers[0], pod_ip="10.0.0.2")
    )
    await asked.wait()
    withdrawal = asyncio.create_task(world.run_options.release(world.uid))
    await asyncio.sleep(0)
    answered.set()
    await asyncio.gather(supply, withdrawal)
    assert world.objects.users == set()
    world.close()
