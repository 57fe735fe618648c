import asyncio
import errno
from types import SimpleNamespace
from typing import Any

from h9s.config import ClientConfig
from h9s.machine.controller import admin_config
from h9s.machine.controller.admin_config import AdminConfigUpdater

CONFIG = ClientConfig(servers=("10.0.0.1:7400",), ca=b"old\n", certificate=b"mine\n", key=b"key\n")


def test_the_file_follows_the_members_and_keeps_the_rest(tmp_path):
    path = tmp_path / "howbectl.yaml"
    CONFIG.save(path)
    client: Any = SimpleNamespace(config=SimpleNamespace(ca=b"old\nnew\n"))
    updater = AdminConfigUpdater(client, path, virtual_address="10.0.0.9:7400")
    updater.update(["10.0.0.1:7400", "10.0.0.2:7400"])
    found = ClientConfig.load(path)
    assert found.servers == ("10.0.0.9:7400", "10.0.0.1:7400", "10.0.0.2:7400")
    assert (found.ca, found.certificate, found.key) == (b"old\nnew\n", b"mine\n", b"key\n")
    written = path.stat().st_mtime_ns
    updater.update(["10.0.0.1:7400", "10.0.0.2:7400"])
    assert path.stat().st_mtime_ns == written


async def test_a_full_disk_does_not_end_the_machine_controller(tmp_path, monkeypatch, caplog):
    path = tmp_path / "howbectl.yaml"
    CONFIG.save(path)
    status = SimpleNamespace(leader_id="m1", replicas=[SimpleNamespace(api_address="10.0.0.2:7400")])
    rounds = []

    async def cluster_status():
        rounds.append(1)
        return status

    def refuse(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    client: Any = SimpleNamespace(config=SimpleNamespace(ca=b"old\n"), cluster_status=cluster_status)
    monkeypatch.setattr(ClientConfig, "save", refuse)
    monkeypatch.setattr(admin_config, "_INTERVAL_SECONDS", 0)
    task = asyncio.create_task(AdminConfigUpdater(client, path).run())
    while len(rounds) < 3:
        await asyncio.sleep(0)
    assert not task.done()
    task.cancel()
    assert [record.message.endswith("No space left on device") for record in caplog.records] == [True]


async def test_a_replica_that_knows_no_members_yet_leaves_the_file_as_it_is(tmp_path):
    path = tmp_path / "howbectl.yaml"
    CONFIG.save(path)
    asked = asyncio.Event()

    async def cluster_status():
        asked.set()
        return SimpleNamespace(leader_id="m1", replicas=[])

    client: Any = SimpleNamespace(config=SimpleNamespace(ca=b"old\n"), cluster_status=cluster_status)
    task = asyncio.create_task(AdminConfigUpdater(client, path).run())
    await asked.wait()
    task.cancel()
    assert ClientConfig.load(path).servers == CONFIG.servers
