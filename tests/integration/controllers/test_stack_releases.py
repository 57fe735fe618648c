"""The howbectl of this release and that of the last one take turns with a stack."""

from __future__ import annotations

import pytest

from h9s._pb.config_pb2 import Secret
from h9s.api.manifests.codec import load_manifests
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP, is_like_docker
from h9s.api.workloads import pods
from h9s.apiserver.secret_encryption import SecretKey, save_keys
from h9s.stacks.members import Workload, service_of
from tests.integration.apiserver.replicas import Replicas
from tests.integration.controllers.stack_site import Site, stack_site
from tests.releases import LAST_RELEASE, python_of
from tests.waiting import until

SHOP = """\
services:
  web:
    image: web:1
    environment: {URL: "postgres://shop:${PASSWORD}@db", PRICE: "$$5"}
    configs: [settings]
  worker:
    image: worker:1
    command: work --token ${TOKEN}
  db:
    image: db:1
    environment: [PASSWORD]
    volumes: ["data:/data"]
  migrate:
    image: job:1
    restart: "no"
    command: migrate ${PASSWORD}
configs:
  settings: {content: "token=${TOKEN}"}
volumes:
  data:
"""
WITHOUT_WORKER = SHOP.replace("  worker:\n    image: worker:1\n    command: work --token ${TOKEN}\n", "")
VARIABLES = {"PASSWORD": "s3cret-word", "TOKEN": "t0ken-text"}


@pytest.fixture
async def site(tmp_path):
    async with stack_site(tmp_path) as made:
        made.write(SHOP, **VARIABLES)
        yield made


def changed(before, after):
    return sorted(name for name in before.keys() | after.keys() if before.get(name) != after.get(name))


def like_docker(templates):
    return sorted(name for name, (_, template) in templates.items() if is_like_docker(template))


async def test_the_next_deploy_replaces_the_pods_of_the_last_release_once_and_runs_no_task_again(site):
    await site.deploy(released=True)
    released = await site.templates()
    assert "the pods of db, web, worker are replaced, so that they get Docker's" in await site.deploy()
    templates = await site.templates()
    assert changed(released, templates) == like_docker(templates) == ["db", "web", "worker"]
    assert "s3cret-word" not in str(templates["db"])

    await site.plane.until_quiet(seconds=0.3)
    running = await site.pods()
    assert "Docker's resolver" not in await site.deploy() + await site.run("stack redeploy shop")
    assert (await site.templates(), await site.pods()) == (templates, running)
    assert (await site.stored("TOKEN"), await site.gap()) == ({1: "t0ken-text"}, [])

    site.write(SHOP.replace("migrate ${PASSWORD}", "migrate --all ${PASSWORD}"), **VARIABLES)
    await site.deploy()
    assert "migrate" in like_docker(await site.templates())
    await site.run("stack rollback shop")
    after = await site.templates()
    assert like_docker(after) == ["db", "web", "worker"]
    assert after["migrate"][1].spec == released["migrate"][1].spec


async def test_services_of_the_last_release_whose_unnamed_volumes_end_with_their_pods_keep_them(site):
    for_swarm = SHOP.replace(":1\n", ":1\n    deploy: {replicas: 1}\n")
    site.write(for_swarm, **VARIABLES)
    await site.deploy(released=True)
    templates, running = await site.templates(), await site.pods()
    for _ in range(2):
        assert "the pods of db, web, worker stay, because their unnamed volumes" in await site.deploy()
        await site.run("stack redeploy shop")
    assert (await site.templates(), await site.pods()) == (templates, running)
    assert (await site.stored("TOKEN"), await site.gap()) == ({1: "t0ken-text"}, [])

    site.write(for_swarm.replace("db:1", "db:2"), **VARIABLES)
    await site.deploy()
    after = await site.templates()
    assert changed(templates, after) == like_docker(after) == ["db"]
    assert "s3cret-word" not in str(after["db"])
    assert "secret_key_ref" in str(after["db"])

    await site.run("stack rollback shop")
    assert await site.templates() == templates


#: Has what this release converts differently. Only `hub` and `guest` lose nothing with their pods.
CONVERTED_DIFFERENTLY = """\
x-swarm: &swarm {image: "a:1", deploy: {replicas: 1}}
services:
  hub: {image: "a:1", network_mode: host, volumes: ["one:/one", "two:/two"]}
  db: {<<: *swarm, ports: ["127.0.0.1:5432:5432"]}
  seed: {image: "a:1", restart: "no", volumes: ["one:/one"]}
  flash: {image: "a:1", restart: "no", devices: [/dev/ttyUSB0]}
  site: {<<: *swarm, labels: {caddy: a.test, caddy.basic_auth.ann: hash}}
  caddy:
    <<: *swarm
    image: caddy-docker-proxy:1
    ports: [{target: 80, published: 8080, mode: host}]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
  disks: {<<: *swarm, volumes: ["/run/disks:/disks:rshared"]}
  steps: {<<: *swarm, pre_start: [{command: migrate}], use_api_socket: true}
  vpn: {<<: *swarm, container_name: tunnel, hostname: vpn.example.com, init: true}
  guest: {image: "a:1", network_mode: "container:tunnel"}
  outside: {<<: *swarm, network_mode: proxy}
volumes: {one: , two: }
"""


async def test_spared_services_get_the_very_templates_of_the_last_release(site):
    options = "-d --docker-socket cluster"
    site.write(CONVERTED_DIFFERENTLY)
    await site.deploy(options, released=True)
    released = await site.templates()
    said = await site.deploy(options)
    first = await site.templates()
    assert changed(released, first) == ["guest", "hub"]
    assert "services.steps.pre_start has no effect yet" in said
    assert "is not held on one machine" in said
    assert "name it in --share-networks" in said

    newer = CONVERTED_DIFFERENTLY.replace(':1"', ':2"').replace("proxy:1", "proxy:2")
    site.write(newer.replace(", use_api_socket: true", ""))
    await site.deploy(f"{options} --prune")
    after = await site.templates()
    assert like_docker(after) == sorted(after)
    assert LOCALHOST_GROUP in after["db"][1].metadata.labels

    await site.run("stack rollback -d shop")
    restored = await site.templates()
    # A task gets a new Job, whose uid is in the labels of its template.
    for name in ("seed", "flash"):
        (_, now), (_, before) = restored.pop(name), first.pop(name)
        assert (now.spec, now.metadata.annotations) == (before.spec, before.metadata.annotations)
    assert {name: it[1] for name, it in restored.items()} == {name: it[1] for name, it in first.items()}


async def test_a_deploy_of_the_last_release_is_a_gap_that_is_not_written_back(site):
    await site.deploy()
    history = await site.history()
    site.write(WITHOUT_WORKER.replace("db:1", "db:2"), **VARIABLES)
    await site.deploy("--prune", released=True)
    await site.plane.until_quiet(seconds=0.3)
    templates = await site.templates()

    assert (await site.history(), await site.stored("TOKEN")) == (history, {1: "t0ken-text"})
    assert {"deployment.apps/db was changed", "deployment.apps/worker was deleted"} <= {*await site.gap()}
    assert "no longer as revision 1 left it" in await site.refusal("stack redeploy --all")
    assert await site.templates() == templates

    await site.deploy()
    # The last release has taken away what makes these pods like Docker's.
    assert changed(templates, await site.templates()) == ["db", "web"]
    assert "deployment.apps/worker was deleted" in (await site.history()).revisions[1].gap


@pytest.mark.parametrize("options", ["", "--volumes --yes"], ids=["volumes stay", "volumes go"])
async def test_the_history_survives_a_removal_by_the_last_release(site, options):
    await site.deploy()
    history = await site.history()
    await site.run(f"stack rm shop {options}", released=True)
    await site.plane.until_quiet(seconds=0.3)

    assert (await site.history(), await site.stored("TOKEN")) == (history, {1: "t0ken-text"})
    assert "deployment.apps/db was deleted" in await site.gap()
    await site.run("stack redeploy --all")
    assert "was deleted" in await site.refusal("stack redeploy shop")
    assert await site.templates() == {}

    await site.deploy()
    assert "deployment.apps/db was deleted" in (await site.history()).revisions[1].gap


async def printed(site, **how):
    """Return the manifests without the warnings before them."""
    lines = (await site.deploy("--print", **how)).splitlines()
    return "\n".join(line for line in lines if not line.lower().startswith("warning"))


@pytest.mark.parametrize("released", [False, True], ids=["this release", "the last release"])
async def test_an_apply_of_printed_manifests_is_a_gap_that_is_not_written_back(site, released):
    await site.deploy()
    history = await site.history()
    site.write(SHOP.replace("db:1", "db:2"), **VARIABLES)
    await site.apply(await printed(site, released=released))
    await site.plane.until_quiet(seconds=0.3)

    assert await site.history() == history
    assert "deployment.apps/db was changed" in await site.gap()
    assert "no longer as revision 1 left it" in await site.refusal("stack redeploy shop")
    assert "db:2" in str((await site.templates())["db"])

    applied, running = await site.templates(), await site.pods()
    await site.deploy()
    if released:
        assert changed(applied, await site.templates()) == ["db", "web", "worker"]
    else:
        assert await site.pods() <= running
    assert (await site.numbers(), await site.gap()) == ([1, 2], [])


async def test_printed_manifests_have_all_that_their_pods_need(site):
    text = await printed(site)
    manifests = list(load_manifests(text))
    secrets = {each.metadata.name: each.data for each in manifests if isinstance(each, Secret)}
    values = {}
    for workload in (each for each in manifests if isinstance(each, Workload)):
        spec = workload.spec.template.spec
        assert {*pods.references_in(spec.containers, spec.volumes).secrets} <= secrets.keys()
        sources = (each.value_from for each in spec.containers[0].env)
        references = [each.secret_key_ref for each in sources if each.HasField("secret_key_ref")]
        values[service_of(workload)] = b" ".join(secrets[it.name][it.key] for it in references)
    assert all(b"s3cret-word" in values[name] for name in ("web", "db", "migrate"))
    assert b"t0ken-text" in values["worker"]

    await site.apply(text)
    await site.plane.until(lambda: len(site.plane.running()) == 3)
    assert await site.numbers() == []


async def test_an_apiserver_of_the_last_release_stores_revisions(tmp_path):
    save_keys(keys := tmp_path / "keys.yaml", [SecretKey("test", bytes(32))])
    replicas = Replicas(tmp_path / "server", count=1, settings={"secretKeys": str(keys)})
    replicas.programs = {"r1": (*python_of(LAST_RELEASE), "-m", "h9s.apiserver")}
    await replicas.init()
    await replicas.start("r1")
    try:
        async with replicas.client() as admin:

            async def has_its_features():
                return (await admin.cluster_status()).feature_level == LAST_RELEASE.feature_level

            # A new cluster answers a moment before its leader has raised the feature level.
            await until(has_its_features)
            site = Site(admin, tmp_path)
            site.write(SHOP, **VARIABLES)
            await site.deploy("-d", released=True)
            await site.deploy("-d")
            templates = await site.templates()
            site.write(SHOP, **VARIABLES | {"TOKEN": "other-text"})
            await site.deploy("-d")
            assert changed(templates, await site.templates()) == ["web", "worker"]
            await site.run("stack rollback -d shop --to 1")
            await site.run("stack redeploy -d shop")
            assert (await site.templates(), await site.gap()) == (templates, [])
            assert await site.stored("TOKEN") == {1: "t0ken-text", 2: "other-text", 3: "t0ken-text"}
            await site.run("stack rm shop -d --volumes --yes")
            assert await site.numbers() == []
    finally:
        await replicas.kill()
