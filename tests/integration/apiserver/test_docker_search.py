"""An apiserver asks the nodes for a project's volumes, and no node that fails to answer stops it."""

from __future__ import annotations

import asyncio

import grpc.aio
import pytest

from h9s._pb import host_folders_pb2_grpc
from h9s._pb.host_folders_pb2 import FindInDockerRequest, NodeDocker, WantedVolume
from h9s.apiserver.nodes import docker_search
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.errors import InvalidError
from h9s.pki import Credential
from tests.builders.nodes import node_at
from tests.waiting import expiring


class HangingHowbelet(host_folders_pb2_grpc.LocalFoldersServicer):
    async def LookInDocker(self, request, context):
        await asyncio.Event().wait()

    LookAtFolders = LookInDocker


def docker_node(name, port, *, ready=True, runtime="docker://28.0"):
    made = node_at(name, "127.0.0.1", ready=ready)
    made.status.daemon_endpoints.kubelet_endpoint.port = port
    made.status.node_info.container_runtime_version = runtime
    return made


async def test_nodes_that_are_down_old_or_hung_only_have_a_problem(monkeypatch):
    old, hung = grpc.aio.server(), grpc.aio.server()
    host_folders_pb2_grpc.add_LocalFoldersServicer_to_server(HangingHowbelet(), hung)
    old_port, hung_port = (each.add_insecure_port("127.0.0.1:0") for each in (old, hung))
    channels = HowbeletChannels(ca=b"", credential=Credential(b"", b""))
    await asyncio.gather(old.start(), hung.start())
    try:
        nodes = [
            docker_node("down", hung_port, ready=False),
            docker_node("old", old_port),
            docker_node("without-docker", hung_port, runtime="process://1"),
        ]
        answers = await docker_search.ask_nodes(channels, nodes, FindInDockerRequest())
        assert {each.node_name: each.problem for each in answers} == {
            "down": "the node is not ready",
            "old": "its howbelet is too old: upgrade it",
        }
        monkeypatch.setattr(docker_search, "_ANSWER_SECONDS", expiring(0.1))
        answers = await docker_search.ask_nodes(
            channels, [docker_node("hung", hung_port)], FindInDockerRequest()
        )
        assert "does not answer" in answers[0].problem
        assert docker_search.without_details(answers) == [NodeDocker(problem="it does not answer")]
    finally:
        await channels.close()
        await asyncio.gather(old.stop(None), hung.stop(None))


@pytest.mark.parametrize(
    "folder", ["/root", "/var/lib/h9s-volumes/other/data", "/var/lib/h9s-volumes/shop/../other"]
)
def test_a_request_cannot_ask_whether_any_folder_has_files(folder):
    request = FindInDockerRequest(namespace="shop", volumes=[WantedVolume(key="data", replaced_by=folder)])
    with pytest.raises(InvalidError, match="must be in /var/lib/h9s-volumes/shop"):
        docker_search.require_valid(request)


def test_a_confined_caller_cannot_ask_for_folders_services_or_other_volumes():
    request = FindInDockerRequest(
        namespace="shop",
        projects=["shop"],
        directory="/home/ann/secret",
        volumes=[WantedVolume(key="data", name="anns-volume")],
        services=["db"],
        paths=["/home/ann"],
    )
    assert docker_search.narrowed(request) == FindInDockerRequest(
        namespace="shop", projects=["shop"], volumes=[WantedVolume(key="data")]
    )
