"""A project that has run under Docker Compose is deployed by hand: h9s notices its volumes and containers."""

from __future__ import annotations

import asyncio
import re
import shlex
import subprocess
import uuid
from collections.abc import Callable
from pathlib import Path

import pytest

from cluster.git_server import serving_on_loopback
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.foreign import DockerForeignObjects
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import take_down
from tests.backup_programs import system_program
from tests.e2e.conftest import start
from tests.e2e.gateways import admin_session, gateway_urls
from tests.e2e.stack_project import BUSYBOX, SLEEPS
from tests.e2e.support import Done, ForkedHowbectl
from tests.integration.kubelet.drivers import CLOCK, IMAGE
from tests.integration.kubelet.own_engine import own_engine
from tests.waiting import TIMEOUT_SECONDS, until

pytestmark = pytest.mark.docker


async def call(*command: str) -> str:
    done = await asyncio.to_thread(
        subprocess.run, command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


class Shop:
    """A project with the service `db`, for both Compose and h9s. Its folder has its name."""

    def __init__(self, howbectl: ForkedHowbectl, compose: list[str], parent: Path) -> None:
        self.name = f"shop{uuid.uuid4().hex[:8]}"
        self.howbectl, self.file = howbectl, parent / self.name / "compose.yaml"
        self.container = f"{self.name}-db-1"
        self._compose = [*compose, "-f", str(self.file)]
        self.file.parent.mkdir()

    def write(self, keys: str, volumes: str = "") -> None:
        service = f"{{image: {BUSYBOX}, {SLEEPS}, {keys}}}"
        self.file.write_text(f"services: {{db: {service}}}\nvolumes: {{{volumes}}}\n")

    async def compose(self, *words: str) -> None:
        await call(*self._compose, *words)

    async def deploy(self, *options: str) -> Done:
        limit = f"--timeout={TIMEOUT_SECONDS:.0f}s"
        command = "stack", "deploy", "-c", str(self.file), "-n", self.name, limit, *options
        return await self.howbectl.run(*command, timeout=3 * TIMEOUT_SECONDS)

    async def up(self, *options: str) -> str:
        done = await self.deploy(*options)
        assert done.code == 0, done.out + done.err
        return done.err

    async def refusal(self, *options: str) -> str:
        done = await self.deploy(*options)
        assert done.code == 1, done.out + done.err
        return done.err

    async def shell(self, script: str) -> str:
        return await self.howbectl.ok("exec", "-n", self.name, "deployment/db", "--", "sh", "-ec", script)

    async def why_until(self, is_expected: Callable[[str], bool]) -> Done:
        """Return the first answer of `why` whose text, on one line, is as expected."""
        answers = []

        async def answers_so() -> bool:
            done = await self.howbectl.run("why", f"stack/{self.name}", "-n", self.name)
            answers.append(Done(done.code, " ".join(done.out.split()), done.err))
            return is_expected(answers[-1].out)

        await until(answers_so)
        return answers[-1]


@pytest.fixture
async def shop(docker_cluster, compose_command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    found = Shop(ForkedHowbectl(docker_cluster), compose_command, tmp_path)
    yield found
    await found.howbectl.run("delete", "namespace", found.name, "--wait=false")
    for kind, removal in (("container", ("rm", "-fv")), ("volume", ("rm",)), ("network", ("rm",))):
        everything = ("-a",) if kind == "container" else ()
        if names := (
            await call("docker", kind, "ls", "-q", *everything, f"--filter=name=^{found.name}")
        ).split():
            await call("docker", kind, *removal, *names)


async def test_a_named_volume_is_not_forgotten(shop, tmp_path):
    shop.write("volumes: [db_data:/data, unused:/unused]", "db_data: {}, unused: {}")
    await shop.compose("up", "-d")
    await shop.compose("exec", "-T", "db", "sh", "-c", "echo 1000 > /data/rows")
    await shop.compose("down")

    refusal = await shop.refusal()
    assert re.search(rf"volume db_data: Docker on node \S.* has the volume {shop.name}_db_data", refusal)
    assert "howbectl stack import" in refusal
    assert "--start-empty" in refusal
    assert "unused" not in refusal, "that volume is empty"
    for options in (["--dry-run"], ["--plan"], ["another-name"]):
        assert f"{shop.name}_db_data" in await shop.refusal(*options)
    assert not await shop.howbectl.ok("get", "pvc,deployments", "-n", shop.name, "-o", "name")
    await shop.up("--dry-run", "--start-empty")

    push, creation = map(shlex.split, re.findall(r"`howbectl ((?:volume push|create) .*?)`", refusal))
    await shop.howbectl.ok(*creation)
    await shop.howbectl.ok(*(f"{shop.name}-db-data" if each == "db-data" else each for each in push))
    assert f"no service mounts what was pushed to {shop.name}-db-data" in await shop.refusal()

    await shop.howbectl.ok(*push)
    await shop.up()
    assert await shop.shell("cat /data/rows") == "1000\n"


async def test_anonymous_volumes_and_later_volumes_are_not_forgotten(shop):
    later = f"later: {{name: {shop.name}.later}}"
    shop.write("volumes: [/cache, later:/later]", later)
    await shop.compose("-p", f"{shop.name}-old", "up", "-d")
    await call("docker", "exec", f"{shop.name}-old-db-1", "touch", "/cache/a", "/later/b")
    await shop.compose("-p", f"{shop.name}-old", "stop")

    shop.write("volumes: [/cache]")
    assert re.search(r"/cache of service db: Docker on node .* volume [0-9a-f]{64}", await shop.refusal())
    await shop.up("--start-empty")
    assert await shop.shell("ls /cache") == ""
    await shop.up()

    shop.write("volumes: [/cache, later:/later]", later)
    assert f"has the volume {shop.name}.later" in await shop.refusal()


async def test_a_confined_user_learns_only_that_the_project_has_data(shop):
    await call("docker", "volume", "create", f"{shop.name}-secret")
    await call("docker", "run", "--rm", "-v", f"{shop.name}-secret:/v", BUSYBOX, "touch", "/v/a")
    shop.write("volumes: [db_data:/data]", "db_data: {}")
    await shop.compose("run", "--rm", "-T", "db", "touch", "/data/rows")
    await shop.howbectl.ok("create", "namespace", shop.name)
    await shop.howbectl.ok("label", "namespace", shop.name, "h9s.io/confined=true")
    await shop.howbectl.ok("user", "create", shop.name, "-n", shop.name)
    grant = "create", "rolebinding", "edit", "--clusterrole=edit", f"--user={shop.name}", "-n", shop.name
    await shop.howbectl.ok(*grant)
    as_user = "--config", f"{shop.name}/howbectl.yaml"

    shop.write(
        "volumes: [db_data:/data, guess:/guess]", f"db_data: {{}}, guess: {{name: {shop.name}-secret}}"
    )
    refusal = await shop.refusal(*as_user)
    assert "volume db_data: a node's Docker has it" in refusal
    assert not re.search("guess|secret|/var/lib|_db_data", refusal)
    await shop.up("--start-empty", *as_user)


@pytest.fixture
def cluster_with_gateways(tmp_path_factory):
    state_dir = tmp_path_factory.mktemp("gateways") / "state"
    try:
        yield start(state_dir, runtime="docker", workers=1, gateways=True).cluster
    finally:
        take_down(Layout(state_dir))


async def test_the_web_page_and_a_sync_are_refused_too_and_can_start_empty(
    shop, cluster_with_gateways, tmp_path
):
    system_program("sshd")
    shop.write("volumes: [db_data:/data]", "db_data: {}")
    await shop.compose("run", "--rm", "-T", "db", "touch", "/data/rows")
    text, found = shop.file.read_text(), f"has the volume {shop.name}_db_data"
    layout = cluster_with_gateways.layout

    async with admin_session(layout, tmp_path) as session:

        async def problems(**options: bool) -> str:
            url = f"{gateway_urls(layout)[0]}/apis/h9s.io/v1/submissions?dryRun=All"
            spec = {"text": text, "stack": {"name": shop.name, **options}}
            async with session.post(url, json={"spec": spec}) as answer:
                assert answer.status == 201, await answer.text()
                return " ".join(each["message"] for each in (await answer.json())["status"]["problems"])

        assert found in await problems()
        assert found not in await problems(startEmpty=True)

    howbectl = ForkedHowbectl(cluster_with_gateways)
    (tmp_path / "git").mkdir()
    with serving_on_loopback(tmp_path / "git") as server:
        server.commit({f"{shop.name}/compose.yaml": text})
        options = *shlex.split(server.key_options), "--create-service-account", "--yes"
        await howbectl.run("sync", "add", "site", server.url, *options)
        assert found in await howbectl.ok("get", "sync/site", "-o", "json")
        assert not await howbectl.ok("get", "pvc", "-A", "-o", "name")
        server.commit({".h9s.yaml": f"folders: {{{shop.name}: {{start-empty: true}}}}"})
        await howbectl.ok("sync", "now", "site")
    assert "db-data" in await howbectl.ok("get", "pvc", "-A", "-o", "name")


async def test_an_old_container_on_a_host_folder_is_named_for_as_long_as_it_matters(shop, tmp_path):
    folder = tmp_path / "srv/db"
    folder.mkdir(parents=True)
    shop.write(f"restart: always, volumes: ['{folder}:/pg']")
    await shop.compose("up", "-d")
    refusal = await shop.refusal()
    assert re.search(
        rf"second writer: Docker's container {shop.container} on node \S+ writes to {folder}", refusal
    )
    assert f"`docker stop {shop.container}`" in refusal

    await shop.compose("stop")
    mend = f"`docker update --restart=no {shop.container}`"
    warnings = await shop.up()
    assert warnings.count("would come back when Docker restarts") == 1, "nodes that share it name it once"
    assert mend in warnings
    answer = await shop.why_until(lambda text: str(folder) in text and "would come back" in text)
    assert ": Second writer" in answer.out
    assert mend in answer.out

    await call("docker", "start", shop.container)
    assert f"`docker stop {shop.container}`" in (await shop.why_until(lambda text: "a database" in text)).out
    await call("docker", "stop", shop.container)
    await shop.why_until(lambda text: "would come back" in text)
    await call("docker", "update", "--restart=no", shop.container)
    assert ": Up" in (await shop.why_until(lambda text: shop.container not in text)).out


async def test_later_containers_are_found_through_parents_links_and_volumes(shop, tmp_path):
    (tmp_path / "disk/db/part").mkdir(parents=True)
    (tmp_path / "link").symlink_to("disk")
    shop.write(f"volumes: ['{tmp_path}/link/db:/pg', '/etc/localtime:/etc/localtime']")
    await shop.up()

    async def run(name: str, mount: str) -> str:
        options = "--network=none", f"--name={shop.name}-{name}", "-v", mount
        await call("docker", "run", "-d", *options, BUSYBOX, "sleep", "9999")
        return f"{shop.name}-{name}"

    clock = await run("clock", "/etc/localtime:/etc/localtime")
    backup = await run("backup", f"{tmp_path}/disk:/source:ro")
    answer = await shop.why_until(lambda text: backup in text)
    assert ": Up" in answer.out
    assert f"reads {tmp_path}/link/db (it mounts {tmp_path}/disk)" in answer.out
    assert clock not in answer.out

    bind = "-o", "type=none", "-o", "o=bind", "-o", f"device={tmp_path}/link/db/part"
    await call("docker", "volume", "create", *bind, f"{shop.name}-part")
    writer = await run("writer", f"{shop.name}-part:/part")
    answer = await shop.why_until(lambda text: f"`docker stop {writer}`" in text)
    assert ": Second writer" in answer.out
    assert backup in answer.out
    assert writer in await shop.up(), "an update is not refused, because both run already"
    await call("docker", "rm", "-f", writer)
    assert ": Up" in (await shop.why_until(lambda text: writer not in text)).out


async def test_a_project_folder_is_not_copied_while_in_use_and_its_service_does_not_run_twice(shop):
    shop.write("restart: always, volumes: ['./data:/data']")
    await shop.compose("up", "-d")
    await shop.compose("exec", "-T", "db", "touch", "/data/rows")
    assert "the copy in the volume folder-data would be incomplete" in await shop.refusal()

    await shop.compose("stop")
    assert f"`docker update --restart=no {shop.container}`" in await shop.up()
    assert ": Runs twice" in (await shop.why_until(lambda text: shop.container in text)).out
    await shop.compose("down")
    assert ": Up" in (await shop.why_until(lambda text: shop.container not in text)).out


async def test_the_stopped_containers_that_count_are_those_that_docker_starts_again():
    scripts = {
        "always": ("always", "sleep 9999"),
        "unless-stopped": ("unless-stopped", "sleep 9999"),
        "killed": ("on-failure", "sleep 9999"),
        "ended-well": ("on-failure", "true"),
        "given-up": ("on-failure:1", "false"),
        "never": ("no", "sleep 9999"),
        "updated": ("always", "sleep 9999"),
    }
    async with own_engine(live_restore=False) as engine:
        await asyncio.to_thread(engine.provide_image)

        async def docker(*words: str) -> list[str]:
            return (await call("docker", "-H", engine.address, *words)).split()

        common = "--network=none", "--stop-timeout=0", "--label=com.docker.compose.project=shop"
        for name, (policy, script) in scripts.items():
            await docker(
                "run", "-d", *common, f"--name={name}", f"--restart={policy}", IMAGE, "sh", "-c", script
            )
        await docker("create", *common, "--name=unstarted", "--restart=always", IMAGE, "sleep", "9999")
        await docker("stop", "always", "unless-stopped", "killed", "never", "updated")
        await docker("update", "--restart=no", "updated")

        async def all_have_exited() -> bool:
            return len(await docker("ps", "-q", "--filter=status=exited")) == len(scripts)

        await until(all_have_exited)
        client = DockerClient(engine.address, clock=CLOCK)
        try:
            await client.connect()
            predicted = [each.name for each in await DockerForeignObjects(client).containers()]
        finally:
            await client.close()
        started = "inspect", "--format={{.State.StartedAt}}", *scripts, "unstarted"
        before = await docker(*started)
        await engine.stop()
        await engine.start(live_restore=False)
        times = zip([*scripts, "unstarted"], before, await docker(*started), strict=True)
        assert predicted == sorted(name for name, old, new in times if old != new) == ["always", "killed"]
