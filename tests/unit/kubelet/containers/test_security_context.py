"""What a container's processes may do, from the manifest to the engine."""

from typing import Any

import pytest

from h9s._pb import core_pb2
from h9s.api.manifests.codec import from_dict
from h9s.kubelet.containers.container_config import container_config, sandbox_config
from h9s.kubelet.containers.run_options import ContainerConfigError
from h9s.kubelet.containers.security_context import non_root_problem, security_of
from h9s.kubelet.docker import labels
from h9s.kubelet.docker.engine_requests import container_body, sandbox_body
from h9s.kubelet.runtime.configs import ContainerConfig, Security
from h9s.kubelet.runtime.observed import ObservedPod, ObservedSandbox, PodIdentity

OWNER = labels.Owner("c", "n")


def pod_of(pod_context=None, container_context=None, **spec) -> core_pb2.Pod:
    container = {"name": "main", "image": "x", "securityContext": container_context or {}}
    pod = from_dict(
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "web", "uid": "u-1"},
            "spec": {"containers": [container], "securityContext": pod_context or {}, **spec},
        }
    )
    assert isinstance(pod, core_pb2.Pod)
    return pod


def config_of(pod: core_pb2.Pod, image_user: str = "") -> ContainerConfig:
    return container_config(
        pod,
        pod.spec.containers[0],
        attempt=0,
        sandbox_id="box",
        image_id="i",
        env={},
        image_user=image_user,
    )


def host_config(pod: core_pb2.Pod) -> dict[str, Any]:
    settings: dict[str, Any] = container_body(config_of(pod), owner=OWNER)["HostConfig"]
    return settings


def test_the_containers_security_context_overrides_the_pods():
    pod = pod_of({"runAsUser": 1000, "runAsGroup": 50, "fsGroup": 7}, {"runAsUser": 0, "runAsNonRoot": False})
    security = security_of(pod, pod.spec.containers[0])
    assert (security.user, security.group, security.supplemental_groups) == (0, 50, (7,))


def test_a_pod_that_asks_for_nothing_gets_the_runtimes_defaults():
    pod = pod_of()
    assert security_of(pod, pod.spec.containers[0]) == Security()
    assert "User" not in container_body(config_of(pod), owner=OWNER)
    assert not {"Privileged", "ReadonlyRootfs", "CapAdd", "SecurityOpt"} & host_config(pod).keys()


def test_everything_asked_for_reaches_the_engine():
    pod = pod_of(
        {"supplementalGroups": [4, 5], "runAsUser": 1, "runAsGroup": 2},
        {
            "readOnlyRootFilesystem": True,
            "allowPrivilegeEscalation": False,
            "capabilities": {"add": ["NET_ADMIN", "CAP_SYS_TIME"], "drop": ["ALL"]},
            "seccompProfile": {"type": "Unconfined"},
            "appArmorProfile": {"type": "Localhost", "localhostProfile": "mine"},
            "seLinuxOptions": {"level": "s0:c1"},
            "procMount": "Unmasked",
        },
    )
    assert container_body(config_of(pod), owner=OWNER)["User"] == "1:2"
    settings = host_config(pod)
    assert settings["ReadonlyRootfs"] is True
    assert settings["CapAdd"] == ["NET_ADMIN", "SYS_TIME"]
    assert settings["CapDrop"] == ["ALL"]
    assert settings["GroupAdd"] == ["4", "5"]
    assert settings["MaskedPaths"] == []
    assert settings["SecurityOpt"] == [
        "no-new-privileges",
        "seccomp=unconfined",
        "apparmor=mine",
        "label=level:s0:c1",
    ]


@pytest.mark.parametrize(
    ("user", "image_user", "problem"),
    [
        (0, "", "root"),
        (None, "", "the image runs as root"),
        (None, "0:0", "the image runs as root"),
        (None, "00", "the image runs as root"),
        (None, "\N{ARABIC-INDIC DIGIT ZERO}", "without a number"),
        (None, "100", ""),
        (None, "nginx", "without a number"),
        (None, "101:101", ""),
        (5, "", ""),
    ],
)
def test_a_container_that_must_not_be_root_does_not_start_as_root(user, image_user, problem):
    found = non_root_problem(Security(user=user, non_root=True), image_user)
    assert problem in found
    assert bool(found) == bool(problem)
    assert non_root_problem(Security(user=user), image_user) == ""


@pytest.mark.parametrize(
    ("context", "image_user", "user"),
    [
        ({"runAsGroup": 7}, "101:101", "101:7"),
        ({"runAsGroup": 7}, "nginx", "nginx:7"),
        ({"runAsGroup": 7}, "", "0:7"),
        ({"runAsUser": 0, "runAsGroup": 7}, "101", "0:7"),
        ({"runAsUser": 5}, "101:101", "5"),
    ],
)
def test_a_group_alone_leaves_the_user_as_the_image_has_it(context, image_user, user):
    config = config_of(pod_of(context), image_user=image_user)
    assert container_body(config, owner=OWNER)["User"] == user


def test_a_container_that_would_be_root_waits_with_the_reason():
    with pytest.raises(ContainerConfigError, match="container main: runAsNonRoot is set"):
        config_of(pod_of({"runAsNonRoot": True}))


def test_a_profile_of_the_node_is_refused_rather_than_left_out():
    profile = {"type": "Localhost", "localhostProfile": "p.json"}
    with pytest.raises(ContainerConfigError, match=r"p\.json"):
        config_of(pod_of({"seccompProfile": profile}))


def test_a_pod_in_the_machines_network_has_the_machines_name_and_no_mapped_ports():
    pod = pod_of(hostNetwork=True, hostIPC=True)
    pod.spec.containers[0].ports.add(container_port=80, host_port=80)
    body = sandbox_body(sandbox_config(pod, attempt=0), owner=OWNER, image="pause")
    assert body["HostConfig"]["NetworkMode"] == "host"
    assert body["HostConfig"]["IpcMode"] == "host"
    assert "Hostname" not in body
    assert not body["HostConfig"]["PortBindings"]
    assert host_config(pod)["IpcMode"] == "host"


def test_kernel_settings_are_the_sandboxs():
    pod = pod_of({"sysctls": [{"name": "net.core.somaxconn", "value": "512"}]})
    body = sandbox_body(sandbox_config(pod, attempt=0), owner=OWNER, image="pause")
    assert body["HostConfig"]["Sysctls"] == {"net.core.somaxconn": "512"}


def test_processes_are_shared_within_the_pod_or_with_the_machine():
    assert "PidMode" not in host_config(pod_of())
    assert host_config(pod_of(shareProcessNamespace=True))["PidMode"] == "container:box"
    assert host_config(pod_of(hostPID=True))["PidMode"] == "host"


def test_the_container_with_the_smallest_request_has_the_highest_oom_score():
    def score(**resources) -> Any:
        pod = pod_of()
        pod.spec.containers[0].resources.CopyFrom(core_pb2.ResourceRequirements(**resources))
        body = container_body(config_of(pod), owner=OWNER, node_memory_bytes=4 << 30)
        return body["HostConfig"]["OomScoreAdj"]

    everything = {"cpu": "1", "memory": "1Gi"}
    assert score() == 1000
    assert score(requests={"memory": "1Mi"}) == 999
    assert score(requests={"memory": "1Gi"}) == 750
    assert score(limits=everything, requests=everything) == 0


def test_a_sandbox_without_an_address_has_the_machines():
    boxes = (ObservedSandbox("a", 0, True, "", 0.0), ObservedSandbox("b", 1, True, "10.0.0.1", 0.0))
    seen = ObservedPod(PodIdentity("u", "n", "p"), boxes).at_address("192.0.2.1")
    assert [box.address for box in seen.sandboxes] == ["192.0.2.1", "10.0.0.1"]
