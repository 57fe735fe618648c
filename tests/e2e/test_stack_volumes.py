"""Files get into a stack's volumes and out again, and no deploy loses them."""

from __future__ import annotations

import json
import os
import shlex

import docker
import pytest

from tests.e2e.stack_project import BUSYBOX, SLEEPS
from tests.e2e.stack_project import project as project
from tests.waiting import until

pytestmark = pytest.mark.docker

WITH_VOLUME = "h9s-test.invalid/with-volume:1"


@pytest.fixture
def image_with_volume(docker_cluster):
    engine = docker.from_env()
    container = engine.containers.create(BUSYBOX)
    try:
        container.commit(*WITH_VOLUME.split(":"), changes="VOLUME /kept")
        yield WITH_VOLUME
    finally:
        container.remove()
        engine.close()


async def test_folders_are_shared_pushed_and_pulled(project, tmp_path):
    noise = make_local_folders(tmp_path)
    services = {
        "app": f"image: {BUSYBOX}, volumes: [./data:/data, ./single.db:/single.db]",
        "reader": f"image: {BUSYBOX}, volumes: [./data/part:/part:ro, ./large:/large:ro, ./none:/none:ro]",
    }
    await check_the_first_deploy_copies_folders_into_claims(project, services)
    await check_the_services_share_the_files(project, noise)
    await check_a_local_change_is_reported(project, tmp_path, noise, services)
    await check_pull_fetches_what_the_services_wrote(project, tmp_path)
    await check_push_delivers_the_local_change(project, tmp_path, noise, services)
    await check_a_deploy_that_drops_a_volume_is_refused(project, services)


def make_local_folders(tmp_path):
    for folder in ("data/empty", "data/part", "large"):
        (tmp_path / folder).mkdir(parents=True)
    noise = os.urandom(3 * 2**20)
    for name, content in {"data/part/a": b"1\n", "large/noise": noise, "single.db": b"one\n"}.items():
        (tmp_path / name).write_bytes(content)
    (tmp_path / "data").chmod(0o750)
    (tmp_path / "data/link").symlink_to("part/a")
    return noise


async def check_the_first_deploy_copies_folders_into_claims(project, services):
    first = await project.deploy(**services)
    assert first.code == 0, first.out + first.err
    assert "to folder-data: " in first.err
    assert "persistentvolumeclaim/folder-data created" in first.out


async def check_the_services_share_the_files(project, noise):
    script = "stat -c %a /data; ls /data; echo 2 >> /data/link; echo two >> /single.db"
    assert (await project.shell("app", script)).split() == ["750", "empty", "link", "part"]
    script = "cat /part/a; wc -c < /large/noise; ls /none; touch /large/x || echo read-only"
    assert (await project.shell("reader", script)).split() == ["1", "2", str(len(noise)), "read-only"]


async def check_a_local_change_is_reported(project, tmp_path, noise, services):
    (tmp_path / "data/new").write_bytes(noise)
    assert "data has changed since" in await project.up(**services)


async def check_pull_fetches_what_the_services_wrote(project, tmp_path):
    await project.volume("pull", "folder-data", tmp_path / "out")
    await project.volume("pull", "file-single-db", tmp_path / "out.db")
    assert sorted(os.listdir(tmp_path / "out")) == ["empty", "link", "part"]
    assert (tmp_path / "out/link").read_text() == "1\n2\n"
    assert (tmp_path / "out.db").read_text() == "one\ntwo\n"


async def check_push_delivers_the_local_change(project, tmp_path, noise, services):
    await project.volume("push", "folder-data", tmp_path / "data")
    assert "has changed since" not in await project.up(**services)
    assert (await project.shell("app", "wc -c < /data/new")).split() == [str(len(noise))]


async def check_a_deploy_that_drops_a_volume_is_refused(project, services):
    refused = await project.deploy(**services | {"app": f"image: {BUSYBOX}"})
    assert refused.code == 1
    assert "service app would lose the volume folder-data" in refused.err


@pytest.mark.parametrize("options", [(), ("--unmount-volumes",)], ids=["usual", "unmounting"])
async def test_unnamed_volumes_are_carried_over_kept_and_lent(options, project, image_with_volume):
    """Leave to unmount volumes is no leave to drop what can be kept."""
    db = f"image: {image_with_volume}, volumes: [/anonymous]"
    # With a key of Swarm, its pod is as earlier versions made all of them.
    await project.up(db=f"{db}, deploy: {{replicas: 1}}")
    await project.shell("db", "echo 1 > /kept/rows; echo 2 > /anonymous/rows")

    others = {"backup": f"image: {BUSYBOX}, volumes_from: ['db:ro']", "fresh": f"image: {image_with_volume}"}
    assert "fresh: its image keeps data in /kept" in await project.up(*options, db=db, **others)
    for service in ("db", "backup"):
        assert (await project.shell(service, "cat /kept/rows /anonymous/rows")).split() == ["1", "2"]
    await project.shell("fresh", "echo 3 > /kept/rows")

    others["fresh"] += ", environment: [CHANGED=1]"
    await project.up(db=f"{db}, environment: [CHANGED=1]", **others)
    assert (await project.shell("db", "cat /kept/rows /anonymous/rows")).split() == ["1", "2"]
    assert (await project.shell("fresh", "cat /kept/rows")).split() == ["3"]


async def test_a_second_push_names_what_stays_or_replaces_it(project, tmp_path):
    data = tmp_path / "data"
    data.mkdir()
    (data / "db").write_text("monday\n")
    assert "keep" not in await project.up(app=f"image: {BUSYBOX}, volumes: [./data:/data]")
    await project.shell("app", "echo rehearsal > /data/db-wal")
    (data / "db").write_text("friday\n")

    async def volume(*words: object) -> str:
        done = await project.howbectl.run("volume", *map(str, words), "-n", project.name)
        assert done.code == 0, done.err
        return str(done.err)

    assert "does not have: db-wal." in await volume("push", "folder-data", data)
    await volume("pull", "folder-data", tmp_path / "out")
    assert "keep" not in await volume("push", "--replace", "folder-data", data)
    assert "claim folder-data: db-wal." in await volume(
        "pull", "--overwrite", "folder-data", tmp_path / "out"
    )

    async def seen() -> bool:
        command = "exec", "-n", project.name, "deployment/app", "--", "sh", "-c", "ls -A /data; cat /data/db"
        return str((await project.howbectl.run(*command)).out).split() == ["db", "friday"]

    await until(seen)


async def test_a_written_file_of_the_host_becomes_a_volume_once_its_service_is_stopped(project, tmp_path):
    (file := tmp_path / "acme.json").write_text("first\n")
    app, option = f"image: {BUSYBOX}, volumes: ['{file}:/acme.json']", f"--copy-files={file}"
    await project.up(app=app)
    await project.shell("app", "echo second >>/acme.json")
    assert "first run `howbectl stack stop" in (await project.deploy(option, app=app)).err

    await project.howbectl.ok("stack", "stop", project.name)
    await project.up(option, app=app)
    await project.shell("app", "echo third >>/acme.json")
    assert file.read_text().split() == ["first", "second"]

    file.unlink()
    await project.up(app=app)
    await project.howbectl.ok("stack", "redeploy", project.name)
    assert (await project.shell("app", "cat /acme.json")).split() == ["first", "second", "third"]


async def test_a_fresh_clone_runs_after_the_steps_that_the_check_lists(project, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/text").write_text("given\n")
    keys = "volumes: [./acme.json:/acme.json, old_data:/old], secrets: [db_pw], configs: [my.conf]"
    # To the check, an image that may never be pulled is a lost function.
    sleeps = SLEEPS.replace("pull_policy: never, ", "")
    (file := tmp_path / "compose.yaml").write_text(
        f"name: {project.name}\nservices: {{app: {{image: {BUSYBOX}, {sleeps}, {keys}}}}}\n"
        "volumes: {old_data: {external: true}}\n"
        "secrets: {db_pw: {external: true}}\n"
        "configs: {my.conf: {external: true}}\n"
    )
    (checked,) = json.loads(await project.howbectl.ok("stack", "check", "-o", "json", str(tmp_path)))[
        "stacks"
    ]
    *commands, optional = checked["prerequisites"]
    assert optional.endswith("acme.json, unless it may start empty")
    for line in (*commands, checked["command"]):
        filled = line.replace("FILE", "FOLDER/text").replace("FOLDER", str(tmp_path / "data"))
        await project.howbectl.ok(*shlex.split(filled)[1:])
    script = "cat /old/text /run/secrets/db_pw /my.conf; stat -c %a,%s /acme.json; echo kept >/acme.json"
    assert (await project.shell("app", script)).split() == ["given", "given", "given", "600,0"]

    await project.howbectl.ok("stack", "rm", project.name)
    await project.howbectl.ok("stack", "deploy", "-c", str(file))
    assert (await project.shell("app", "cat /acme.json")).split() == ["kept"]
