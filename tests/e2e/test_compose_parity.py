"""The projects in `compose/` under Docker Compose and under h9s: their containers see the same after the
start, a crash, a second deploy and a restart. After each step the services note its name in their data."""

from __future__ import annotations

import asyncio
import hashlib
import shutil
import subprocess
import uuid
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

import docker
import pytest
from docker.errors import APIError

from cluster.images.published import own_name
from cluster.images.self_hosted import SELF_HOSTED_IMAGES
from h9s.client.daemons.configuration import cluster_label
from h9s.config import ClientConfig
from h9s.local_cluster.bring_up import bring_up
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.local_cluster.settings import RequestedSettings
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.images.engine import ensure_images, open_engine
from h9s.programs.progress import NoProgress
from tests.e2e.support import ForkedHowbectl, until
from tests.integration.ingress.upstreams import get
from tests.waiting import TIMEOUT_SECONDS

pytestmark = [pytest.mark.docker, pytest.mark.haproxy]

#: By project, the services that keep running.
SERVERS = {
    "wiki": ("db", "wiki"),
    "tracker": ("db", "server"),
    "photos": ("server", "importer", "gallery"),
    "queue": ("redis", "worker", "indexer"),
    "blog": ("blog", "comments"),
}
ALL_SERVERS = {f"{project}/{service}" for project, services in SERVERS.items() for service in services}
#: Too large for any object of the cluster, also when compressed.
VIDEO = hashlib.shake_128(b"video").digest(3 << 20)
#: What Traefik's labels say: for a path of blog.example, the service and the address inside it.
ROUTES = {
    "/": ("blog/blog", "127.0.0.1:2368/"),
    "/comments/": ("blog/comments", "127.0.0.1:8080/"),
    "/comments/notes": ("blog/comments", "127.0.0.1:8080/notes"),
}

_INSERT = """psql -c "create table if not exists notes (id serial, step text);
    insert into notes (step) values ('$STEP')" """
_SELECT = "psql -Atc 'select step from notes order by id'"
#: How services note a step.
NOTES = {
    "wiki/wiki": f"{_INSERT}; echo $STEP >>/attachments/notes",
    "tracker/server": _INSERT,
    "photos/server": "for part in thumbs settings; do echo $STEP >>/library/$part/notes; done",
    "photos/importer": "echo $STEP >>/upload/notes; echo $STEP >>/cache/notes; rm -f /upload/first.txt",
    "queue/worker": "redis-cli -e -h redis rpush notes $STEP",
    "queue/indexer": "touch /scratch/$STEP",
    "blog/comments": "echo $STEP >>/www/notes",
}

#: By service and shell command, the words that it prints.
Sight = dict[tuple[str, str], str]


def expected_sight(steps: Sequence[str], release: int) -> Sight:
    """What the containers see when these steps have been noted."""
    notes = " ".join(steps)
    releases = " ".join(str(each + 1) for each in range(release))
    sight = {
        ("wiki/db", "echo $RELEASE"): str(release),
        ("wiki/wiki", "psql -Atc 'select current_user'"): "postgres",
        ("tracker/server", "psql -Atc 'select * from migrations order by 1'"): releases,
        ("tracker/server", "psql -Atc 'select * from seeds order by 1'"): releases,
        ("tracker/server", "cat /state/schema-at-first-start-of-*"): releases,
        ("photos/server", "cd /library; find . -type d | sort"): (
            ". ./albums ./albums/empty ./settings ./thumbs ./upload"
        ),
        ("photos/server", "sha256sum </library/video"): f"{hashlib.sha256(VIDEO).hexdigest()} -",
        ("photos/server", "cat /library/settings/photos.conf"): "theme=dark",
        # A file of the first content that a service has deleted does not come back.
        ("photos/importer", "ls /upload"): "notes" if steps else "first.txt",
        ("photos/gallery", "cat /thumbs/first.txt; touch /thumbs/new"): (
            "small touch: /thumbs/new: Read-only file system"
        ),
        ("queue/worker", "cat /data/redis-at-first-start-of-*"): " ".join(["PONG"] * release),
        ("queue/worker", "redis-cli -h redis lrange notes 0 -1"): notes,
        ("queue/indexer", "ls /scratch"): "up",
        ("blog/blog", "wget -qO- 127.0.0.1:2368"): f"blog {release}",
        ("blog/comments", "wget -qO- 127.0.0.1:8080"): f"comments {release}",
    }
    if not steps:
        # Only now: when Docker starts a container again, its tmpfs gets the 755 of the mount point it made.
        return sight | {("queue/indexer", "stat -c %a /scratch"): "1777"}
    noted = [
        ("wiki/wiki", _SELECT),
        ("wiki/wiki", "cat /attachments/notes"),
        ("tracker/server", _SELECT),
        ("photos/server", "cat /library/upload/notes"),
        ("photos/server", "cat /library/settings/notes"),
        ("photos/importer", "cat /cache/notes"),
        ("photos/gallery", "cat /thumbs/notes"),
        ("blog/comments", "cat /www/notes"),
    ]
    return sight | dict.fromkeys(noted, notes)


async def all_of(work: Iterable[Awaitable[object]]) -> None:
    """Do it all at once. A failure is raised when all has ended, so that nothing outlives the cleanup."""
    results = await asyncio.gather(*work, return_exceptions=True)
    if failures := [each for each in results if isinstance(each, BaseException)]:
        raise BaseExceptionGroup("not all went well", failures)


class Side(ABC):
    """One of the two that run the projects, each on its own copy. Both are watched through the engine."""

    def __init__(self, engine: docker.DockerClient, folder: Path) -> None:
        self.engine, self.folder = engine, folder
        shutil.copytree(Path(__file__).with_name("compose"), folder)
        (folder / "photos/library/albums/empty").mkdir(parents=True)
        (folder / "photos/library/video").write_bytes(VIDEO)

    @abstractmethod
    def service_of(self, labels: Mapping[str, str]) -> str:
        """`PROJECT/SERVICE` for the labels of a container of this side, else ""."""

    @abstractmethod
    async def deploy_project(self, project: str) -> None: ...

    @abstractmethod
    async def restart(self) -> None: ...

    async def deploy(self, release: int) -> None:
        for project in SERVERS:
            (self.folder / project / ".env").write_text(f"RELEASE={release}\n")
        await all_of(map(self.deploy_project, SERVERS))

    def containers(self) -> dict[str, str]:
        """The ids of those that run, by service."""
        found = {self.service_of(each["Labels"]): each["Id"] for each in self.engine.api.containers()}
        return {service: found[service] for service in found if service}

    def processes(self) -> dict[str, int]:
        """The main process of each running service."""
        inspect = self.engine.api.inspect_container
        return {service: inspect(each)["State"]["Pid"] for service, each in self.containers().items()}

    def crash(self) -> None:
        # After `docker kill` the engine restarts nothing. A container can do this also if we are not root.
        pids = self.processes().values()
        assert all(pids)
        kill = ["kill", "-KILL", *map(str, pids)]
        self.engine.containers.run(
            own_name("busybox:1.37"), kill, pid_mode="host", network_mode="none", remove=True
        )

    def shell(self, container: str, command: str, step: str = "") -> tuple[int, str]:
        """The exit code and output of a command."""
        try:
            started = self.engine.api.exec_create(
                container, ["sh", "-ec", command], environment={"STEP": step}
            )["Id"]
            output = self.engine.api.exec_start(started).decode()
            return self.engine.api.exec_inspect(started)["ExitCode"], output
        except APIError as error:  # it has just ended
            return 1, str(error)

    def note(self, step: str) -> None:
        containers = self.containers()
        for service, command in NOTES.items():
            code, output = self.shell(containers[service], command, step)
            assert code == 0, f"{type(self).__name__}, {service}: {output}"

    async def sees(self, expected: Sight, step: str) -> None:
        """Wait until the servers run, the tasks do not, and each command has printed what it should."""
        unseen = dict(expected)

        def differences() -> str:
            containers = self.containers()
            if odd := containers.keys() ^ ALL_SERVERS:
                return f"running or not, wrongly: {sorted(odd)}"
            seen = {
                (service, command): " ".join(self.shell(containers[service], command)[1].split())
                for service, command in unseen
            }
            for probe in seen:
                if seen[probe] == expected[probe]:
                    del unseen[probe]
            return "\n".join(f"{probe}: {seen[probe]!r}, not {expected[probe]!r}" for probe in unseen)

        what = f"the right sight under {type(self).__name__} after the {step}"
        await until(lambda: asyncio.to_thread(differences), what, interval=1)


class Compose(Side):
    def __init__(self, engine: docker.DockerClient, folder: Path, command: Sequence[str]) -> None:
        super().__init__(engine, folder)
        self._command, self._prefix = command, f"h9s-test-{uuid.uuid4().hex[:8]}-"

    def service_of(self, labels: Mapping[str, str]) -> str:
        _, ours, project = labels.get("com.docker.compose.project", "").partition(self._prefix)
        return f"{project}/{labels['com.docker.compose.service']}" if ours else ""

    async def run(self, project: str, *arguments: str) -> None:
        done = await asyncio.to_thread(
            subprocess.run,
            [*self._command, "--project-name", self._prefix + project, *arguments],
            cwd=self.folder / project,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        assert done.returncode == 0, f"{project}: {arguments}\n{done.stderr}"

    async def deploy_project(self, project: str) -> None:
        without_traefik = SERVERS[project] if project == "blog" else ()
        await self.run(project, "up", "--detach", *without_traefik)

    async def restart(self) -> None:
        # As the engine does when its machine starts. `compose start` would also run the ended tasks.
        running = self.containers().values()
        await all_of(self.run(project, "stop") for project in SERVERS)
        await all_of(asyncio.to_thread(self.engine.api.start, each) for each in running)

    async def remove(self) -> None:
        deployed = [project for project in SERVERS if (self.folder / project / ".env").exists()]
        await all_of(self.run(project, "down", "--volumes", "--timeout=0") for project in deployed)


class H9s(Side):
    def __init__(self, engine: docker.DockerClient, folder: Path, cluster: LocalCluster) -> None:
        super().__init__(engine, folder)
        self._cluster = cluster
        ca = ClientConfig.load(cluster.layout.admin_config).ca
        self._label = cluster_label("", ca=ca, data_dir=cluster.layout.data_dir("n1"))

    def service_of(self, labels: Mapping[str, str]) -> str:
        ours = labels.get("h9s.cluster") == self._label and "h9s.container" in labels
        return f"{labels['h9s.pod.namespace']}/{labels['h9s.container']}" if ours else ""

    async def deploy_project(self, project: str) -> None:
        file, limit = self.folder / project / "compose.yaml", f"--timeout={TIMEOUT_SECONDS:.0f}s"
        deploy = ("stack", "deploy", "-c", str(file), limit, project)
        await ForkedHowbectl(self._cluster).ok(*deploy, timeout=2 * TIMEOUT_SECONDS)

    async def restart(self) -> None:
        layout = self._cluster.layout
        await asyncio.to_thread(take_down, layout)
        await bring_up(layout.state_dir, RequestedSettings(), example=False, progress=NoProgress())

    async def serves(self, path: str, page: str) -> None:
        async def difference() -> str:
            answer = await get(self._cluster.layout.ingress_ports[0], "blog.example", path)
            return "" if answer == (200, page) else str(answer)

        await until(difference, f"{page!r} from the Ingress at {path}", interval=0.2)


def show_volumes_to_compose_1(engine: docker.DockerClient, name: str) -> None:
    """Compose 1 looks for an image's VOLUMEs in `ContainerConfig`, which an import leaves empty."""
    image = engine.api.inspect_image(name)
    if (
        image["Config"].get("Volumes")
        and "ContainerConfig" in image
        and not image["ContainerConfig"].get("Volumes")
    ):
        container = engine.containers.create(name)
        try:
            container.commit(*name.rsplit(":", 1))
        finally:
            container.remove(v=True)


@pytest.fixture
def engine() -> Iterator[docker.DockerClient]:
    ensure_images(SELF_HOSTED_IMAGES)
    with open_engine() as client:
        for name in SELF_HOSTED_IMAGES:
            show_volumes_to_compose_1(client, name)
        yield client


async def compare(compose: Compose, h9s: H9s) -> None:
    steps: list[str] = []

    async def take(side: Side, step: str, release: int, started: set[str]) -> None:
        before = side.processes()
        if step == "crash":
            await asyncio.to_thread(side.crash)
        else:
            await (side.restart() if step == "restart" else side.deploy(release))
        await side.sees(expected_sight(steps, release), step)
        new = {service for service, pid in side.processes().items() if pid != before.get(service)}
        assert new == started, f"what {type(side).__name__} has started in the {step}"
        await asyncio.to_thread(side.note, step)

    for step, release, started in (
        ("start", 1, ALL_SERVERS),
        ("crash", 1, ALL_SERVERS),
        # This one does not use the variable that changes.
        ("redeploy", 2, ALL_SERVERS - {"tracker/db"}),
        ("restart", 2, ALL_SERVERS),
    ):
        await all_of(take(side, step, release, started) for side in (compose, h9s))
        steps.append(step)
        for path, (service, address) in ROUTES.items():
            code, page = compose.shell(compose.containers()[service], f"wget -qO- {address}")
            assert code == 0, page
            await h9s.serves(path, page)

    # Here the two differ: `compose up` runs ended tasks again even if nothing has changed. This deploy also
    # waits for a task that the restart would have started wrongly.
    before = h9s.processes()
    await h9s.deploy(2)
    await h9s.sees(expected_sight(steps, 2) | {("queue/indexer", "ls /scratch"): "restart up"}, "same deploy")
    assert h9s.processes() == before


# It takes over four minutes beside other tests: two sets of five projects start four times.
@pytest.mark.timeout(1200)
async def test_five_projects_behave_as_under_compose(
    compose_command: list[str], engine: docker.DockerClient, tmp_path: Path
):
    async with temporary_cluster(tmp_path / "state", workers=1, runtime="docker", ingress=True) as running:
        compose = Compose(engine, tmp_path / "compose", compose_command)
        try:
            await compare(compose, H9s(engine, tmp_path / "h9s", running.cluster))
        finally:
            await compose.remove()
