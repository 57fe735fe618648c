"""What `stack deploy` and `stack ps` say about services that do not come up."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import pytest

from cluster.slowness import scaled
from h9s._pb import cluster_pb2, core_pb2
from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.cluster.releases import HOW_TO_GO_ON, PREVIOUS_VERSION
from h9s.api.stacks.stack_labels import ROLLBACK, ROLLED_BACK
from h9s.api.stacks.stopped_services import stopped
from h9s.cli.stacks import waiting
from h9s.client.client import Client
from h9s.errors import ForbiddenError, TimeoutExpiredError
from h9s.stacks.members import Stack, read_members
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

WEB = "services: {web: {image: 'web:1'}}"
JOB = "services: {web: {image: 'web:1', restart: 'no'}}"
GLOBAL = "services: {web: {image: 'web:1', deploy: {mode: global}}}"
WITH_SHARE = """
services: {web: {image: web, volumes: ["media:/media"]}}
volumes:
  media: {driver_opts: {type: cifs, device: //nas/media}}
"""
WITH_EXTERNALS = """
services: {web: {image: web, secrets: [password], configs: [site], volumes: ["files:/files"]}}
secrets: {password: {external: true, name: db_password}}
configs: {site: {external: true}}
volumes: {files: {external: true}}
"""
DEPLOY = "stack deploy -c - shop"


@pytest.fixture(autouse=True)
def _quick_and_new(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "INTERVAL", 0.001)
    set_version(cluster, PREVIOUS_VERSION)


def set_version(cluster: FakeCluster, version: str) -> None:
    for server in cluster.servers:
        cluster.statuses[server] = cluster_pb2.ClusterStatusResponse(version=version)


def web_pod() -> core_pb2.Pod:
    labels = {"h9s.io/stack": "shop", "h9s.io/service": "web"}
    return reported_pod("web-1", namespace="shop", ready=False, labels=labels, containers=("web",))


def set_ready(cluster: FakeCluster, count: int) -> None:
    web = cluster.stored(Deployment, "web", "shop")
    web.status.observed_generation = web.metadata.generation
    web.status.replicas = web.status.updated_replicas = 1
    web.status.ready_replicas = web.status.available_replicas = count
    cluster.put(web)


def crashes(_: FakeCluster, found: core_pb2.Pod) -> None:
    status = found.status.container_statuses[0]
    status.state.waiting.reason = "CrashLoopBackOff"
    status.last_state.terminated.exit_code = 3


def lacks_image(_: FakeCluster, found: core_pb2.Pod) -> None:
    state = found.status.container_statuses[0].state.waiting
    state.reason, state.message = "ErrImagePull", "no such image"


def fits_nowhere(_: FakeCluster, found: core_pb2.Pod) -> None:
    found.spec.node_name, found.status.phase = "", "Pending"
    found.status.conditions.add(type="PodScheduled", status="False", message="no node has the memory")


def is_unhealthy(cluster: FakeCluster, found: core_pb2.Pod) -> None:
    event = core_pb2.Event(type="Warning", message="Readiness probe failed")
    event.metadata.name, event.metadata.namespace = "probe", "shop"
    event.involved_object.uid = found.metadata.uid
    cluster.put(event)


@pytest.mark.parametrize(
    ("harm", "cause"),
    [
        (crashes, "container web exits with code 3"),
        (lacks_image, "no such image"),
        (fits_nowhere, "no node can run it: no node has the memory"),
        (is_unhealthy, "Readiness probe failed"),
    ],
)
def test_the_cause_is_named(
    howbectl: Howbectl, cluster: FakeCluster, harm: Callable[[FakeCluster, core_pb2.Pod], None], cause: str
) -> None:
    found = web_pod()
    harm(cluster, found)
    cluster.put(found)
    cluster.logs["web-1", "web"] = [[b"no \x1b[2Jdatabase\n"]] * 2
    result = howbectl(f"{DEPLOY} --timeout=1ms", stdin=WEB)
    assert result.exit_code == 1
    assert f"web: 0/1, waiting: {cause}" in result.stderr
    assert "\n    next step: " in result.stderr
    error = result.stderr.partition("not all of its services are up")[2]
    assert ("| no \\x1b[2Jdatabase" in error) == (harm is crashes)
    assert howbectl("stack ps shop").lines[1].endswith(cause)


def test_the_last_lines_of_a_crash_are_shown_while_the_deploy_still_waits(howbectl, cluster, monkeypatch):
    found = web_pod()
    crashes(cluster, found)
    cluster.put(found)
    cluster.logs["web-1", "web"] = [[b"no \x1b[2Jdatabase\n"]] * 2
    next_step = waiting._next_step

    async def crash_again_and_recover(*arguments):
        ended = found.status.container_statuses[0].last_state.terminated
        ended.exit_code += 1
        if ended.exit_code == 4:
            cluster.put(found)
        else:
            set_ready(cluster, 1)
            labels = dict(found.metadata.labels)
            cluster.put(reported_pod("web-1", namespace="shop", labels=labels, containers=("web",)))
        return await next_step(*arguments)

    monkeypatch.setattr(waiting, "_next_step", crash_again_and_recover)
    monkeypatch.setattr(waiting, "SETTLE_SECONDS", 0.0)
    result = howbectl(f"{DEPLOY} --timeout={scaled(30):.0f}s", stdin=WEB)
    assert result.exit_code == 0
    assert "exits with code 4" in result.stdout
    assert result.stderr.count("    | no \\x1b[2Jdatabase\n") == 1


def test_an_earlier_rollback_is_not_blamed_for_a_start_that_finds_no_node(howbectl, cluster):
    howbectl(f"{DEPLOY} -d", stdin=WEB)
    web = cluster.stored(Deployment, "web", "shop")
    web.metadata.annotations[ROLLBACK] = f"{ROLLED_BACK}container web exited with code 1"
    cluster.put(stopped(web))
    found = web_pod()
    fits_nowhere(cluster, found)
    cluster.put(found)
    result = howbectl("stack start shop --timeout=1ms")
    assert result.exit_code == 1
    assert "web: 0/1, waiting: no node can run it" in result.stderr
    assert "\n    next step: " in result.stderr
    assert "fix that in the Compose file" not in result.stderr


def test_a_port_that_a_machine_keeps_is_named(howbectl: Howbectl, cluster: FakeCluster) -> None:
    howbectl(f"{DEPLOY} -d", stdin=WEB)
    set_ready(cluster, 1)
    event = core_pb2.Event(type="Warning", reason="PortInUse", message="port 80/TCP is in use")
    event.metadata.name, event.metadata.namespace = "port", "shop"
    event.involved_object.uid = cluster.stored(Service, "web", "shop").metadata.uid
    cluster.put(event)
    assert "service web may not be reached: port 80/TCP is in use" in howbectl(DEPLOY, stdin=WEB).stderr


def test_a_service_that_is_up_ends_the_waiting(howbectl: Howbectl, cluster: FakeCluster) -> None:
    howbectl(f"{DEPLOY} -d", stdin=WEB)
    set_ready(cluster, 1)
    result = howbectl(DEPLOY, stdin=WEB)
    assert (result.exit_code, result.lines[-1]) == (0, "web: 1/1, up")


@pytest.mark.parametrize(
    ("error", "timeout", "exit_code"),
    [(TimeoutExpiredError, "5m", 0), (TimeoutExpiredError, "1ms", 1), (ForbiddenError, "5m", 1)],
)
def test_busy_servers_are_asked_again_until_the_timeout(
    howbectl, cluster, monkeypatch, error, timeout, exit_code
):
    howbectl(f"{DEPLOY} -d", stdin=WEB)
    set_ready(cluster, 1)
    errors = [error("no answer") for _ in range(3)]

    async def look(client, stack, kinds):
        if errors:
            raise errors.pop()
        return await read_members(client, stack, kinds)

    monkeypatch.setattr(waiting, "read_members", look)
    result = howbectl(f"{DEPLOY} --timeout={timeout}", stdin=WEB)
    assert (result.exit_code, "no answer" in result.stderr) == (exit_code, True)


def test_no_read_follows_one_that_failed_after_the_timeout(howbectl, monkeypatch):
    howbectl(f"{DEPLOY} -d", stdin=WEB)
    reads = []

    async def look(client, stack, kinds):
        reads.append(stack)
        later = client.clock.monotonic() + 600
        monkeypatch.setattr(client.clock, "monotonic", lambda: later)
        raise TimeoutExpiredError("no answer")

    monkeypatch.setattr(waiting, "read_members", look)
    assert howbectl(f"{DEPLOY} --timeout=5m", stdin=WEB).exit_code == 1
    assert len(reads) == 1


def test_a_service_that_is_ready_only_for_a_moment_is_not_up(
    howbectl: Howbectl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    howbectl(f"{DEPLOY} -d", stdin=WEB)
    monkeypatch.setattr(waiting, "SETTLE_SECONDS", 3600)
    happenings = iter([lambda: set_ready(cluster, 1), lambda: None, lambda: set_ready(cluster, 0)])

    async def look(client: Client, stack: Stack, kinds: Any) -> object:
        next(happenings, lambda: cluster.remove(cluster.stored(Deployment, "web", "shop")))()
        return await read_members(client, stack, kinds)

    monkeypatch.setattr(waiting, "read_members", look)
    result = howbectl(DEPLOY, stdin=WEB.replace("web:1", "web:2"))
    assert result.lines[-2:] == ["web: 1/1, up", "web: 0/1, waiting"]
    assert "service web of stack shop was deleted meanwhile" in result.stderr


def test_a_failed_job_ends_the_waiting(
    howbectl: Howbectl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    created = howbectl(f"{DEPLOY} -d", stdin=JOB).lines
    [name] = [line.split()[0].removeprefix("job.batch/") for line in created if line.startswith("job")]

    async def look(client: Client, stack: Stack, kinds: Any) -> object:
        members = await read_members(client, stack, kinds)
        job = cluster.stored(Job, name, "shop")
        job.status.conditions.add(type="Failed", status="True", message="too many failures")
        cluster.put(job)
        return members

    monkeypatch.setattr(waiting, "read_members", look)
    assert "web: 0/1 completed, failed: too many failures" in howbectl(DEPLOY, stdin=JOB).stderr


def put_lost_pod(cluster: FakeCluster) -> None:
    found = web_pod()
    found.status.conditions[0].reason = "NodeNotReady"
    found.metadata.owner_references.add(kind="DaemonSet", name="web", uid="web")
    cluster.put(found)


@pytest.mark.parametrize(("updated", "said"), [(3, "up"), (1, "waiting: the node n1 is not ready")])
def test_a_global_service_is_up_without_a_lost_node(
    howbectl: Howbectl, cluster: FakeCluster, updated: int, said: str
) -> None:
    howbectl(f"{DEPLOY} -d", stdin=GLOBAL)
    web = cluster.stored(DaemonSet, "web", "shop")
    web.status.observed_generation = web.metadata.generation
    web.status.desired_number_scheduled, web.status.updated_number_scheduled = 3, updated
    web.status.number_ready = web.status.number_available = 2
    cluster.put(web)
    put_lost_pod(cluster)
    assert howbectl(f"{DEPLOY} --timeout=1ms", stdin=GLOBAL).lines[-1] == f"web: 2/3, {said}"


def test_removal_does_not_wait_for_a_lost_node(howbectl: Howbectl, cluster: FakeCluster) -> None:
    howbectl(f"{DEPLOY} -d", stdin=GLOBAL)
    put_lost_pod(cluster)
    result = howbectl(f"stack rm shop --timeout={scaled(30):.0f}s")
    assert result.exit_code == 0
    assert result.stderr.splitlines() == [
        "Warning: stack shop: any data in unnamed volumes or in an image's VOLUME is deleted with the pods"
        " of web",
        "Warning: pod/web-1 ends when node n1 is back or deleted",
    ]
    assert cluster.stored(core_pb2.Namespace, "shop") is not None


def test_an_older_cluster_is_named(howbectl: Howbectl, cluster: FakeCluster) -> None:
    set_version(cluster, "0.3.0")
    assert "runs h9s 0.3.0, which is too old" in howbectl(DEPLOY, stdin=WEB).stderr
    assert cluster.stored(Deployment, "web", "shop") is None


def test_an_older_cluster_gets_no_share_which_it_would_take_for_an_empty_folder(howbectl, cluster):
    set_version(cluster, "0.3.0")
    printed = howbectl("stack deploy --print -c - shop", stdin=WITH_SHARE).stdout
    for line, text in ((DEPLOY, WITH_SHARE), ("apply -f -", printed), ("create -f -", printed)):
        assert HOW_TO_GO_ON in howbectl(line, stdin=text).stderr
    assert cluster.stored(Deployment, "web", "shop") is None


@pytest.mark.parametrize(
    ("namespace", "key", "missing"),
    [
        ("shop", "db_password", []),
        ("shop", "another", ["Secret"]),
        ("default", "db_password", ["ConfigMap", "PersistentVolumeClaim", "Secret"]),
    ],
)
def test_only_missing_externals_get_a_warning(howbectl, cluster, namespace, key, missing):
    cluster.put(Secret(metadata=ObjectMeta(name="db-password", namespace=namespace), data={key: b"x"}))
    cluster.put(ConfigMap(metadata=ObjectMeta(name="site", namespace=namespace), data={"site": "x"}))
    cluster.put(PersistentVolumeClaim(metadata=ObjectMeta(name="files", namespace=namespace)))
    result = howbectl(f"{DEPLOY} -d", stdin=WITH_EXTERNALS)
    assert result.exit_code == 0
    assert sorted(re.findall(r"pods wait until its (\w+) exists", result.stderr)) == missing
    assert len(result.stderr.splitlines()) == len(missing)
