"""`howbectl set image`."""

from __future__ import annotations

import pytest

from h9s._pb import apps_pb2
from tests.builders.workloads import deployment, stateful_set
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def images(cluster: FakeCluster, name: str = "web") -> list[str]:
    spec = cluster.stored(apps_pb2.Deployment, name).spec.template.spec
    return [container.image for container in (*spec.containers, *spec.init_containers)]


@pytest.fixture
def web(cluster: FakeCluster) -> apps_pb2.Deployment:
    found = deployment()
    found.spec.template.spec.containers.add(name="log", image="log:1")
    found.spec.template.spec.init_containers.add(name="init", image="init:1")
    cluster.put(found)
    return found


@pytest.mark.usefixtures("web")
def test_images_are_set(cluster: FakeCluster, howbectl: Howbectl) -> None:
    result = howbectl("set image deploy/web app=web:2 init=init:2")
    assert result.stdout == "deployment.apps/web image updated\n"
    assert images(cluster) == ["web:2", "log:1", "init:2"]
    assert "image unchanged" in howbectl("set image deploy web app=web:2").stdout


@pytest.mark.usefixtures("web")
def test_a_star_means_every_container(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("set image deploy", "*=same:1", "log=log:2")
    assert images(cluster) == ["same:1", "log:2", "same:1"]


def test_images_are_set_by_selector(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for name in ("a", "b"):
        each = stateful_set(name)
        each.metadata.labels["tier"] = name
        cluster.put(each)
    assert howbectl("set image sts -l tier=b app=db:2").lines == ["statefulset.apps/b image updated"]
    assert cluster.stored(apps_pb2.StatefulSet, "a").spec.template.spec.containers[0].image == "db:1"


@pytest.mark.usefixtures("web")
@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("set image deploy/web nope=x:1", "has no container 'nope'; its containers are: app, log, init"),
        ("set image deploy/web", "specify containers and their images"),
        ("set image deploy/web app=", "write CONTAINER=IMAGE"),
        ("set image node/n1 app=x:1", "nodes have no containers"),
        ("set image sts app=x:1", "there are no such objects"),
    ],
)
def test_invalid_arguments_are_refused(howbectl: Howbectl, line: str, message: str) -> None:
    result = howbectl(line)
    assert result.exit_code != 0
    assert message in result.stderr
