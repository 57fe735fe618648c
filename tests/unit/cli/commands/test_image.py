"""`howbectl image ls` and `rm`, and what `load` refuses before it uploads."""

import os

import pytest

from h9s._pb import core_pb2
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.images_pb2 import LoadedImage
from h9s.api.images.loaded_images import object_name


@pytest.fixture(autouse=True)
def loaded(cluster):
    image = LoadedImage()
    image.metadata.name, image.spec.image, image.spec.size_bytes = (
        object_name("shop"),
        "shop:latest",
        2_500_000,
    )
    image.spec.platforms.add(platform="linux/amd64", id="sha256:" + 64 * "a")
    image.status.nodes.add(name="n1", state="Loaded")
    image.status.nodes.add(name="n2", state="Failed", message="its disk is full")
    image.status.nodes.add(name="deleted", state="Loaded")
    cluster.put(image)
    for name in ("n1", "n2", "away"):
        node = core_pb2.Node()
        node.metadata.name = name
        node.status.conditions.add(type="Ready", status=str(name != "away"))
        cluster.put(node)


def test_ls_says_which_nodes_lack_an_image_and_why(howbectl):
    row = howbectl("image ls").lines[1]
    assert row.split()[:5] == ["shop:latest", 12 * "a", "linux/amd64", "2.5MB", "1/3"]
    assert row.endswith("n2: its disk is full; away: not ready")


def test_a_pin_shows_its_workload_its_images_and_who_has_them_for_a_failover(howbectl, cluster):
    pin = ImagePin()
    pin.metadata.name, pin.metadata.namespace = "db-1", "default"
    pin.spec.workload_kind, pin.spec.workload_name = "StatefulSet", "db"
    pin.spec.images.add(image="postgres:16")
    pin.spec.standby_nodes.append("n2")
    cluster.put(pin)
    assert howbectl("get imagepins").lines[1].split()[:4] == ["db-1", "statefulset/db", "postgres:16", "n2"]


def test_rm_removes_all_or_nothing(howbectl):
    assert "shpo:latest is not loaded" in howbectl("image rm shop shpo").stderr
    assert howbectl("image rm shop docker.io/library/shop").lines == ["shop:latest removed"]
    assert "No images are loaded" in howbectl("image ls").stderr


def test_rm_needs_force_while_pods_use_the_image(howbectl, cluster):
    for name, phase in (("web", "Running"), ("done", "Succeeded")):
        pod = core_pb2.Pod()
        pod.metadata.namespace, pod.metadata.name, pod.status.phase = "a", name, phase
        pod.spec.init_containers.add(name="c", image="docker.io/library/shop")
        cluster.put(pod)
    assert "pods use shop:latest: a/web. " in howbectl("image rm shop").stderr
    assert howbectl("image rm shop --force").exit_code == 0


def test_load_refuses_a_terminal_a_missing_file_and_a_bad_name(howbectl):
    ends = os.openpty()
    try:
        assert "is a terminal" in howbectl("image load", os.ttyname(ends[1])).stderr
    finally:
        for end in ends:
            os.close(end)
    assert "No such file" in howbectl("image load none.tar").stderr
    assert (
        "--name: 'Shop' is not a valid image name" in howbectl("image load howbectl.yaml --name Shop").stderr
    )
