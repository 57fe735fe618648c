"""Keys that become annotations, and what the howbelet asks of Docker for them."""

from __future__ import annotations

import pytest

from h9s.kubelet.containers import etc_files
from h9s.kubelet.containers.run_options import ContainerConfigError
from tests.unit.compose.conversions import host_config, pod_of
from tests.unit.compose.projects import Converted, refusal, web


def test_docker_is_asked_for_what_compose_asks_for():
    converted = Converted(
        web(
            "ulimits: {nofile: {soft: 1024, hard: 2048}, memlock: -1, nproc: '500'}",
            "devices: [/dev/dri, '/dev/sda:/dev/xvda:r', vendor.com/card=all]",
            "group_add: [video, 77]",
            "shm_size: 1.5m",
            "tmpfs: [/run/, '/a:size=1k,exec,uid=5', '/b:size=10%']",
            "volumes: [{type: tmpfs, target: /c, read_only: true, tmpfs: {size: 2048, mode: 0770}}]",
        )
    )
    pod = pod_of(converted)
    asked = host_config(pod, pod.spec.containers[0])
    (note,) = converted.warnings
    assert "vendor.com/card=all: h9s does not know which machines have it" in note
    assert [[*each.values()] for each in asked["Ulimits"]] == [
        ["memlock", -1, -1],
        ["nofile", 1024, 2048],
        ["nproc", 500, 500],
    ]
    assert [[*each.values()] for each in asked["Devices"]] == [
        ["/dev/dri", "/dev/dri", "rwm"],
        ["/dev/sda", "/dev/xvda", "r"],
    ]
    assert asked["DeviceRequests"] == [{"Driver": "cdi", "DeviceIDs": ["vendor.com/card=all"]}]
    assert asked["GroupAdd"] == ["77", "video"]
    assert asked["Tmpfs"] == {
        "/run": "",
        "/a": "size=1024,exec,uid=5",
        "/b": "size=10%",
        "/c": "size=2048,mode=770,ro",
        "/dev/shm": "size=1572864",
    }
    assert "Mounts" not in asked


def test_the_whole_pods_value_is_not_for_helpers_and_a_containers_own_comes_first():
    pod = pod_of(Converted(web("group_add: [video]")))
    for name in ("second", "early"):
        pod.metadata.annotations[f"{name}.container.h9s.io/groups"] = name
    containers = [pod.spec.containers[0], pod.spec.containers.add(name="second")]
    containers += [pod.spec.init_containers.add(name=name) for name in ("early", "helper")]
    assert [host_config(pod, each).get("GroupAdd") for each in containers] == [
        ["video"],
        ["second"],
        ["early"],
        None,
    ]


def test_a_wrong_annotation_keeps_the_container_from_starting():
    pod = pod_of(Converted(web()))
    pod.metadata.annotations["h9s.io/tmpfs"] = "/a:bind"
    with pytest.raises(ContainerConfigError, match=r"annotation h9s\.io/tmpfs: 'bind' is not a tmpfs option"):
        host_config(pod, pod.spec.containers[0])


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("ulimits: {nofiles: 1}", "ulimits.nofiles: there is no limit 'nofiles'"),
        ("ulimits: {nofile: many}", "nofile takes whole numbers"),
        ("ulimits: {nofile: {soft: -1, hard: 9}}", "the soft limit of nofile is above its hard limit, 9"),
        ("devices: [dri]", "devices[0]: 'dri' is neither an absolute path nor"),
        ("devices: ['/dev/a:/dev/b:x']", "the permissions 'x' must be a combination"),
        ('devices: ["/dev/a\\n/dev/b"]', "is neither an absolute path nor"),
        ("group_add: ['a,b']", "is neither the name nor the number of a group"),
        ("tmpfs: run", "'run' is not an absolute path"),
        ("tmpfs: /run:mode=9", "'mode=9' is not a tmpfs option such"),
        ("tmpfs: /run:size=big", "'big' is not a size"),
        ("dns: one.test", "dns: 'one.test' does not appear to be an IPv4 or IPv6 address"),
        ("extra_hosts: ['a/b:host-gateway']", "'a/b' is not a host name"),
    ],
)
def test_a_wrong_value_is_refused_at_its_line(line, message):
    refused = refusal(web(line))
    assert refused.startswith("compose.yaml:4: ")
    assert message in refused


def test_the_host_gateway_is_the_machines_address_towards_the_pod():
    pod = pod_of(Converted(web("extra_hosts: ['host.docker.internal:host-gateway']")))
    assert etc_files.files(pod, pod_ip="127.0.0.9")["/etc/hosts"].endswith(
        "127.0.0.1\thost.docker.internal\n127.0.0.9\tweb\n"
    )


@pytest.mark.parametrize(
    ("mode", "cluster", "asked"),
    [
        ("bridge", "10.96.0.10", "10.96.0.10"),
        ("bridge", "", "192.0.2.53"),
        ("host", "10.96.0.10", "192.0.2.53"),
    ],
)
def test_own_name_servers_are_asked_directly_only_without_the_clusters_names(mode, cluster, asked):
    pod = pod_of(Converted(web("dns: 192.0.2.53", f"network_mode: {mode}")))
    text = etc_files.files(pod, pod_ip="", names=etc_files.ClusterNames(server=cluster))["/etc/resolv.conf"]
    assert [line for line in text.splitlines() if line.startswith("nameserver")] == [f"nameserver {asked}"]


def test_name_servers_that_pods_cannot_reach_are_left_out_with_a_warning():
    other = "  unbound: {image: a, networks: {default: {ipv4_address: 172.22.1.254}}}\n"
    converted = Converted(web("dns: [127.0.0.1, 172.22.1.254, 192.0.2.53]", top=other))
    assert converted.template()["metadata"]["annotations"]["h9s.io/dns"] == "192.0.2.53"
    warnings = "\n".join(converted.warnings)
    assert "127.0.0.1 is ignored" in warnings
    assert "172.22.1.254 is ignored: the service unbound" in warnings
