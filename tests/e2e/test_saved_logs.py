"""The log that explains a rollback, an eviction or a failed Job can be read after its container is gone."""

from __future__ import annotations

import json
import re
import shlex
import uuid

import pytest

from tests.e2e.stack_project import (
    BUSYBOX,
    project,  # noqa: F401
)
from tests.e2e.support import ForkedHowbectl
from tests.waiting import until

pytestmark = pytest.mark.docker


@pytest.fixture
async def howbectl(docker_cluster):
    return ForkedHowbectl(docker_cluster)


@pytest.fixture
async def namespace(howbectl):
    name = f"logs-{uuid.uuid4().hex[:8]}"
    await howbectl.ok("create", "namespace", name)
    yield name
    await howbectl.ok("delete", "namespace", name, "--wait=false")


def pod_spec(script, **more):
    container = {"name": "c", "image": BUSYBOX, "command": ["sh", "-c", script], **more}
    return {"containers": [container], "terminationGracePeriodSeconds": 1}


async def create(howbectl, namespace, kind, name, spec):
    version = "v1" if kind == "Pod" else "batch/v1"
    manifest = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
    await howbectl.ok("apply", "-n", namespace, "-f", "-", stdin=json.dumps(manifest))


async def await_pods(howbectl, namespace, count):
    async def is_reached():
        return len((await howbectl.json("get", "pods", "-n", namespace))["items"]) == count

    await until(is_reached)


async def test_a_deploy_that_is_rolled_back_shows_the_crash_and_its_advice_works(project):  # noqa: F811
    howbectl, file = project.howbectl, project.folder / "compose.yaml"

    async def deploy(script):
        web = {"image": BUSYBOX, "stop_grace_period": "1s", "command": ["sh", "-c", script]}
        update = {"update_config": {"failure_action": "rollback"}}
        file.write_text(json.dumps({"services": {"web": {**web, "deploy": update}}}))
        return await howbectl.run("stack", "deploy", "-c", str(file), project.name)

    assert (await deploy("echo fine; exec sleep 1d")).code == 0
    failed = await deploy("echo column $$((6*7)) is missing; exit 1")
    assert failed.code == 1
    assert "| column 42 is missing" in failed.err.partition("not all of its services are up")[2]
    await await_pods(howbectl, project.name, 1)
    advised = set(re.findall(r"`howbectl (logs .*?)`", failed.err))
    assert advised
    for command in advised:
        assert await howbectl.ok(*shlex.split(command)) == "column 42 is missing\n"
    assert "| column 42 is missing" in await howbectl.ok("why", f"stack/{project.name}")
    assert "column 42" in await howbectl.ok("logs", "-n", project.name, "deployment/web", "--since=1h")
    assert "column 42" not in await howbectl.ok("why", f"stack/{project.name}", "-o", "json")
    await howbectl.ok("stack", "stop", project.name)
    assert "web: 1/1, up" in await howbectl.ok("stack", "start", project.name)
    assert "service web: 1/1, Rolled back" in await howbectl.ok("why", f"stack/{project.name}")


async def test_an_evicted_pod_keeps_its_log_but_a_new_namespace_does_not_get_it(howbectl, namespace):
    script = "echo export $((6*7)); dd if=/dev/zero of=/big bs=1M count=5 2>/dev/null; sleep 1d"
    limits = {"limits": {"ephemeral-storage": "1Mi"}}
    await create(howbectl, namespace, "Pod", "greedy", pod_spec(script, resources=limits))
    await howbectl.wait_for("jsonpath={.status.reason}=Evicted", "pod/greedy", "-n", namespace)

    async def is_saved():
        done = await howbectl.run("logs", "-n", namespace, "-l", "!none", "--since=1h")
        return "its log was saved" in done.err and done.out

    assert await until(is_saved) == "export 42\n"
    assert await howbectl.ok("logs", "-n", namespace, "greedy") == "export 42\n"
    assert "| export 42" in await howbectl.ok("why", "-n", namespace, "pod/greedy")
    await howbectl.ok("delete", "-n", namespace, "pod/greedy")
    assert await howbectl.ok("logs", "-n", namespace, "greedy") == "export 42\n"

    await howbectl.ok("delete", "namespace", namespace)
    await howbectl.ok("create", "namespace", namespace)
    again = await howbectl.run("logs", "-n", namespace, "greedy")
    assert (again.code, again.out, "not found" in again.err) == (1, "", True)


async def test_a_job_that_gives_up_is_explained_by_its_crash(howbectl, namespace):
    template = {"spec": {**pod_spec("echo no table $((6*7)); exit 3"), "restartPolicy": "OnFailure"}}
    await create(howbectl, namespace, "Job", "migrate", {"backoffLimit": 1, "template": template})
    await howbectl.wait_for("condition=Failed", "job/migrate", "-n", namespace)
    said = await howbectl.ok("why", "-n", namespace)
    assert "too many restarts: container c exited with code 3" in said
    assert "| no table 42" in said
    await howbectl.ok("delete", "-n", namespace, "job/migrate")
    await await_pods(howbectl, namespace, 0)
    assert "no table 42" in await howbectl.ok("logs", "-n", namespace, "job/migrate", "--since=1h")
