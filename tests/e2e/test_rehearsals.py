"""Rehearsals as a user sees them, on Docker with the pod network."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import textwrap

import pytest

from cluster.images.published import TEST_IMAGES
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import take_down
from h9s.machine_parts.images.engine import ensure_images
from tests.e2e.conftest import start
from tests.e2e.gateways import admin_session, gateway_urls
from tests.e2e.stack_project import BUSYBOX
from tests.e2e.stack_project import project as project
from tests.waiting import TIMEOUT_SECONDS, until

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root enforces network policies"),
]

SHOP = """
x-common: &common {{image: "{image}", pull_policy: never, stop_grace_period: 0s}}
services:
  db:
    <<: *common
    command: httpd -f -h /data
    volumes: [data:/data]
    healthcheck: {{test: "true", interval: 1s}}
  migrate:
    <<: *common
    entrypoint: [sh, -ec, {migration!r}]
    volumes: [data:/data{more_volumes}]
    env_file: shop.env
    depends_on: {{db: {{condition: service_healthy}}}}
  web:
    <<: *common
    command: sleep 9999
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
volumes: {{data: }}
"""
CONFINED = """
apiVersion: v1
kind: Namespace
metadata: {{name: {name}, labels: {{h9s.io/confined: "true"}}}}
---
apiVersion: v1
kind: ResourceQuota
metadata: {{name: quota, namespace: {name}}}
spec: {{hard: {{pods: "{pods}"}}}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: alice, namespace: {name}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}}
subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: User, name: alice}}]
"""


@pytest.fixture(scope="module")
def docker_cluster(tmp_path_factory):
    """Unlike the cluster that other files share, this one has gateways."""
    ensure_images(TEST_IMAGES)
    state_dir = tmp_path_factory.mktemp("rehearsals") / "state"
    try:
        yield start(state_dir, runtime="docker", gateways=True).cluster
    finally:
        take_down(Layout(state_dir))


def arguments(project, migration, *options, more_volumes=""):
    """Write the shop with this migration, and return the command that deploys it."""
    (project.folder / "shop.env").write_text("PASSWORD=hunter2")
    file = project.folder / "compose.yaml"
    script = "; ".join(textwrap.dedent(migration).strip().splitlines())
    file.write_text(SHOP.format(image=BUSYBOX, migration=script, more_volumes=more_volumes))
    return "stack", "deploy", "-c", str(file), *options, project.name


async def deploy(project, migration, *options, more_volumes=""):
    command = arguments(project, migration, *options, more_volumes=more_volumes)
    return await project.howbectl.run(*command, timeout=3 * TIMEOUT_SECONDS)


async def rehearsals_of(project):
    names = (await project.howbectl.ok("get", "namespaces", "-o", "name")).split()
    return [each.partition("/")[2] for each in names if f"{project.name}--rehearsal-" in each]


async def wait_until_cleaned_up(project):
    async def is_clean():
        volumes = await project.howbectl.ok("get", "pv")
        return not await rehearsals_of(project) and f"{project.name}--rehearsal-" not in volumes

    await until(is_clean)
    assert "rehearsal" not in await project.howbectl.ok("get", "snapshotgroups", "-n", project.name)


async def test_an_editor_finds_a_bad_migration_on_a_copy_and_then_deploys_a_good_one(project):
    howbectl, name, alice = project.howbectl, project.name, ("--as", "alice")
    await howbectl.ok("apply", "-f", "-", stdin=CONFINED.format(name=name, pods=7))
    done = await deploy(project, "echo 1 > /data/schema", *alice)
    assert done.code == 0, done.err
    await project.shell("db", "echo order-17 > /data/orders")
    before = await howbectl.ok("get", "pods", "-n", name, "-o", "name")

    done = await deploy(project, "cat /data/orders; rm /data/orders; exit 3", "--rehearse", *alice)
    assert done.code == 1
    assert "service migrate: in the rehearsal, it exited with code 3" in done.err
    assert "| order-17" in done.err
    await wait_until_cleaned_up(project)
    assert await project.shell("db", "cat /data/orders") == "order-17\n"
    assert await howbectl.ok("get", "pods", "-n", name, "-o", "name") == before
    why = await howbectl.run("why", f"stack/{name}", "-n", name, *alice)
    assert "deploy by alice was refused" in why.out
    assert "order-17" in why.out
    assert "service migrate" in (await howbectl.run("stack", "ls")).err

    done = await deploy(project, "echo 2 >> /data/schema", "--rehearse", *alice)
    assert done.code == 0, done.err
    assert "without exiting: web" in done.err
    assert await project.shell("db", "cat /data/schema") == "1\n2\n"
    assert "refused" not in (await howbectl.run("why", f"stack/{name}", "-n", name)).out

    done = await deploy(project, "echo 2 >> /data/schema", "--rehearse-only", *alice)
    assert done.code == 0, done.err
    # The unchanged migration does not run again. Only the warning about the shop's image names it.
    (line,) = (each for each in done.err.splitlines() if "migrate" in each)
    assert f"{BUSYBOX}: it cannot be pulled" in line

    await howbectl.ok("apply", "-f", "-", stdin=CONFINED.format(name=name, pods=2))
    done = await deploy(project, "true", "--rehearse-only", *alice)
    assert done.code == 1
    assert "no verdict" in done.err
    assert "quota" in done.err


async def test_a_gateway_rehearses_a_bad_migration_and_then_a_good_one(project, docker_cluster, tmp_path):
    url = f"{gateway_urls(docker_cluster.layout)[0]}/apis/h9s.io/v1/submissions?progress=true"

    async def submit(migration):
        """Return the last line of the answer."""
        text = SHOP.format(image=BUSYBOX, migration=migration, more_volumes="")
        files = [{"path": "compose.yaml", "text": text}, {"path": "shop.env", "text": "PASSWORD=hunter2"}]
        stack = {"name": project.name, "files": files, "rehearse": True}
        async with (
            admin_session(docker_cluster.layout, tmp_path) as https,
            https.post(url, json={"spec": {"text": "", "stack": stack}}) as answer,
        ):
            assert answer.status == 200, await answer.text()
            return json.loads((await answer.text()).splitlines()[-1])

    assert (await deploy(project, "echo 1 > /data/schema")).code == 0
    await project.shell("db", "echo order-17 > /data/orders")

    failed = await submit("cat /data/orders; rm /data/orders; exit 3")
    refusal = failed["status"]["details"]["refusal"]
    assert refusal.items() >= {"step": "Rehearsal", "service": "migrate", "lastLines": ["order-17"]}.items()
    await wait_until_cleaned_up(project)
    assert await project.shell("db", "cat /data/orders") == "order-17\n"

    passed = await submit("echo 2 >> /data/schema")
    assert passed["object"]["status"]["stack"]["revision"] == 2

    async def is_migrated():
        return await project.shell("db", "cat /data/schema") == "1\n2\n"

    await until(is_migrated)


async def test_a_rehearsal_reaches_only_itself_and_only_it_gets_new_folders(project):
    howbectl, name = project.howbectl, project.name
    assert (await deploy(project, "echo 1 > /data/schema")).code == 0
    real = (await howbectl.json("get", "service", "db", "-n", name))["spec"]["clusterIP"]
    # The address of the cluster's DNS is one of the pod's own machine.
    machine = (await project.shell("web", "awk '/nameserver/ {print $2}' /etc/resolv.conf")).strip()
    listener = await asyncio.start_server(lambda _reader, writer: writer.close(), machine, 0)
    port = listener.sockets[0].getsockname()[1]
    await project.shell("web", f"nc -w 2 {real} 80 -e true; nc -w 2 {machine} {port} -e true")
    (project.folder / "seed").mkdir()
    (project.folder / "seed" / "file").write_text("seed")
    checks = f"""
        set -x
        wget -qO- http://db/schema
        nc -w 2 db 80 -e true
        grep seed /seed/file
        env | grep PASSWORD=hunter2
        test ! -e /var/run/secrets/kubernetes.io
        if nc -w 2 {real} 80 -e true; then exit 1; fi
        if nc -w 2 {machine} {port} -e true; then exit 1; fi
        if nslookup db.{name}.svc.cluster.local; then exit 1; fi
    """
    async with listener:
        done = await deploy(project, checks, "--rehearse-only", more_volumes=", ./seed:/seed")
    assert done.code == 0, done.err
    assert "has passed" in done.err
    assert "seed" not in await howbectl.ok("get", "pvc", "-n", name)
    await wait_until_cleaned_up(project)


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGKILL], ids=["ctrl-c", "killed"])
async def test_a_first_rehearsal_whose_caller_is_gone_is_cleaned_up(project, docker_cluster, how):
    caller = await asyncio.create_subprocess_exec(
        docker_cluster.programs / "howbectl",
        *arguments(project, "sleep 9999", "--rehearse"),
        env=os.environ | {"H9S_CONFIG": str(docker_cluster.layout.admin_config)},
    )

    async def is_migrating():
        lines = (await project.howbectl.ok("get", "pods", "-A")).splitlines()
        return any(project.name in each and "migrate" in each and "Running" in each for each in lines)

    try:
        await until(is_migrating)
        assert project.name not in await project.howbectl.ok("stack", "ls")
    finally:
        caller.send_signal(how)
        await caller.wait()
    if how == signal.SIGINT:
        assert await project.howbectl.ok("get", "stackupdates", "-n", project.name, "-o", "name") == ""
    await wait_until_cleaned_up(project)
    assert await project.howbectl.ok("get", "all,pvc,stackupdates", "-n", project.name, "-o", "name") == ""


async def test_a_database_that_refuses_the_files_of_its_host_folder_is_named(project, tmp_path):
    folder = tmp_path / "files"
    folder.mkdir()
    (folder / "version").write_text("16\n")

    async def deploy_version(version):
        script = f"cat /data/version /unnamed/*; touch /data/{version}; grep -q {version} /data/version"
        file = tmp_path / "compose.yaml"
        file.write_text(f"""
            x-h9s-update: {{rehearse: {version != 16}}}
            x-common: &common {{image: "{BUSYBOX}", pull_policy: never, stop_grace_period: 0s}}
            services:
              app:
                <<: *common
                environment: {{DB_HOST: db}}
                entrypoint: [sh, -ec, 'timeout 2 wget -qO- http://db/version; sleep 9999']
                depends_on: {{db: {{condition: service_healthy}}}}
              db:
                <<: *common
                entrypoint: [sh, -c, '{script} && httpd -f -h /data']
                healthcheck: {{test: 'wget -qO- http://127.0.0.1/version', interval: 1s}}
                volumes: ['{folder}:/data', /unnamed]
        """)
        return await project.howbectl.run("stack", "deploy", "-c", str(file), "--timeout=40s", project.name)

    done = await deploy_version(16)
    assert done.code == 0, done.err
    await project.shell("db", "echo kept-without-a-name > /unnamed/file")
    done = await deploy_version(17)
    assert "service db: in the rehearsal, it ended 3 times, and last exited with code 1" in done.err
    assert "| 16\n    | kept-without-a-name" in done.err
    await wait_until_cleaned_up(project)
    assert sorted(each.name for each in folder.iterdir()) == ["16", "version"]
