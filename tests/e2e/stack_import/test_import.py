"""`howbectl stack import` moves projects of the real Docker Compose, and gives them back."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from cluster.registry import running_registry
from tests.e2e.stack_import.support import BUSYBOX, LONG, ledger, sleeper
from tests.e2e.stack_import.support import host as host
from tests.e2e.support import until

pytestmark = pytest.mark.docker

FILES = ("/named/rows", "/anonymous/rows", "/of-image/rows", "/folder/rows", "/single.db", "/external/rows")


def snapshot_of(volume):
    return {path: path.lstat().st_ctime_ns for path in Path(volume.attrs["Mountpoint"]).rglob("*")}


async def test_all_kinds_of_data_move_in_and_stay_in_the_cluster_when_the_project_goes_back(host):
    base = host.engine.containers.create(BUSYBOX)
    local_image = f"{host.prefix}-only-here:1"
    base.commit(*local_image.split(":"), changes=["VOLUME /of-image", "ENV BUILD=ran"])
    external = host.engine.volumes.create(f"{host.prefix}_outside")
    mounts = ["db_data:/named", "/anonymous", "./data:/folder", "./single.db:/single.db", "outside:/external"]
    model = {
        "services": {
            "db": ledger(*FILES, image=local_image, volumes=mounts),
            "web": sleeper(depends_on=["db"]),
        },
        "volumes": {"db_data": None, "outside": {"external": True, "name": external.name}},
    }
    name = host.write("shop", **model)
    (host.folder / name / "single.db").touch()
    await host.compose(name, "up", "--detach")
    await host.until_counting(name, "db")
    script = "cd /named; mkdir -m 700 private; chown 70:71 private .; ln rows same; ln -s /nowhere link"
    assert host.container(name, "db").exec_run(["sh", "-ec", script]).exit_code == 0
    # The tag now means another image than the one that runs.
    base.commit(*local_image.split(":"), changes=["ENV BUILD=newer"])
    base.remove()

    await check_nothing_happens_without_a_yes(host, name)
    said = await host.imported(name)
    print(said)

    assert f"copies the volume {name}_db_data" in said
    await host.assert_nothing_lost(name, "db", *FILES)
    script = "cd /named; echo $BUILD; stat -c %u:%g:%a private; stat -c %u .; stat -c %h same; readlink link"
    assert (await host.shell(name, "db", script)).split() == ["ran", "70:71:700", "70", "2", "/nowhere"]
    assert host.state(name, "db") == host.state(name, "web") == ("exited", "no")
    assert "was imported earlier" in await host.imported(name)
    await check_a_plain_deploy_changes_nothing(host, name)
    await check_the_project_goes_back(host, name)
    await check_a_second_import_overwrites_the_claims_only_if_asked(host, name)


async def check_nothing_happens_without_a_yes(host, name):
    assert "Stop " in (await host.run_import(name, stdin="n\n")).err
    assert "use --yes" in (await host.run_import(name)).err
    assert (await host.run_import(name, "--dry-run")).code == 0
    assert (await host.howbectl.run("get", "namespace", name)).code == 1
    assert host.state(name, "db") == ("running", "always")


async def check_a_plain_deploy_changes_nothing(host, name):
    file = str(host.folder / name / "compose.yaml")
    done = await host.howbectl.run("stack", "deploy", "-c", file, name, timeout=LONG)
    assert done.code == 0, done.err
    assert all(line.endswith(("unchanged", ", up")) for line in done.out.splitlines()), done.out
    assert "keeps the image that was imported" in done.err
    assert "has changed since" not in done.err


async def check_the_project_goes_back(host, name):
    volume, at_import = host.engine.volumes.get(f"{name}_db_data"), host.confirmed(name, "db")
    untouched = snapshot_of(volume)
    await host.shell(name, "db", "echo later >/named/later")
    assert snapshot_of(volume) == untouched

    said = await host.imported("--undo", name)

    assert "is only in these claims: db-data, db-volumes, file-single-db, folder-data, " in said
    assert (await host.howbectl.json("get", "pods", "-n", name))["items"] == []
    assert host.state(name, "db") == host.state(name, "web") == ("running", "always")
    await host.until_counting(name, "db", beyond=at_import)
    await host.howbectl.ok("volume", "pull", "-n", name, "db-data", str(host.folder / "pulled"))
    assert (host.folder / "pulled" / "later").read_text() == "later\n"


async def check_a_second_import_overwrites_the_claims_only_if_asked(host, name):
    plain = await host.howbectl.run("stack", "deploy", "-c", str(host.folder / name / "compose.yaml"), name)
    assert "has written since it went back to Docker" in plain.err
    refused = await host.run_import("--yes", name)
    assert refused.code == 1
    assert "the claim db-data exists already" in refused.out

    await host.imported("--replace-volumes", name)

    await host.assert_nothing_lost(name, "db", *FILES)
    assert "later" not in await host.shell(name, "db", "ls /named")
    await check_a_plain_deploy_changes_nothing(host, name)


async def test_files_that_do_not_reproduce_the_containers_are_refused_with_each_difference(host, monkeypatch):
    service = sleeper(environment={"PASSWORD": "${FROM_SHELL}"}, volumes=["old:/data"], labels={"a": "1"})
    monkeypatch.setenv("FROM_SHELL", "hunter2")
    name = await host.up("app", services={"app": service, "extra": sleeper()}, volumes={"old": None})
    monkeypatch.delenv("FROM_SHELL")
    edited = service | {
        "volumes": ["new:/data"],
        "command": "sleep 1",
        "ports": ["127.0.0.1::80"],
        "user": "5",
    }
    host.write("app", services={"app": edited, "added": sleeper()}, volumes={"new": None, "old": None})

    done = await host.run_import("--yes", name)

    assert done.code == 1
    for difference in (
        "these variables have other values in the container: PASSWORD",
        f"at /data, the container has the volume {name}_old, and the files the volume {name}_new",
        "the container has another entrypoint or command",
        "the container does not publish 127.0.0.1:80/tcp",
        "user is '' in the container, and '5' in the files",
        "service added: the files ask for 1 of its containers, and Docker has 0",
        "the files have no service extra",
        "Do not run `docker compose up` now",
        "export them if your shell had them: FROM_SHELL",
    ):
        assert difference in done.out
    assert "hunter2" not in done.out + done.err
    assert host.state(name, "app") == ("running", "always")

    (host.folder / name / "compose.yaml").rename(host.folder / "moved.yaml")
    unreadable = await host.run_import("--yes", name)
    (host.folder / "moved.yaml").rename(host.folder / name / "compose.yaml")
    assert unreadable.code == 1
    assert "compose.yaml does not exist" in unreadable.out


async def test_a_project_with_many_keys_and_files_reproduces_its_containers(host):
    app = sleeper(
        entrypoint=["env"],
        env_file="app.env",
        environment=["UNSET", "EMPTY=", "NUMBER=${NUMBER}", "PROJECT=${COMPOSE_PROJECT_NAME}"],
        labels={"on": True},
        user="5:6",
        working_dir="/tmp",
        hostname="app-host",
        container_name=f"{host.prefix}-app",
        cap_add=["net_admin"],
        cap_drop=["CAP_MKNOD"],
        extra_hosts={"nas": "192.0.2.1", "six": "2001:db8::1"},
        read_only=True,
        tmpfs=["/run"],
        mem_limit="64m",
        restart="on-failure:3",
        ports=["127.0.0.1::80/udp", "81"],
        healthcheck={"test": "true"},
        networks={"default": {"aliases": ["other"]}, "back": None},
        volumes=["./conf:/conf:ro", "/etc/localtime:/etc/localtime:ro", "${PWD}/conf/a:/a:ro", "data:/data/"],
        secrets=["key"],
    )
    services = {
        "app": app,
        "beside": sleeper(network_mode="service:app", volumes_from=["app:ro"]),
        "two": sleeper(deploy={"replicas": 2}, profiles=["all", "used"]),
        "tool": sleeper(profiles=["all"]),
        "configured": sleeper(configs=[{"source": "text", "target": "/text"}]),
    }
    name = host.write(
        "rich",
        services=services,
        networks={"back": {"internal": True}},
        volumes={"data": None},
        secrets={"key": {"file": "conf/a"}},
        configs={"text": {"content": "text"}},
    )
    folder = host.folder / name
    (folder / "conf").mkdir()
    more = '{"services": {"app": {"environment": {"MORE": "1"}}}}'
    for file, text in {
        "conf/a": "a",
        "app.env": 'A="b c"',
        "live.env": "NUMBER=7",
        "more.yaml": more,
    }.items():
        (folder / file).write_text(text)
    files = ("-f", folder / "compose.yaml", "-f", folder / "more.yaml", "--env-file", folder / "live.env")
    with pytest.MonkeyPatch.context() as shell:
        shell.setenv("PWD", str(folder))
        await host.compose(name, *map(str, files), "--profile=used", "up", "--detach")

    done = await host.run_import("--dry-run", name)

    assert done.code == 0, done.out + done.err


async def test_projects_on_one_network_move_together_and_go_back_together_if_one_fails(host):
    network = {"shared": {"name": f"{host.prefix}-shared"}}
    db = ledger("/data/rows", volumes=["data:/data"], networks=["shared"])
    first = await host.up("db", services={"db": db}, volumes={"data": None}, networks=network)
    # This file is in no volume, so only the old container has it.
    fragile = sleeper(healthcheck={"test": "test -e /only-here", "interval": "1s", "retries": 999})
    second = await host.up("app", services={"app": fragile | {"networks": ["shared"]}}, networks=network)
    host.container(second, "app").exec_run("touch /only-here")
    await host.until_counting(first, "db")

    alone = await host.run_import("--yes", first)
    assert alone.code == 1
    assert f"share the network {host.prefix}-shared, so they must move together" in alone.out

    failed = await host.run_import("--yes", "--timeout=20s", first, second)
    print(failed.out, failed.err)

    assert failed.code == 1
    assert "not all of its services are up" in failed.err
    assert host.state(first, "db") == host.state(second, "app") == ("running", "always")
    for name in (first, second):
        assert (await host.howbectl.json("get", "pods", "-n", name))["items"] == []
    assert "data" in await host.howbectl.ok("get", "pvc", "-n", first)

    assert "no longer find each other" in await host.imported("--replace-volumes", "--leave", second, first)
    await host.assert_nothing_lost(first, "db", "/data/rows")
    assert host.state(second, "app") == ("running", "always")


async def test_an_import_that_is_killed_at_each_step_goes_on_and_loses_nothing(host):
    service = ledger("/data/rows", volumes=["data:/data"])
    name = await host.up("db", services={"db": service}, volumes={"data": None})
    await host.until_counting(name, "db")

    await host.kill_import_at(": copying", name)
    assert host.state(name, "db") == ("running", "always")
    plain = await host.howbectl.run("stack", "deploy", "-c", str(host.folder / name / "compose.yaml"), name)
    assert "an import has copied only a part of" in plain.err
    for step in ("Stopping the containers", "Copying the changes", ": deploying", "waiting for its services"):
        await host.kill_import_at(step, name)
    assert "was interrupted, and goes on" in await host.imported(name)

    await host.assert_nothing_lost(name, "db", "/data/rows")
    await host.imported("--undo")
    assert host.state(name, "db") == ("running", "always")


async def test_containers_that_have_run_since_the_last_copy_must_be_imported_anew(host):
    service = ledger("/data/rows", volumes=["data:/data"])
    name = await host.up("db", services={"db": service}, volumes={"data": None})
    await host.until_counting(name, "db")
    await host.kill_import_at(": deploying", name)
    await host.compose(name, "start")
    await host.compose(name, "stop")

    refused = await host.run_import("--yes", name)

    assert refused.code == 1
    assert "have run since their data was copied" in refused.out
    await host.imported("--undo", name)
    await host.imported("--replace-volumes", name)
    await host.assert_nothing_lost(name, "db", "/data/rows")


async def test_a_completed_service_is_healthy_and_a_removed_stack_does_not_count_as_imported(host):
    name = await host.up("app", services={"web": sleeper(), "migrate": {"image": BUSYBOX, "command": "true"}})
    host.container(name, "migrate").wait()

    assert "service migrate has ended under Docker" in await host.imported(name)

    async def not_completed():
        said = (await host.howbectl.run("why", "-n", name, f"stack/{name}")).out
        return "" if "1/1 completed" in said and said.splitlines()[0].endswith(": Up") else said

    await until(not_completed, "a healthy stack")
    await host.howbectl.ok("stack", "rm", name)
    assert "which has been removed since" in (await host.run_import("--dry-run", name)).out
    await host.imported("--undo", name)
    assert host.state(name, "web") == ("running", "always")


async def test_another_writer_of_a_volume_is_refused_and_a_reader_is_named(host):
    name = await host.up("db", services={"db": sleeper(volumes=["data:/data"])}, volumes={"data": None})
    theirs = {"data": {"external": True, "name": f"{name}_data"}}
    await host.up("backup", services={"job": sleeper(volumes=["data:/source"])}, volumes=theirs)
    writer = await host.run_import("--dry-run", name)
    await host.up("backup", services={"job": sleeper(volumes=["data:/source:ro"])}, volumes=theirs)
    reader = await host.run_import("--dry-run", name)

    assert (writer.code, reader.code) == (1, 0)
    assert f"{host.prefix}-backup-job-1 can write to the volume {name}_data" in writer.out
    assert f"no longer sees changes in the volume {name}_data" in reader.out


async def test_an_image_of_a_registry_keeps_its_name_and_its_version_although_the_tag_has_moved(host):
    with running_registry("127.0.0.1") as registry:

        async def publish(version):
            files = {"version": version, "name": host.prefix.encode()}
            return await asyncio.to_thread(registry.publish, "shop:stable", BUSYBOX, files=files)

        image = await publish(b"1")
        name = await host.up("shop", services={"web": sleeper(image=image)})
        await publish(b"2")
        await host.compose(name, "pull")

        assert "loads the image" not in await host.imported(name)

        assert await host.shell(name, "web", "cat /version") == "1"
        await host.howbectl.ok("stack", "pull", name, timeout=LONG)
        assert await host.shell(name, "web", "cat /version") == "2"
