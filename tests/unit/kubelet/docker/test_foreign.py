"""Which of Docker's volumes belong to a project, and which stopped containers would come back."""

from __future__ import annotations

import pytest

from h9s._pb.host_folders_pb2 import FindInDockerRequest, WantedVolume
from h9s.kubelet.docker.foreign import policy_that_restarts, project_volumes


def volume(name, project="", key="", **fields):
    labels = {"com.docker.compose.project": project, "com.docker.compose.volume": key} if project else None
    return {"Name": name, "Driver": "local", "Mountpoint": f"/v/{name}", "Labels": labels, **fields}


def found(wanted, *volumes):
    request = FindInDockerRequest(projects=["shop"], volumes=[wanted])
    answer = project_volumes(request, [], {each["Name"]: each for each in volumes})
    return {each.name: each.is_of_project for each in answer.volumes}


def test_a_volume_is_found_by_its_name_or_by_its_labels():
    volumes = (
        volume("shop_data"),
        volume("renamed", "shop", "data"),
        volume("given"),
        volume("blog_data", "blog", "data"),
        volume("shop_logs", "shop", "logs"),
    )
    assert found(WantedVolume(key="data"), *volumes) == {"shop_data": False, "renamed": True}
    assert found(WantedVolume(key="data", name="given"), *volumes) == {"given": False, "renamed": True}


@pytest.mark.parametrize(
    "fields",
    [
        {"Driver": "rclone"},
        {"Options": {"type": "nfs", "device": ":/a"}},
        {"Options": {"o": "bind", "device": "/a"}},
    ],
)
def test_shares_and_binds_are_no_data_of_docker(fields):
    assert found(WantedVolume(key="data"), volume("shop_data", **fields)) == {}


@pytest.mark.parametrize(
    ("policy", "state", "restarts"),
    [
        ({"Name": "always"}, {"ExitCode": 0}, True),
        ({"Name": "no"}, {"ExitCode": 137}, False),
        ({"Name": ""}, {"ExitCode": 137}, False),
        ({"Name": "unless-stopped"}, {"ExitCode": 137}, False),
        ({"Name": "unless-stopped"}, {"ExitCode": 128, "Error": "the port is taken"}, True),
        ({"Name": "on-failure"}, {"ExitCode": 0}, False),
        ({"Name": "on-failure", "MaximumRetryCount": 3}, {"ExitCode": 143}, True),
        ({"Name": "on-failure", "MaximumRetryCount": 2}, {"ExitCode": 143}, False),
    ],
)
def test_a_stopped_container_counts_if_docker_would_start_it(policy, state, restarts):
    inspected = {"HostConfig": {"RestartPolicy": policy}, "State": state, "RestartCount": 2}
    assert policy_that_restarts(inspected) == (policy["Name"] if restarts else "")
