"""One version on several real engines, with Debian's registry: a login, a moved tag, and its failures."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from itertools import count

import pytest

from cluster.images.published import own_name
from cluster.lab.laboratory import Laboratory
from cluster.registry import PASSWORD, USER, Registry, running_registry
from h9s._pb.core_pb2 import Event, Node, Pod
from h9s._pb.image_pins_pb2 import StandbyImageSet
from h9s.api.images import image_pins
from h9s.api.workloads.pods import is_ready
from h9s.client.client import Client
from tests.builders.images import docker_archive
from tests.e2e.support import ForkedHowbectl, pods_of, until
from tests.lab.applications.images import ONE, SHOP, TWO

_NUMBERS = count()


@pytest.fixture(scope="module")
def registry(lab: Laboratory) -> Iterator[Registry]:
    with running_registry(lab.topology.host_link_address, login=True) as made:
        yield made


@dataclass
class Shop:
    """A namespace whose pods may log in to the registry, and whose Deployment is called `app`."""

    lab: Laboratory
    client: Client
    registry: Registry
    name: str

    async def howbectl(self, *words: str, stdin: str = "") -> str:
        return await ForkedHowbectl(self.lab).ok("-n", self.name, *words, stdin=stdin)

    async def publish(self, version: int) -> str:
        files = {"version": str(version).encode(), "name": self.name.encode()}
        return await asyncio.to_thread(
            self.registry.publish,
            f"{self.name}:stable",
            own_name("busybox:latest"),
            files=files,
            also_for=["s390x"],
        )

    async def deploy(self, image: str, *options: str, **keys: object) -> str:
        service = {
            "image": image,
            "command": ["sleep", "9999"],
            "stop_grace_period": "0s",
            "restart": "always",
        }
        file = json.dumps({"services": {"app": service | keys}})
        return await self.howbectl("stack", "deploy", "-c", "-", *options, self.name, stdin=file)

    async def pod(self, *, but: Pod | None = None) -> Pod:
        found: list[Pod] = []

        async def missing() -> str:
            found[:] = await pods_of(self.client, "", self.name)
            is_new = len(found) == 1 and (but is None or found[0].metadata.uid != but.metadata.uid)
            return "" if is_new and is_ready(found[0]) else str([each.status for each in found])

        await until(missing, "one new pod that is ready")
        return found[0]

    async def version(self) -> int:
        return int(await self.howbectl("exec", (await self.pod()).metadata.name, "--", "cat", "/version"))

    async def standby(self) -> str:
        pod = await self.pod()
        key, found = image_pins.pin_key(pod), list[str]()

        async def missing() -> str:
            sets = (await self.client.list(StandbyImageSet)).items
            found[:] = [
                each.metadata.name
                for each in sets
                if [*image_pins.pin_states(each, key).values()] == [image_pins.PRESENT]
                if each.metadata.name != pod.spec.node_name
            ]
            return "" if found else str(sets)

        await until(missing, "a standby with the image")
        return found[0]

    async def drive_away(self) -> Pod:
        """Replace the pod while its node takes none."""
        old = await self.pod()
        await self.howbectl("cordon", old.spec.node_name)
        try:
            await self.client.delete(Pod, old.metadata.name, self.name)
            return await self.pod(but=old)
        finally:
            await self.howbectl("uncordon", old.spec.node_name)


@pytest.fixture
async def shop(lab: Laboratory, client: Client, registry: Registry) -> AsyncIterator[Shop]:
    registry.switch("on")
    made = Shop(lab, client, registry, f"pins{next(_NUMBERS)}")
    await made.howbectl("create", "namespace", made.name)
    login = (
        f"--docker-server={registry.address}",
        f"--docker-username={USER}",
        f"--docker-password={PASSWORD}",
    )
    await made.howbectl("create", "secret", "docker-registry", "login", *login)
    await made.howbectl(
        "patch", "serviceaccount", "default", "-p", '{"imagePullSecrets": [{"name": "login"}]}'
    )
    yield made
    await made.howbectl("delete", "namespace", made.name, "--wait=false")
    assert not [each for each in (await client.list(Node)).items if each.spec.unschedulable]


async def test_stack_pull_updates_the_image_and_a_restart_or_a_start_does_not(shop: Shop) -> None:
    await shop.deploy(await shop.publish(1))
    assert "app: up to date" in await shop.howbectl("stack", "pull", shop.name)
    await shop.publish(2)
    for commands, version in ((["restart"], 1), (["stop", "start"], 1), (["pull"], 2)):
        before = await shop.pod()
        for command in commands:
            await shop.howbectl("stack", command, shop.name)
        await shop.pod(but=before)
        assert await shop.version() == version


@pytest.mark.parametrize("mode", ["replicated", "global"])
async def test_a_rollback_brings_back_the_image_that_has_lost_its_tag(shop: Shop, mode: str) -> None:
    image = await shop.publish(1)
    node = (await shop.client.list(Node)).items[0].metadata.name
    deploy = {"mode": mode, "placement": {"constraints": [f"node.hostname == {node}"]}}

    async def version() -> str:
        return await shop.howbectl("stack", "exec", "-T", shop.name, "app", "cat", "/version")

    await shop.deploy(image, deploy=deploy)
    await shop.publish(2)
    await shop.howbectl("stack", "pull", "--yes", shop.name)
    await shop.publish(3)
    await shop.deploy(image, "--pull", deploy=deploy, environment={"NEW": "1"})
    assert await version() == "3"
    shop.registry.switch("off")
    try:
        for expected in "21":
            await shop.howbectl("stack", "rollback", shop.name)
            assert await version() == expected
    finally:
        shop.registry.switch("on")


async def test_a_stack_keeps_its_version_until_it_is_told_to_pull(shop: Shop) -> None:
    shop.registry.requests.clear()
    image = await shop.publish(1)
    await shop.deploy(image)
    first, standby = await shop.pod(), await shop.standby()
    addresses = {shop.lab.topology.host(name).address for name in (first.spec.node_name, standby)}
    assert {each.client for each in shop.registry.requests} == addresses
    assert "pulled" not in (await ForkedHowbectl(shop.lab).run("plan", "--any-node")).out

    await shop.publish(2)
    shop.registry.switch("off")
    second = await shop.drive_away()
    assert (second.spec.node_name, await shop.version()) == (standby, 1)
    with pytest.raises(AssertionError, match=r"cannot pull the image of service app: .*connection refused"):
        await shop.deploy(image, "--pull")
    shop.registry.switch("on")
    assert "deployment.apps/app unchanged" in await shop.deploy(image)

    await shop.deploy(image, "--pull")
    third = await shop.pod(but=second)
    assert await shop.version() == 2
    assert "deployment.apps/app unchanged" in await shop.deploy(image, "--pull")
    await shop.publish(3)
    await shop.howbectl("rollout", "restart", "deployment/app")
    fourth = await shop.pod(but=third)
    assert await shop.version() == 3
    await shop.howbectl("rollout", "undo", "deployment/app", "--to-revision=1")
    assert (await shop.pod(but=fourth)).spec.containers[0].image == image
    assert await shop.version() == 1


async def test_an_update_that_fails_goes_back_to_the_image_that_has_lost_its_tag(shop: Shop) -> None:
    image = await shop.publish(1)
    keys = {
        "command": ["sh", "-c", "grep -q 1 /version && exec sleep 9999"],
        "deploy": {"update_config": {"failure_action": "rollback", "monitor": "2s"}},
    }
    await shop.deploy(image, **keys)
    first = await shop.pod()
    await shop.publish(2)
    await shop.deploy(image, "--pull", "--detach", **keys)

    async def missing() -> str:
        reasons = {each.reason for each in (await shop.client.list(Event, shop.name)).items}
        return "" if "RolledBack" in reasons else str(reasons)

    await until(missing, "the rollback")
    await shop.howbectl("rollout", "status", "deployment/app")
    await shop.drive_away()
    assert (await shop.pod(but=first)).status.container_statuses[0].restart_count == 0
    assert await shop.version() == 1


async def test_always_takes_the_new_image_but_waits_for_no_registry_that_fails(shop: Shop) -> None:
    await shop.deploy(await shop.publish(1), pull_policy="always")
    await shop.standby()
    await shop.publish(2)
    for state in ("limited", "off", "stalled", "silent"):
        shop.registry.switch(state)
        await shop.drive_away()
        assert await shop.version() == 1, state
    shop.registry.switch("on")

    async def missing() -> str:
        # A node leaves a registry alone for a while after it was silent.
        await shop.drive_away()
        return "" if await shop.version() == 2 else "it still runs version 1"

    await until(missing, "a pod with the new image")


async def test_a_name_that_is_loaded_again_changes_no_revision(shop: Shop) -> None:
    path = shop.lab.layout.state_dir / "pinned.tar"

    async def load(image) -> None:
        await asyncio.to_thread(path.write_bytes, docker_archive(image))
        await shop.howbectl("image", "load", str(path))

    await load(ONE)
    await shop.deploy(SHOP, command=["/pause"])
    await load(TWO)
    first = await shop.drive_away()
    await shop.howbectl("rollout", "restart", "deployment/app")
    second = await shop.pod(but=first)
    await shop.howbectl("rollout", "undo", "deployment/app")
    third = await shop.pod(but=second)
    ids = [each.status.container_statuses[0].image_id for each in (first, second, third)]
    assert ids == [ONE.id, TWO.id, ONE.id]
    await shop.howbectl("image", "rm", "--force", SHOP)
