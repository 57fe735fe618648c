"""What drivers make of mounts; that they hold is tested with real containers."""

from pathlib import Path

import pytest

from h9s.kubelet.docker import engine_requests, labels
from h9s.kubelet.process import mounting
from h9s.kubelet.runtime.configs import ContainerConfig, Mount
from h9s.kubelet.runtime.interface import CreateContainerError
from h9s.kubelet.runtime.observed import PodIdentity


def config(*mounts):
    return ContainerConfig(
        PodIdentity("uid-1", "default", "web"), "main", 0, "box", "app:1", "id", mounts=mounts
    )


HOSTS = Mount("/node/hosts", "/etc/hosts")
INNER, OUTER = Mount("/node/inner", "/data/inner"), Mount("/node/outer", "/data", read_only=True)


def test_with_the_rights_to_mount_outer_mounts_come_before_inner_ones():
    wanted = mounting.wanted_mounts(config(INNER, HOSTS, OUTER), may_mount=True)
    assert wanted == [OUTER, INNER, HOSTS]
    assert mounting.record([OUTER]) == [
        {"host_path": "/node/outer", "container_path": "/data", "read_only": True}
    ]


def test_without_root_volumes_are_refused_and_hosts_files_skipped_with_a_warning():
    with pytest.raises(CreateContainerError, match="main mounts volumes"):
        mounting.wanted_mounts(config(INNER, HOSTS), may_mount=False)
    assert mounting.wanted_mounts(config(HOSTS), may_mount=False) == []
    (caveat,) = mounting.unsupported(config(HOSTS), may_mount=False)
    assert "the pod uses the machine's /etc/hosts" in caveat
    assert mounting.unsupported(config(HOSTS), may_mount=True) == []


def test_mount_propagation_causes_a_warning():
    (caveat,) = mounting.unsupported(config(Mount("/a", "/b", propagation="rslave")), may_mount=True)
    assert "does not support mount propagation" in caveat


@pytest.mark.parametrize(
    ("working_dir", "found"),
    [
        ("", "/work"),
        ("/srv", "/work/srv"),
        ("/data", "/data"),
        ("/data/x", "/data/x"),
        ("/database", "/work/database"),
    ],
)
def test_a_working_directory_is_the_pods_own_unless_it_is_in_a_mount(working_dir, found):
    assert mounting.working_directory(Path("/work"), working_dir, [OUTER]) == Path(found)


def test_an_engine_is_asked_for_binds_of_what_exists():
    body = engine_requests.container_body(
        config(OUTER, Mount("/a", "/b", propagation="rshared")), owner=labels.Owner("c1", "n1")
    )
    assert body["HostConfig"]["Mounts"] == [
        {
            "Type": "bind",
            "Source": "/node/outer",
            "Target": "/data",
            "ReadOnly": True,
            "BindOptions": {"ReadOnlyNonRecursive": True},
        },
        {
            "Type": "bind",
            "Source": "/a",
            "Target": "/b",
            "ReadOnly": False,
            "BindOptions": {"Propagation": "rshared"},
        },
    ]
