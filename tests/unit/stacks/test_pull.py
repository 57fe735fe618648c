"""`stack deploy --pull`: which services it replaces, and that it never fails in silence."""

import gzip
from typing import Any

import pytest

from h9s._pb import api_pb2
from h9s._pb.apps_pb2 import Deployment
from h9s.api.stacks import stack_labels
from h9s.errors import ForbiddenError, RefusedError, UnavailableError
from tests.unit.compose.conversions import Cluster, new_images, objects
from tests.unit.compose.projects import web


async def is_replaced(cluster: Any) -> bool:
    found, _ = await new_images(cluster, objects(web()), pull=True)
    (deployment,) = (each for each in found if isinstance(each, Deployment))
    return stack_labels.NEW_IMAGE in deployment.spec.template.metadata.annotations


@pytest.mark.parametrize(("pulled", "expected"), [("1", False), ("2", True)])
async def test_it_waits_for_a_long_pull_and_replaces_only_another_image(pulled, expected):
    cluster: Any = Cluster(objects(web()))
    answers = [pulled, stack_labels.STILL_PULLING, stack_labels.STILL_PULLING]

    async def inspect_node(node, path):
        assert (node, path) == ("n1", "image-id/shop/web/web/pull")
        return api_pb2.InspectNodeResponse(gzipped_body=gzip.compress(answers.pop().encode()))

    cluster.inspect_node = inspect_node
    assert (await is_replaced(cluster), answers) == (expected, [])


async def test_a_service_without_pods_is_marked_so_that_its_first_one_asks_the_registry():
    assert await is_replaced(Cluster([]))


@pytest.mark.parametrize(
    ("answer", "cause"),
    [
        (RefusedError("cannot pull image web: connection refused"), "connection refused"),
        (ForbiddenError("no"), "you may not create pods"),
        (UnavailableError("failed to connect to all addresses"), "node n1 does not answer"),
    ],
)
async def test_a_pull_that_fails_refuses_the_deploy(answer, cause):
    with pytest.raises(RefusedError, match=f"cannot pull the image of service web: .*{cause}"):
        await is_replaced(Cluster(objects(web()), answer))


async def test_a_service_that_runs_as_a_sidecar_is_pulled_too():
    wanted = objects(web())
    (spec,) = (each.spec.template.spec for each in wanted if isinstance(each, Deployment))
    spec.containers[0].image_pull_policy = "Never"
    spec.init_containers.add(name="vpn", image="vpn:latest", restart_policy="Always")
    cluster: Any = Cluster([])
    found, _ = await new_images(cluster, wanted, pull=True)
    (deployment,) = (each for each in found if isinstance(each, Deployment))
    assert stack_labels.NEW_IMAGE in deployment.spec.template.metadata.annotations
