"""A restore brings a stack's history back with its objects, and a copy is never deployed like its original.

The apiserver, the controllers and the restore are real. The backups are in memory, and have no volumes.
"""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any, cast

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupRestoreSpec, ClusterBackup, ClusterBackupSpec
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Namespace
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s.api.stacks.stack_history import HISTORY_LABEL
from h9s.apiserver.secret_encryption import SecretKey, save_keys
from h9s.backups.restore import Restoration
from h9s.backups.state import OBJECTS, SECRET_KEYS, SavedState
from h9s.client.reporter import Reporter
from h9s.errors import RefusedError
from h9s.files.state_snapshot import MAGIC, encode_frame
from h9s.stacks.deploying.deploy import deploy
from h9s.stacks.deploying.request import Caller
from h9s.stacks.deploying.stored import request_for_content
from h9s.stacks.history import storage
from h9s.stacks.members import Stack
from tests.integration.controllers.stack_site import Site, stack_site

SHOP = """\
services:
  web:
    image: web:1
    ports: ["8080:80"]
    x-h9s-host: shop.test
    environment: {PASSWORD: "${PASSWORD}"}
  db:
    image: db:1
    ports: [{target: 5432, published: 5432, mode: host}]
"""
CACHE = "  cache: {image: 'cache:1'}\n"


class Backup:
    """The target of the one backup, which is called `monday`."""

    reading = nullcontext

    def __init__(self, site: Site) -> None:
        self._site, self._admin = site, site.admin
        self._restores = 0

    async def take(self) -> None:
        frames = [encode_frame(record) async for record in self._admin.backup()]
        save_keys(keys := self._site.folder / SECRET_KEYS, [SecretKey("test", bytes(32))])
        self._state = SavedState({OBJECTS: b"".join([MAGIC, *frames]), SECRET_KEYS: keys.read_bytes()})
        spec = ClusterBackupSpec(target_name="target")
        await self._admin.create(ClusterBackup(metadata=ObjectMeta(name="monday"), spec=spec))

    async def state_of(self, _backup: object) -> SavedState:
        return self._state

    async def restore(self, *, phase: str = "Succeeded", **options: Any) -> str:
        """Return the plan and the message of a restore of the namespace `shop`."""
        self._restores += 1
        name = f"restore-{self._restores}"
        spec = BackupRestoreSpec(backup_name="monday", namespace="shop", confirmed=True, **options)
        order = await self._admin.create(BackupRestore(metadata=ObjectMeta(name=name), spec=spec))
        await Restoration(self._admin, order, {"target": cast("Any", self)}).run()
        status = (await self._admin.get(BackupRestore, name)).status
        assert status.phase == phase, status.message
        return "\n".join([*status.steps, status.message])


@pytest.fixture
async def site(tmp_path):
    async with stack_site(tmp_path) as made:
        yield made


async def deploy_each(site, *passwords, compose=SHOP):
    for password in passwords:
        site.write(compose, PASSWORD=password)
        await site.deploy()


async def backup_of(site, *passwords):
    await deploy_each(site, *passwords)
    backup = Backup(site)
    await backup.take()
    return backup


async def remove(site):
    await site.run("stack rm shop")
    await site.plane.until(lambda: all(it.metadata.name != "shop" for it in site.plane.all(Namespace)))


async def running_password(site):
    web = await site.admin.get(Deployment, "web", "shop")
    (variable,) = [each for each in web.spec.template.spec.containers[0].env if each.name == "PASSWORD"]
    reference = variable.value_from.secret_key_ref
    return (await site.admin.get(Secret, reference.name, "shop")).data[reference.key].decode()


@pytest.mark.parametrize("stack", ["", "shop"], ids=["namespace", "stack"])
async def test_a_lost_stack_comes_back_with_its_history_and_can_be_rolled_back(site, stack):
    backup = await backup_of(site, "first", "second")
    saved = await site.history()
    await remove(site)
    await backup.restore(stack=stack)
    assert (await site.history(), await site.gap()) == (saved, [])
    assert await site.stored("PASSWORD") == {1: "first", 2: "second"}

    templates = await site.templates()
    await site.run("stack redeploy shop")
    assert (await site.templates(), await site.numbers()) == (templates, [1, 2])
    await site.run("stack rollback shop")
    assert await running_password(site) == "first"


async def test_a_restore_over_a_newer_history_is_a_new_revision(site):
    backup = await backup_of(site, "first", "second")
    await deploy_each(site, "third", compose=SHOP + CACHE)
    assert "it would replace" in await backup.restore(phase="Failed")

    assert "history of stack shop: it is then at revision 4" in await backup.restore(existing="Replace")
    assert await site.stored("PASSWORD") == {1: "first", 2: "second", 3: "third", 4: "second"}
    last = (await site.history()).revisions[-1]
    assert (last.action, last.restored, last.orphans) == ("Restore", 2, ["cache"])
    assert (await running_password(site), await site.gap()) == ("second", [])

    assert "history" not in await backup.restore(existing="Replace")
    await site.run("stack rollback shop --to 3")
    assert (await running_password(site), await site.numbers()) == ("third", [1, 2, 3, 4, 5])


async def test_a_history_that_is_kept_gets_nothing_from_the_backup(site):
    backup = await backup_of(site, "first")
    await remove(site)
    await deploy_each(site, "other")
    history = await site.history()
    assert "keep the history of stack shop" in await backup.restore(existing="Keep")
    assert (await site.history(), await running_password(site)) == (history, "other")
    assert len(await storage.list_content_secrets(site.admin, Stack("shop", "shop"))) == 1


async def test_a_stack_that_has_begun_again_keeps_its_numbers_and_gets_its_old_password_back(site):
    backup = await backup_of(site, "first")
    await remove(site)
    await deploy_each(site, "other")
    before = await site.templates()

    assert "lack these of the backup's revisions: 1" in await backup.restore(existing="Replace")
    assert await site.stored("PASSWORD") == {1: "other", 2: "first"}
    assert (await running_password(site), await site.gap()) == ("first", [])
    after = await site.templates()
    assert (after["web"] == before["web"], after["db"] == before["db"]) == (False, True)

    await site.run("stack rollback shop --to 1")
    assert await running_password(site) == "other"


async def test_revisions_that_leave_the_history_are_named_and_an_old_one_gets_its_files_back(site):
    backup = await backup_of(site, "first")
    for number in range(2, 12):
        site.write(SHOP, PASSWORD=f"later-{number}")
        await site.deploy("-d")
    plan = await backup.restore(existing="Replace")
    assert "lack these of its present revisions: 2\n" in plan
    stored = await site.stored("PASSWORD")
    assert (list(stored), stored[12]) == (list(range(3, 13)), "first")


async def test_a_change_by_hand_before_the_backup_is_still_one_and_a_later_one_is_undone(site):
    await deploy_each(site, "first")
    await site.run("set image -n shop deployment/db db=db:2")
    backup = await backup_of(site)
    await site.run("set image -n shop deployment/web web=web:2")
    await backup.restore(existing="Replace")
    await backup.restore(copy_to="copy")
    assert await site.numbers() == [1]
    assert await site.gap() == await site.gap("copy") == ["deployment.apps/db was changed"]


async def test_a_damaged_record_is_replaced(site):
    backup = await backup_of(site, "first")
    await site.run("""patch -n shop configmap shop-stack-history -p '{"data": {"history-v1.json": "{"}}'""")
    await backup.restore(existing="Replace")
    assert await site.stored("PASSWORD") == {1: "first"}


async def test_a_backup_of_the_last_release_restores_as_before(site):
    site.write(SHOP.replace("    x-h9s-host: shop.test\n", ""), PASSWORD="first")
    await site.deploy(released=True)
    backup = await backup_of(site)
    saved = {name: template for name, (_, template) in (await site.templates()).items()}
    await site.deploy()

    assert "history" not in await backup.restore(existing="Replace") + await backup.restore(copy_to="copy")
    assert {name: template for name, (_, template) in (await site.templates()).items()} == saved
    assert (await site.numbers(), await site.numbers("copy")) == ([1], [])


async def require_isolation(site):
    assert not (await site.admin.list(Ingress, "copy")).items
    assert {each.spec.type for each in (await site.admin.list(Service, "copy")).items} == {"ClusterIP"}
    for each in (await site.admin.list(Deployment, "copy")).items:
        assert not any(port.host_port for port in each.spec.template.spec.containers[0].ports)


@pytest.mark.parametrize("stack", ["", "shop"], ids=["namespace", "stack"])
async def test_a_copy_has_the_history_and_is_not_deployed_from_it(site, stack):
    backup = await backup_of(site, "first", "second")
    plan = await backup.restore(copy_to="copy", stack=stack)
    assert [line for line in plan.splitlines() if "-history" in line] == [
        "create configmap/shop-stack-history"
    ]
    assert "copied from namespace shop" in await site.run("stack history shop -n copy")
    assert "x-h9s-host: shop.test" in await site.run("stack config shop -n copy")
    assert await site.stored("PASSWORD", "copy") == {1: "first", 2: "second"}
    assert {each.copied_from for each in (await site.history("copy")).revisions} == {"shop"}
    assert await site.gap("copy") == []
    versions = await site.versions("copy")

    for command in ("redeploy", "redeploy --force", "rollback", "rollback --to 1"):
        assert "restored copy from namespace shop" in await site.refusal(f"stack {command} shop -n copy")
    assert "Skipped shop -n copy" in await site.run("stack redeploy --all --force")
    copy = Stack("shop", "copy")
    content = await storage.read_content(site.admin, copy, (await site.history("copy")).revisions[-1])
    with pytest.raises(RefusedError, match="restored copy"):
        await deploy(site.admin, await request_for_content(site.admin, copy, content), Caller(Reporter()))
    assert await site.versions("copy") == versions
    await require_isolation(site)


async def test_a_copy_that_is_deployed_from_a_folder_does_not_roll_back_to_the_original(site):
    backup = await backup_of(site, "first")
    await backup.restore(copy_to="copy")
    site.write("services: {web: {image: 'web:2'}}")
    assert "is a restored copy from namespace shop" in await site.deploy("--prune -n copy")
    await site.run("stack redeploy shop -n copy")
    assert "restored copy" in await site.refusal("stack rollback shop -n copy --to 1")
    await require_isolation(site)


async def test_a_record_that_the_last_release_has_copied_is_known_as_a_copy(site):
    await deploy_each(site, "first")
    await site.run("create namespace copy")
    (record,) = (await site.admin.list(ConfigMap, "shop", label_selector=HISTORY_LABEL)).items
    metadata = ObjectMeta(name=record.metadata.name, namespace="copy", labels=record.metadata.labels)
    await site.admin.create(ConfigMap(metadata=metadata, data=record.data))
    assert "restored copy from namespace shop" in await site.refusal("stack redeploy --force shop -n copy")
