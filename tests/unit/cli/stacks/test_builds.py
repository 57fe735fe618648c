"""`build:`, with a script in place of the `docker` program."""

from __future__ import annotations

import json
import os
from collections.abc import AsyncIterable, Callable
from pathlib import Path

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Namespace
from h9s._pb.images_pb2 import LoadedImage
from h9s.api.images.loaded_images import object_name
from h9s.cli.stacks import builder
from h9s.client.client import Client
from h9s.errors import CommandError
from tests.builders.nodes import node
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

#: Each build has another id, as with an engine that adds attestations.
DOCKER = """\
#!/bin/sh
case $1 in
build) printf '%s\\n' "$@" >arguments; cat >input; echo "step 1"; [ ! -e broken ] ;;
image) printf '[{"Id": "sha256:%s", "Architecture": "", "Config": {}, "RootFS": "%s"}]' $$ "$(cat layer)" ;;
save) cat layer ;;
esac
"""
DEPLOY = "stack deploy -d -c - shop"
WEB = "services: {web: {build: .}}"


@pytest.fixture(autouse=True)
def loads(cluster: FakeCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """The archives that were loaded."""
    (tmp_path / "docker").write_text(DOCKER)
    (tmp_path / "docker").chmod(0o755)
    (tmp_path / "layer").write_text("one")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    cluster.put(node(ready="True"))
    archives: list[bytes] = []

    async def load(
        _client: Client, read: Callable[[], AsyncIterable[bytes]], *, name: str, source: str, **_: object
    ) -> None:
        archives.append(b"".join([chunk async for chunk in read()]))
        image = LoadedImage()
        image.metadata.name, image.spec.image = object_name(name), name
        image.status.nodes.add(name="n1")
        cluster.put(image)
        if archives[-1] == b"huge":
            raise CommandError(f"no node has room for {source}")

    async def allow(_client: Client, _service: str) -> None:
        """The fake cluster has no roles."""

    monkeypatch.setattr(builder, "load_and_wait", load)
    monkeypatch.setattr(builder.DockerBuilder, "require_permission", allow)
    return archives


def image_of(cluster: FakeCluster, service: str = "web") -> str:
    return str(cluster.stored(Deployment, service, "shop").spec.template.spec.containers[0].image)


def loaded(howbectl: Howbectl) -> list[str]:
    return [
        each["spec"]["image"] for each in json.loads(howbectl("get loadedimages -o json").stdout)["items"]
    ]


def test_only_a_changed_build_is_loaded_and_rolled_out(
    howbectl: Howbectl, cluster: FakeCluster, loads: list[bytes]
) -> None:
    howbectl(DEPLOY, stdin=WEB)
    first = image_of(cluster)
    assert "deployment.apps/web unchanged" in howbectl(DEPLOY, stdin=WEB).lines
    Path("layer").write_text("two")
    assert "deployment.apps/web configured" in howbectl(DEPLOY, stdin=WEB).lines
    assert loads == [b"one", b"two"]
    assert loaded(howbectl) == [image_of(cluster)] != [first]
    howbectl("stack rm -d shop")
    assert loaded(howbectl) == []


def test_an_unchanged_build_is_loaded_again_if_its_nodes_are_lost(
    howbectl: Howbectl, cluster: FakeCluster, loads: list[bytes]
) -> None:
    howbectl(DEPLOY, stdin=WEB)
    cluster.put(node(ready="Unknown"))
    assert "deployment.apps/web unchanged" in howbectl(DEPLOY, stdin=WEB).lines
    assert loads == [b"one", b"one"]


def test_a_service_runs_the_image_that_another_one_builds(howbectl: Howbectl, cluster: FakeCluster) -> None:
    howbectl(DEPLOY, stdin="services: {web: {build: ., image: app}, worker: {image: app}}")
    assert [image_of(cluster, "worker")] == [image_of(cluster)] == loaded(howbectl)


def test_the_keys_of_a_build_reach_docker(howbectl: Howbectl) -> None:
    Path("app").mkdir()
    build = {"context": "app", "dockerfile": "Live", "target": "last", "args": {"A": "b c"}, "no_cache": True}
    howbectl(DEPLOY, stdin=json.dumps({"services": {"web": {"build": build}}}))
    *options, context = Path("arguments").read_text().splitlines()
    assert context == str(Path.cwd() / "app")
    assert {f"--file={context}/Live", "--target=last", "--build-arg=A=b c", "--no-cache"} < set(options)
    howbectl(DEPLOY, stdin="services: {web: {build: {dockerfile_inline: FROM scratch}}}")
    assert Path("input").read_text() == "FROM scratch"


def test_a_failed_build_shows_its_output_and_changes_nothing(
    howbectl: Howbectl, cluster: FakeCluster
) -> None:
    Path("broken").touch()
    result = howbectl(f"{DEPLOY} -q", stdin=WEB)
    assert result.stderr == "step 1\nerror: the build of service web has failed; the cluster is unchanged\n"
    assert cluster.stored(Namespace, "shop") is None


def test_an_image_that_does_not_reach_the_nodes_is_removed(howbectl: Howbectl, cluster: FakeCluster) -> None:
    howbectl(DEPLOY, stdin=WEB)
    first = image_of(cluster)
    Path("layer").write_text("huge")
    assert "no node has room for the image of web" in howbectl(DEPLOY, stdin=WEB).stderr
    assert loaded(howbectl) == [first] == [image_of(cluster)]


def test_a_machine_without_docker_runs_given_images(
    howbectl: Howbectl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    both = "services: {web: {build: ., image: 'web:3'}}"
    assert "this machine has no `docker`" in howbectl(DEPLOY, stdin=both).stderr
    howbectl(f"{DEPLOY} --no-build", stdin=both)
    assert image_of(cluster) == "web:3"
