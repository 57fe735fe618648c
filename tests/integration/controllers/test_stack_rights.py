"""Who may do what with a stack's revisions, and who sees the values of its variables."""

from __future__ import annotations

import re

import pytest

from h9s._pb.config_pb2 import ResourceQuota, Secret
from h9s._pb.docker_view_pb2 import ReadDockerViewRequest
from h9s.api.kinds import KINDS
from tests.integration.controllers.stack_site import stack_site
from tools.reference.access.page import PAGE

SHOP = """\
services:
  web:
    image: web:1
    environment: {PASSWORD: "${PASSWORD}"}
  db:
    image: db:1
    command: serve --token ${TOKEN}
"""
WORKER = "  worker: {image: 'worker:1', environment: [TOKEN]}\n"
VALUES = {"PASSWORD": "s3cret-word", "TOKEN": "t0ken-text"}
NOT_STORED, VISIBLE = "not stored in the stack's history", "sees the values of their variables"


@pytest.fixture
async def site(tmp_path):
    async with stack_site(tmp_path) as made:
        await made.run("create namespace shop")
        made.write(SHOP, **VALUES)
        yield made


def documented_rights():
    """Return whether the manual allows each command to view, edit, admin and another namespace's admin."""
    rows = re.findall(r"^\| `stack (\w+)` \|[^|]+\| (.+) \|$", PAGE.read_text(), re.MULTILINE)
    return {command: [cell == "**yes**" for cell in cells.split(" | ")] for command, cells in rows}


@pytest.mark.parametrize("is_confined", [False, True], ids=["ordinary", "confined"])
async def test_each_role_gets_what_the_table_of_rights_says(site, is_confined):
    if is_confined:
        await site.run("label namespace shop h9s.io/confined=true")
    for role in ("view", "edit", "admin"):
        await site.add_user(f"user-{role}", role)
    await site.add_user("user-stranger", "admin", namespace="default")
    await site.deploy(user="user-edit")
    site.write(SHOP + WORKER, **VALUES)
    await site.deploy(user="user-edit")
    lines = {
        "history": "stack history shop",
        "config": "stack config shop --revision 1",
        "diff": "stack diff shop --from 1 --to 1",
        "rollback": "stack rollback -d shop --to 1",
        "redeploy": "stack redeploy -d shop",
    }
    found: dict[str, list[bool]] = {command: [] for command in lines}
    for command, line in lines.items():
        for user in ("view", "edit", "admin", "stranger"):
            code, said = await site.attempt(f"{line} -n shop", user=f"user-{user}")
            assert code == 0 or "Forbidden" in said, said
            found[command].append(code == 0)
    assert found == documented_rights()


async def test_a_rollback_does_not_get_around_a_confinement(site):
    site.write(SHOP + "    privileged: true\n", **VALUES)
    await site.deploy()
    site.write(SHOP, **VALUES)
    await site.deploy()
    await site.run("label namespace shop h9s.io/confined=true")
    await site.add_user("erin", "edit")
    assert "privileged" in await site.refusal("stack rollback shop --timeout 3s", user="erin")
    assert not any(it.spec.containers[0].security_context.privileged for it in site.plane.running())


WITH_VALUES_EVERYWHERE = """\
services:
  web:
    image: web:1
    environment: {URL: "postgres://shop:${PASSWORD}@db", TOKEN: null}
    env_file: web.env
    configs: [settings, token]
    ports: ["8080:80"]
    labels: {traefik.enable: "true", traefik.http.routers.web.rule: "Host(`shop.test`)"}
  db:
    image: db:1
    entrypoint: [start, "${PASSWORD}"]
    command: serve --token ${TOKEN}
  migrate:
    image: job:1
    restart: "no"
    command: migrate ${PASSWORD}
configs:
  settings: {content: "password=${PASSWORD}"}
  token: {environment: TOKEN}
"""
PROXY = """\
services:
  traefik:
    image: traefik:v3.1
    command: --providers.docker
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
"""


async def test_a_viewer_sees_no_value_from_the_env_file_or_the_shell(site):
    site.write(PROXY)
    await site.run(f"stack deploy --docker-socket cluster -c {site.folder}/shop/compose.yaml edge")
    (site.folder / "shop/web.env").write_text("COPY=${PASSWORD}\n")
    for version in ("one", "two"):
        site.shell = {"TOKEN": f"t0ken-{version}"}
        site.write(WITH_VALUES_EVERYWHERE, PASSWORD=f"s3cret-{version}")
        await site.deploy("--routing proxy")
    await site.run("stack rollback shop")
    await site.add_user("vera", "view")
    site.shell = {}

    shown = {}
    for line in (
        "get all,replicasets,configmaps,events,imagepins,networkpolicies,ingresses -o yaml",
        "describe deployments",
        "describe pods",
        "describe jobs",
        "why stack/shop",
        "history deployment/web",
        "history configmap/shop-stack-history",
        "diff --from 1",
        "rollout history deployment/db --revision 2",
        "stack history shop -o json",
        "stack services shop -o json",
        "stack ps shop",
    ):
        _, shown[line] = await site.attempt(f"{line} -n shop", user="vera")
        assert shown[line], line
        assert not re.search("^(Usage|[Ee]rror)", shown[line], re.MULTILINE), shown[line]
    for line in ("stack config shop", "stack diff shop --from 1 --to 2", "stack rollback shop --plan"):
        shown[line] = await site.refusal(line, user="vera")
    _, shown["a plan"] = await site.attempt("stack rollback shop --to 2 --plan")
    assert "objects would change" in shown["a plan"]
    for kind in KINDS:
        if kind.message is not Secret:
            shown[kind.kind] = str((await site.admin.list(kind)).items)
    (proxy,) = site.plane.running("traefik:v3.1")
    request = ReadDockerViewRequest(node_name="n1", namespace="edge", pod=proxy.metadata.name)
    shown["the Docker view"] = str(await site.admin.docker_view(request))
    assert "shop.test" in shown["the Docker view"]

    assert [place for place, text in shown.items() if re.search("s3cret|t0ken", text)] == []
    assert await site.stored("TOKEN") == {1: "t0ken-one", 2: "t0ken-two", 3: "t0ken-one"}


async def add_deployer(site, verbs):
    """Create the user `dora`, who can write a simple stack, and has these verbs on Secrets and ConfigMaps."""
    rules = [
        ("deployments services networkpolicies", "get list create patch delete"),
        ("statefulsets daemonsets jobs replicasets pods ingresses persistentvolumeclaims", "list"),
        ("secrets configmaps", verbs),
    ]
    await site.apply(
        {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "ClusterRole",
            "metadata": {"name": "deployer"},
            "rules": [{"apiGroups": ["*"], "resources": r.split(), "verbs": v.split()} for r, v in rules],
        }
    )
    await site.add_user("dora", "deployer")


async def deploy_prune_and_remove(site, **how):
    """Return all that the commands have said."""
    site.write(SHOP + WORKER, **VALUES)
    said = await site.deploy("-d", **how)
    site.write(SHOP, **VALUES | {"PASSWORD": "changed"})
    said += await site.deploy("-d --prune", **how)
    assert (await site.templates()).keys() == {"web", "db"}
    said += await site.run("stack rm -d shop", **how)
    assert await site.templates() == {}
    return said


@pytest.mark.parametrize(
    ("verbs", "warnings"),
    [
        ("list", [NOT_STORED, VISIBLE]),
        ("list create patch", [VISIBLE, "cannot check that no variable is lost", "history stays"]),
        ("list create patch delete", [VISIBLE, "cannot check that no variable is lost"]),
        ("list get create delete", [NOT_STORED]),
    ],
    ids=["no writes", "neither get nor delete", "no get", "no patch"],
)
async def test_a_role_that_could_deploy_with_the_last_release_still_can(site, verbs, warnings):
    await add_deployer(site, verbs)
    await deploy_prune_and_remove(site, user="dora", released=True)
    said = await deploy_prune_and_remove(site, user="dora")
    assert [each for each in warnings if each not in said] == [], said


async def test_such_a_role_takes_over_from_an_administrator_and_restarts_only_what_it_changes(site):
    await add_deployer(site, "list")
    site.write(SHOP + WORKER, **VALUES)
    await site.deploy()
    before = await site.templates()
    await site.deploy("-d", user="dora")
    assert await site.templates() == before

    site.write(SHOP, **VALUES | {"PASSWORD": "changed"})
    assert f"pods of web {VISIBLE}" in await site.deploy("-d --prune", user="dora")
    assert (await site.templates())["db"] == before["db"]
    await site.plane.until(lambda: not site.plane.running("worker:1"))
    await site.plane.until_quiet(seconds=0.3)
    await site.deploy("-d --prune", user="dora")
    assert "the stack's Secrets stay" in await site.run("stack rm -d shop", user="dora")
    assert await site.templates() == {}


@pytest.mark.parametrize(
    ("limit", "warnings"),
    [
        ("secrets=0", [NOT_STORED, VISIBLE]),
        ("count/secrets=0", [NOT_STORED, VISIBLE]),
        ("configmaps=0", [NOT_STORED]),
    ],
)
async def test_a_full_quota_stops_no_deploy(site, limit, warnings):
    await site.run(f"create quota full --hard={limit} -n shop")
    await site.plane.until(lambda: any(each.status.used for each in site.plane.all(ResourceQuota)))
    said = await deploy_prune_and_remove(site)
    assert [each for each in (NOT_STORED, VISIBLE) if each in said] == warnings


async def test_an_apiserver_without_a_key_for_secrets_stops_no_deploy(tmp_path):
    async with stack_site(tmp_path, has_secret_key=False) as site:
        await site.run("create namespace shop")
        await deploy_prune_and_remove(site, released=True)
        said = await deploy_prune_and_remove(site)
    assert [each for each in (NOT_STORED, VISIBLE, "set the same `secretKeys`") if each not in said] == []
