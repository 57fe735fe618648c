"""A container gets the same on engines of every version and setting, or its owner is told."""

import json
import os
from typing import Any

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.docker import engine_answers, logs, runtime, selinux
from h9s.kubelet.docker.cgroups import CgroupReader
from h9s.kubelet.runtime.configs import ContainerConfig, ContainerDevices, Mount, SandboxConfig, Security
from h9s.kubelet.runtime.interface import CreateContainerError, RuntimeFailureError
from h9s.kubelet.volumes.volume_manager import VolumeManager, VolumePath
from tests.unit.kubelet.docker_world import INFO, POD, Node
from tests.unit.kubelet.world import assigned_pod

GPUS = ContainerDevices(gpus=("GPU-5f0c",))
LABEL = b"system_u:object_r:container_file_t:s0\0"


async def created(node: Node, **settings: Any) -> tuple[dict[str, Any], str]:
    """The HostConfig of a new container, and what its pod is told."""
    await node.runtime.prepare()
    sandbox = SandboxConfig(POD, len(node.engine.there), "web")
    sandbox_id = await node.runtime.create_sandbox(sandbox)
    config = ContainerConfig(POD, "main", sandbox.attempt, sandbox_id, "app", "i", **settings)
    container = node.engine.there[await node.runtime.create_container(config)]
    return container.config["HostConfig"], " ".join(node.runtime.unsupported(sandbox, config))


@pytest.fixture
def sandbox_process(tmp_path, monkeypatch):
    """The folder in /proc of the first sandbox."""
    monkeypatch.setattr(runtime, "CgroupReader", lambda: CgroupReader(proc=tmp_path))
    (tmp_path / "7").mkdir()
    (tmp_path / "7" / "cgroup").write_text("0::/system.slice/docker-id0.scope\n")
    (tmp_path / "7" / "limits").write_text("Max open files            1024                 524288    files\n")
    return tmp_path / "7"


@pytest.mark.parametrize(
    ("inherited", "soft", "hard"),
    [
        ("1024 524288", 524288, 524288),
        ("1024 4096", 4096, 4096),
        ("1024 1073741816", 1048576, 1073741816),
        ("1073741816 1073741816", 1073741816, 1073741816),
    ],
)
async def test_open_files_rise_within_the_engines_hard_limit(sandbox_process, inherited, soft, hard):
    (sandbox_process / "limits").write_text(
        f"Max processes  9  9  processes\nMax open files  {inherited}  files\n"
    )
    host_config, _ = await created(Node())
    assert host_config["Ulimits"] == [{"Name": "nofile", "Soft": soft, "Hard": hard}]


@pytest.mark.usefixtures("sandbox_process")
@pytest.mark.parametrize(("default", "is_raised"), [("nofile", False), ("nproc", True)])
async def test_an_administrators_default_for_open_files_holds(monkeypatch, default, is_raised):
    node = Node()
    inspect = node.engine.inspect
    defaults = {"HostConfig": {"Ulimits": [{"Name": default, "Soft": 100, "Hard": 200}]}}
    monkeypatch.setattr(node.engine, "inspect", lambda container_id: inspect(container_id) | defaults)
    assert ("Ulimits" in (await created(node))[0]) is is_raised


async def test_limits_of_another_machines_process_are_not_used(sandbox_process):
    (sandbox_process / "cgroup").write_text("0::/init.scope\n")
    assert "Ulimits" not in (await created(Node()))[0]


async def test_the_log_is_neither_compressed_nor_lossy_whatever_the_engines_defaults():
    host_config, told = await created(Node())
    assert host_config["LogConfig"]["Config"].items() >= {("compress", "false"), ("mode", "blocking")}
    assert not told


async def test_an_engine_that_insists_on_a_lossy_log_runs_the_container_with_a_warning():
    node = Node()
    refusal = "logger: max-buffer-size option is only supported with 'mode=non-blocking'"
    node.engine.failures["create_container"] = RuntimeFailureError(refusal)
    host_config, told = await created(node)
    assert "mode" not in host_config["LogConfig"]["Config"]
    assert "remove max-buffer-size from log-opts" in told
    assert not (await created(node))[1]


@pytest.mark.parametrize(
    ("name", "options", "count"),
    [
        ("c-json.log", {"max-file": "3", "compress": "false"}, 3),
        ("c-json.log", {"max-file": "3", "compress": "true"}, 0),
        ("ctr.log", None, 0),
    ],
    ids=["plain", "compressed", "podman"],
)
def test_logs_in_other_formats_are_left_to_the_engine(tmp_path, name, options, count):
    (tmp_path / name).touch()
    config = {"LogConfig": {"Type": "json-file", "Config": options}}
    assert len(logs._files({"LogPath": str(tmp_path / name), "HostConfig": config})) == count


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("nvidia.yaml", 'kind: nvidia.com/gpu\ndevices:\n- name: "0"\n- name: GPU-5f0c\n'),
        ("nvidia.json", json.dumps({"kind": "nvidia.com/gpu", "devices": [{"name": "GPU-5f0c"}]})),
    ],
)
async def test_gpus_come_through_cdi_as_soon_as_it_describes_them(tmp_path, name, text):
    node = Node()
    node.engine.info |= {"CgroupDriver": "systemd", "CDISpecDirs": [f"{tmp_path}/none", str(tmp_path)]}
    (tmp_path / "other.yaml").write_text("kind: management.nvidia.com/gpu\ndevices:\n- name: GPU-5f0c\n")
    host_config, told = await created(node, devices=GPUS)
    assert host_config["DeviceRequests"][0]["Driver"] == "nvidia"
    assert "nvidia-ctk cdi generate" in told
    assert "daemon.json" not in told
    (tmp_path / name).write_text(text)
    host_config, told = await created(node, devices=GPUS)
    assert host_config["DeviceRequests"] == [{"Driver": "cdi", "DeviceIDs": ["nvidia.com/gpu=GPU-5f0c"]}]
    assert not told


@pytest.mark.parametrize(("driver", "is_told"), [("systemd", True), ("cgroupfs", False)])
async def test_without_cdi_a_container_with_gpus_is_warned_where_systemd_would_take_them(driver, is_told):
    node = Node()
    node.engine.info["CgroupDriver"] = driver
    assert ('"features": {"cdi": true}' in (await created(node, devices=GPUS))[1]) is is_told
    assert not (await created(node))[1]


@pytest.fixture
def labels(monkeypatch):
    """SELinux labels by real path, in place of the kernel's, which only root may write."""
    found: dict[str, bytes] = {}

    def store(path, attribute, value, *, follow_symlinks=True):
        assert attribute == "security.selinux"
        folder, name = os.path.split(path)
        found[os.path.realpath(path) if follow_symlinks else f"{os.path.realpath(folder)}/{name}"] = value

    monkeypatch.setattr(os, "setxattr", store)
    monkeypatch.setattr(os, "getxattr", lambda path, _: found.get(path, b"system_u:object_r:var_lib_t:s0\0"))
    return found


async def test_with_selinux_only_the_howbelets_own_mounts_are_labelled(tmp_path, labels):
    for folder in ("own/sub", "users"):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "file").touch()
    (tmp_path / "own" / "link").symlink_to(tmp_path / "users")
    mounts = (Mount(f"{tmp_path}/own", "/own", is_ours=True), Mount(f"{tmp_path}/users", "/media"))
    node = Node()
    assert not (await created(node, mounts=mounts))[1]
    assert not labels
    node.engine.info["SecurityOptions"] = ["name=seccomp,profile=builtin", "name=selinux"]
    assert "SELinux may deny it /media," in (await created(node, mounts=mounts))[1]
    assert labels == {f"{tmp_path}/{name}": LABEL for name in ("own", "own/sub", "own/sub/file", "own/link")}
    assert not (await created(node, mounts=mounts, security=Security(privileged=True)))[1]


def test_a_volume_is_walked_only_once(tmp_path, labels):
    selinux.share_with_containers(str(tmp_path))
    (tmp_path / "inherits").touch()
    selinux.share_with_containers(str(tmp_path))
    assert list(labels) == [str(tmp_path)]


@pytest.mark.parametrize("sub_path", ["", "part"])
@pytest.mark.parametrize(
    ("kind", "is_ours"), [({}, False), ({"is_of_pod": True}, True), ({"is_provisioned": True}, True)]
)
async def test_only_volumes_that_the_howbelet_has_made_are_its_own(tmp_path, sub_path, kind, is_ours):
    container = core_pb2.Container(name="main")
    container.volume_mounts.add(name="v", mount_path="/v", sub_path=sub_path)
    volumes = VolumeManager(tmp_path / "data", may_mount=False)
    places = {"v": VolumePath(tmp_path, **kind)}
    (mount,) = await volumes.container_mounts(assigned_pod(container), container, places, {})
    assert mount.is_ours is is_ours


async def test_a_snap_is_named_on_the_node_and_in_the_pod_that_cannot_start():
    node = Node()
    node.engine.info["DockerRootDir"] = "/var/snap/docker/common/var-lib-docker"
    assert "snap remove docker" in (await node.runtime.prepare()).warning
    node.engine.failures["create_container"] = RuntimeFailureError(
        "bind source path does not exist: /var/lib/x"
    )
    with pytest.raises(CreateContainerError, match="/var/lib/x: Docker from a snap"):
        await created(node)


def test_podman_is_named():
    assert "Podman" in engine_answers.runtime_info({**INFO, "BuildahVersion": "1.28.2"}).warning


@pytest.mark.parametrize(("may_protect", "score"), [(True, -998), (False, None)])
async def test_a_sandbox_outlasts_guaranteed_containers_where_the_engine_may_say_so(may_protect, score):
    node = Node()
    await node.runtime.prepare()
    await node.runtime._sandboxes.open(architecture="x86_64", may_protect=may_protect)
    sandbox = node.engine.there[await node.runtime.create_sandbox(SandboxConfig(POD, 0, "web"))]
    assert sandbox.config["HostConfig"].get("OomScoreAdj") == score
