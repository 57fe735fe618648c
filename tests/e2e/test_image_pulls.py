"""A stack keeps running while the images of its update cannot be had, with Docker and a real registry."""

from __future__ import annotations

import asyncio
import json
import os
import random
import uuid
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from dataclasses import dataclass

import docker
import pytest

from cluster.images.published import own_name
from cluster.registry import PASSWORD, USER, Registry, running_registry
from tests.e2e.support import Done, ForkedHowbectl, Howbectl, until
from tests.waiting import TIMEOUT_SECONDS

pytestmark = pytest.mark.docker


@dataclass
class Shop:
    """A stack of two services, one of them with a volume. Its registry needs a login."""

    howbectl: Howbectl
    registry: Registry
    name: str

    def image(self, tag: str) -> str:
        return f"{self.registry.address}/{self.name}:{tag}"

    async def publish(self, tag: str, version: int, *, architecture: str = "", ballast: bytes = b"") -> None:
        files = {"version": str(version).encode(), "name": self.name.encode() + ballast}
        source = own_name("busybox:latest")
        await asyncio.to_thread(
            self.registry.publish, f"{self.name}:{tag}", source, files=files, architecture=architecture
        )

    async def run(self, *words: str, stdin: str = "") -> Done:
        return await self.howbectl.run("-n", self.name, *words, stdin=stdin, timeout=3 * TIMEOUT_SECONDS)

    async def ok(self, *words: str) -> str:
        return await self.howbectl.ok("-n", self.name, *words)

    async def deploy(self, tag: str, *options: str, **keys: object) -> Done:
        service = {"image": self.image(tag), "command": "sleep 9999", "stop_grace_period": "0s"}
        services = {"db": service | {"volumes": ["data:/data"]} | keys, "web": service}
        file = json.dumps({"services": services, "volumes": {"data": {}}})
        return await self.run("stack", "deploy", "-c", "-", *options, self.name, stdin=file)

    async def up(self, tag: str, *options: str) -> None:
        done = await self.deploy(tag, *options)
        assert done.code == 0, done.out + done.err

    async def pods(self) -> str:
        """The names of the pods, each with the time of its deletion if it has one."""
        columns = "custom-columns=NAME:.metadata.name,DELETED:.metadata.deletionTimestamp"
        return await self.ok("get", "pods", "-l", "h9s.io/stack", "-o", columns)

    async def version(self) -> int:
        return int(await self.ok("stack", "exec", "-T", self.name, "db", "cat", "/version"))

    async def until_printed(self, text: str, *words: str) -> None:
        async def missing() -> str:
            done = await self.run(*words)
            return "" if text in " ".join((done.out + done.err).split()) else done.out + done.err or "nothing"

        await until(missing, text)


def assert_refused(done: Done, *causes: str) -> None:
    assert done.code == 1, done.out + done.err
    for cause in ("was not changed", *causes):
        assert cause in done.err


@pytest.fixture(scope="module")
def registry() -> Iterator[Registry]:
    with running_registry(login=True) as made:
        yield made
    engine = docker.from_env()
    for image in engine.images.list():
        if any(each.startswith(made.address) for each in (*image.tags, *image.attrs["RepoDigests"])):
            with suppress(docker.errors.APIError):
                image.remove(force=True)
    engine.close()


@pytest.fixture
async def shop(docker_cluster, registry: Registry) -> AsyncIterator[Shop]:
    registry.switch("on")
    made = Shop(ForkedHowbectl(docker_cluster), registry, f"pulls-{uuid.uuid4().hex[:8]}")
    await made.ok("create", "namespace", made.name)
    login = f"--docker-server={registry.address} --docker-username={USER} --docker-password={PASSWORD}"
    await made.ok("create", "secret", "docker-registry", "login", *login.split())
    await made.until_printed("serviceaccount/default", "get", "serviceaccounts", "-o", "name")
    await made.ok("patch", "serviceaccount", "default", "-p", '{"imagePullSecrets": [{"name": "login"}]}')
    await made.publish("1", 1)
    await made.up("1")
    yield made
    await made.run("stack", "rm", "--volumes", made.name)


async def test_an_update_that_cannot_start_changes_nothing_and_its_plan_says_so(shop: Shop) -> None:
    before = await shop.pods()
    await shop.publish("2", 2)
    await shop.publish("other", 3, architecture="ppc64le")
    for options in (["--plan"], ["--dry-run"], []):
        assert_refused(await shop.deploy("typo", *options), shop.image("typo"), "manifest unknown")
        assert_refused(await shop.deploy("other", *options), "built for linux/ppc64le")
    assert "everything would be healthy" in (await shop.deploy("2", "--plan")).out
    assert_refused(await shop.deploy("typo", "--pull"), shop.image("typo"))
    too_large = {"resources": {"reservations": {"memory": "900G"}}}
    assert_refused(await shop.deploy("2", deploy=too_large), "service db", "memory", "short")

    shop.registry.switch("off")
    for options in (["--plan"], []):
        assert_refused(await shop.deploy("2", *options), "connection refused")
    assert (await shop.run("stack", "pull", "--yes", shop.name)).code == 1
    assert await shop.pods() == before
    assert not await shop.ok("get", "imagepulls", "-o", "name")

    shop.registry.switch("on")
    await shop.up("2")
    assert await shop.version() == 2


async def test_a_rollback_needs_no_registry_after_the_tag_has_moved(shop: Shop) -> None:
    await shop.publish("1", 2)
    await shop.ok("stack", "pull", "--yes", shop.name)
    assert await shop.version() == 2
    await shop.publish("1", 3)
    await shop.up("1", "--pull")
    assert await shop.version() == 3
    shop.registry.switch("off")
    await shop.ok("stack", "rollback", shop.name)
    assert await shop.version() == 2


async def test_set_image_leaves_the_old_pod_running_until_the_image_exists(shop: Shop) -> None:
    before = await shop.pods()
    await shop.ok("set", "image", "deployment/db", f"*={shop.image('2')}")
    for words in (("rollout", "status", "deployment/db"), ("why", "deployment/db")):
        await shop.until_printed(f"cannot pull image {shop.image('2')}", *words)
    assert await shop.pods() == before
    await shop.publish("2", 2)
    await shop.until_printed("successfully rolled out", "rollout", "status", "deployment/db")
    assert await shop.version() == 2


async def test_a_slow_download_shows_its_progress_while_the_old_pods_run(shop: Shop) -> None:
    before = await shop.pods()
    await shop.publish("2", 2, ballast=random.Random(0).randbytes(4 << 20))
    shop.registry.switch("stalled")
    async with asyncio.TaskGroup() as group:
        deploying = group.create_task(shop.deploy("2"))
        await shop.until_printed("of 4.2MB", "get", "imagepulls")
        assert await shop.pods() == before
        shop.registry.switch("on")
    assert deploying.result().code == 0, deploying.result().err
    assert await shop.version() == 2


#: Version 2 damages the data and exits. No version starts on damaged data.
_SCRIPT = "test ! -e /data/damage; if grep 2 /version; then touch /data/damage; exit 2; fi; sleep 9999"
MIGRATES = ["sh", "-ec", _SCRIPT]


async def test_a_rollback_of_the_stack_does_not_end_on_the_version_that_was_rolled_back(shop):
    await shop.publish("good", 1)
    await shop.publish("bad", 2)
    keys = {"command": MIGRATES, "deploy": {"update_config": {"failure_action": "rollback"}}}
    assert (await shop.deploy("good", **keys)).code == 0
    done = await shop.deploy("bad", **keys)
    assert (done.code, "the update was rolled back" in done.err) == (1, True), done.err
    await shop.until_printed("may not read data that the newer one has changed", "why", f"stack/{shop.name}")

    done = await shop.run("stack", "rollback", shop.name, "--with-data", "-y")
    assert done.code == 0, done.out + done.err
    assert await shop.version() == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="only root enforces network policies")
async def test_an_image_that_has_failed_its_rehearsal_is_not_taken_unasked(shop):
    await shop.publish("stable", 1)
    assert (await shop.deploy("stable", command=MIGRATES)).code == 0
    before = await shop.pods()
    await shop.publish("stable", 2)
    done = await shop.deploy("stable", "--pull", "--rehearse-only", command=MIGRATES)
    assert (done.code, "service db: in the rehearsal" in done.err) == (1, True), done.err

    done = await shop.deploy("stable", command=MIGRATES)
    assert (done.code, "the last update did not pass its rehearsal" in done.err) == (1, True), done.err
    assert await shop.pods() == before
