"""What a deploy asks the nodes' Docker, and what it does with the answers."""

from __future__ import annotations

import os
from types import SimpleNamespace

import pytest

from h9s._pb.host_folders_pb2 import DockerVolume, FindInDockerResponse, NodeDocker
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.foreign_containers import on_folders
from h9s.api.stacks.stack_volumes import CONTENT
from h9s.api.volumes import host_folders, storage
from h9s.client.reporter import CollectingReporter
from h9s.compose import convert
from h9s.errors import ForbiddenError, RefusedError, UnsupportedError
from h9s.stacks.deploying.docker_checks import DockerChecks
from h9s.stacks.deploying.existing import Existing
from h9s.stacks.deploying.plan import DeployPlan
from h9s.stacks.deploying.request import DeployRequest
from tests.builders.foreign_containers import foreign_container
from tests.unit.compose.conversions import SHOP, objects
from tests.unit.compose.projects import read, web

NAMED = web("volumes: [db_data:/data]", top="volumes: {db_data: }")
ON_HOST = web("volumes: [/srv/db:/data]")
DATA = DockerVolume(key="db_data", name="shop_db_data", path="/docker/volumes/shop_db_data/_data")
ANONYMOUS = DockerVolume(service="web", target="/data", name="0a1b", path="/docker/volumes/0a1b/_data")
TWINS = on_folders(
    [foreign_container("old", "/srv/db", project="shop", service="web")], {"/srv/db": "/srv/db"}
)


class Cluster:
    """Gives these answers, or raises the first if it is an error. It keeps the questions."""

    def __init__(self, *answers):
        self.answers, self.questions = answers, []

    async def find_in_docker(self, question):
        self.questions.append(question)
        if self.answers and isinstance(self.answers[0], Exception):
            raise self.answers[0]
        return FindInDockerResponse(nodes=self.answers)

    async def list(self, _):
        return SimpleNamespace(items=[])


def claim(name, **annotations):
    made = PersistentVolumeClaim()
    made.metadata.name = name
    made.metadata.annotations.update(annotations)
    return made


async def check(cluster, text, *, before="", claims=(), environment=None, **options):
    """Return the warnings of a deploy of the stack `shop`. `before` is the file that is deployed."""
    existing = Existing(SHOP, objects(before) if before else [], [], [])
    project = read(text, name="shop", environment=environment)
    conversion = convert(project, stack="shop", namespace="shop")
    by_name = {each.metadata.name: each for each in claims}
    request, reporter = DeployRequest(SHOP, project, **options), CollectingReporter()
    checks = DockerChecks(
        request, existing, by_name, conversion.objects, DeployPlan([], []), conversion.folders
    )
    await checks.run(cluster, reporter)
    return reporter.warnings


async def test_the_refusal_names_the_node_the_volume_and_the_ways_on():
    with pytest.raises(RefusedError) as refused:
        await check(Cluster(NodeDocker(node_name="n2", volumes=[DATA])), NAMED, dry_run=True)
    for part in (
        "Docker on node n2 has the volume shop_db_data",
        f"`howbectl volume push -n shop db-data {DATA.path}`",
        "`howbectl stack import`",
        "--start-empty",
    ):
        assert part in refused.value.message


async def test_the_project_is_looked_for_under_all_its_names():
    cluster = Cluster()
    await check(cluster, f"name: In.File\n{NAMED}", environment={"COMPOSE_PROJECT_NAME": "in-variable"})
    [question] = cluster.questions
    assert (question.projects, question.directory) == (["in-variable", "infile", "shop"], os.getcwd())


@pytest.mark.parametrize(
    "definition",
    [
        "{external: true}",
        "{driver_opts: {type: nfs, o: addr=10.0.0.1, device: ':/export'}}",
        "{driver_opts: {type: none, o: bind, device: /srv/db}}",
        "{driver_opts: {type: tmpfs, device: tmpfs}}",
    ],
)
async def test_volumes_that_the_deploy_does_not_create_are_not_asked_for(definition):
    cluster = Cluster()
    await check(cluster, web("volumes: [db_data:/data]", top=f"volumes: {{db_data: {definition}, unused: }}"))
    assert not cluster.questions[0].volumes


@pytest.mark.parametrize(
    "options",
    [
        {"start_empty": True},
        {"before": NAMED, "claims": [claim("db-data")]},
        {"claims": [claim("db-data"), claim("web-volumes")]},
    ],
    ids=["start empty", "update", "imported"],
)
async def test_a_deploy_without_new_volumes_asks_nobody(options):
    cluster = Cluster()
    assert await check(cluster, NAMED, **options) == []
    assert not cluster.questions


async def test_the_volume_of_a_global_service_is_copied_on_its_machine():
    text = web("volumes: [db_data:/data]", "deploy: {mode: global}", top="volumes: {db_data: }")
    cluster = Cluster(NodeDocker(node_name="n2", volumes=[DATA]))
    with pytest.raises(RefusedError, match=f"cp -aT {DATA.path} /var/lib/h9s-volumes/shop/db-data`"):
        await check(cluster, text)
    assert cluster.questions[0].volumes[0].replaced_by == "/var/lib/h9s-volumes/shop/db-data"


async def test_an_anonymous_volume_counts_until_its_path_has_other_data():
    cluster = Cluster(NodeDocker(node_name="n2", volumes=[ANONYMOUS]))
    for text in (web(), web("volumes: [/data]"), NAMED):
        with pytest.raises(RefusedError, match="/data of service web: Docker on node n2 has the volume 0a1b"):
            await check(cluster, text)
    assert await check(cluster, ON_HOST) == []
    assert await check(cluster, NAMED, claims=[claim("db-data")]) == []


async def test_a_push_under_a_near_name_is_named_even_if_no_node_has_the_volume():
    pushed = claim("shop-db-data", **{CONTENT: "fingerprint"})
    [warning] = await check(Cluster(), NAMED, claims=[pushed, claim("made-by-hand")])
    assert "what was pushed to shop-db-data, while nothing was pushed to db-data" in warning
    renamed = web("volumes: [db_data:/data]", top="volumes: {db_data: {name: shop-db-data}}")
    assert await check(Cluster(), renamed, claims=[pushed]) == []


@pytest.mark.parametrize(
    ("answer", "warnings"),
    [
        (NodeDocker(node_name="n2", problem="the node is not ready"), 1),
        (UnsupportedError("no such call"), 1),
        (ForbiddenError("no"), 0),
    ],
)
async def test_a_missing_answer_stops_nothing(answer, warnings):
    assert len(await check(Cluster(answer), NAMED)) == warnings
    assert await check(Cluster(answer), ON_HOST) == []


async def test_a_running_twin_refuses_the_deploy_unless_the_caller_replaces_it():
    cluster = Cluster(NodeDocker(node_name="n2", containers=TWINS))
    with pytest.raises(RefusedError, match=r"service web would be a second writer.*`docker stop old` on n2"):
        await check(cluster, ON_HOST, start_empty=True)
    for replaced in ("old", "id-old"):
        assert await check(cluster, ON_HOST, replaced_containers=[replaced]) == []


async def test_the_same_path_on_another_machine_is_another_folder():
    tie = claim("host-srv-db", **{host_folders.FOLDER: "/srv/db", storage.SELECTED_NODE: "n1"})
    assert await check(Cluster(NodeDocker(node_name="n2", containers=TWINS)), ON_HOST, claims=[tie]) == []


async def test_another_program_that_writes_there_gets_a_warning():
    downloader = on_folders([foreign_container("downloader", "/srv")], {"/srv/db": "/srv/db"})
    [warning] = await check(Cluster(NodeDocker(node_name="n2", containers=downloader)), ON_HOST)
    assert "container downloader on node n2 writes to /srv/db (it mounts /srv) too" in warning
