"""`howbectl notify --save`, and the notifier of a server that follows it."""

import asyncio
import random
import re
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from h9s import pki
from h9s._pb.cluster_backups_pb2 import BackupTarget, BackupTargetSpec
from h9s._pb.config_pb2 import Secret
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.cluster.notifications import NAME, NAMESPACE
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.config import ClientConfig
from h9s.notifier import saved
from h9s.notifier.destinations import Recipient
from h9s.notifier.follower import Follower
from h9s.notifier.observer import Observer
from h9s.settings import table
from tests.mail_server import mail_server, text_of
from tests.waiting import until


@asynccontextmanager
async def webhook():
    received = []

    async def take(request):
        received.append((await request.json())["text"])
        return web.Response()

    async with RawTestServer(take) as server:
        yield str(server.make_url("/credential")), received


def as_admin(config):
    return Client(ClientConfig.load(config), clock=SystemClock(), rng=random.Random())


def as_notifier(config, **changes):
    ca = pki.Credential.load(config.with_name("ca.crt"), config.with_name("ca.key"))
    own = pki.issue(ca, common_name="h1.notifier", organization=pki.ROLE_COMPONENT)
    changed = replace(ClientConfig.load(config), certificate=own.certificate, key=own.key, **changes)
    return Client(changed, clock=SystemClock(), rng=random.Random())


@asynccontextmanager
async def following(config, copy, **changes):
    """Runs a server's notifier, and yields an administrator's client."""
    async with as_admin(config) as client, as_notifier(config, **changes) as notifier:
        task = asyncio.create_task(Follower(notifier, machine="h1", copy=copy).run())
        try:
            yield client
            assert not task.done()
        finally:
            await cancel_and_wait(task)


async def test_a_server_follows_the_setting_and_outlives_a_bad_one(config, run, tmp_path, caplog):
    caplog.set_level("INFO", "h9s")
    copy = tmp_path / "copy"
    async with webhook() as (url, received), following(config, copy) as client:
        await client.create(Secret(metadata=ObjectMeta(name=NAME, namespace=NAMESPACE)))
        await until(lambda: "the notifier has stopped" in caplog.text)
        said = await asyncio.to_thread(run, f"notify --webhook {url} --after 0s --name lab --save")
        assert "servers that send them: h1" in said
        assert table.Notifications.of(Secret.FromString(copy.read_bytes())) == table.Notifications(
            url, 0, "lab"
        )
        assert copy.stat().st_mode & 0o777 == 0o600

        target = await client.create(
            BackupTarget(metadata=ObjectMeta(name="away"), spec=BackupTargetSpec(url="/backups"))
        )
        for due, text in (
            (1, "last proven never; a proven backup is overdue"),
            (0, "away/proven is healthy again"),
        ):
            target.status.proven_due_time.seconds = due
            target = await client.update_status(target)
            await until(lambda: received)
            assert text in received.pop()

        await asyncio.to_thread(run, "notify --remove")
        await until(lambda: not copy.exists())
        assert not (await client.list(Lease, "h9s-system")).items
    logged = caplog.text
    assert "set it again with" in logged
    assert "credential" not in logged + said


async def test_a_server_lists_the_cluster_again_only_after_a_change_that_is_no_lease(config, monkeypatch):
    async with as_admin(config) as client, as_notifier(config) as notifier:
        observer = Observer(notifier, namespace="", warn=pytest.fail, on_server=True)
        listed, real = [], notifier.list

        async def counted(cls, *arguments, **options):
            listed.append(cls)
            return await real(cls, *arguments, **options)

        async def lists_nothing():
            listed.clear()
            await client.create(Lease(metadata=ObjectMeta(generate_name="lock-", namespace="default")))
            await observer.observe()
            return not listed

        monkeypatch.setattr(notifier, "list", counted)
        # The apiserver may still be creating its own objects.
        await until(lists_nothing)
        await client.create(BackupTarget(metadata=ObjectMeta(name="new"), spec=BackupTargetSpec(url="/b")))
        for _ in range(2):
            assert ("BackupTarget", "", "new") in (await observer.observe()).existing


@pytest.mark.slow
async def test_a_server_that_starts_without_the_cluster_reports_that(config, tmp_path):
    async with webhook() as (url, received):
        (tmp_path / "copy").write_bytes(table.Notifications(url, 0, "lab").as_object().SerializeToString())
        async with following(config, tmp_path / "copy", servers=("127.0.0.1:1",)):
            await until(lambda: received)
    assert received[0].startswith("[lab] Cluster lab is not responding")


async def test_the_advice_to_try_a_saved_webhook_works(run):
    async with webhook() as (url, received):
        document = f"notifications: {{webhook: '{url}'}}"
        await asyncio.to_thread(run, "cluster settings apply -f -", stdin=document)
        await asyncio.to_thread(run, table.Notifications.note.split("`")[1].removeprefix("howbectl "))
    assert received == ["This is a test message from howbectl notify."]


async def test_recipients_are_kept_beside_the_webhook_and_one_that_fails_holds_up_no_other(
    config, run, tmp_path
):
    dead = "ntfy://127.0.0.1:1/s3cret?mode=private"
    with mail_server("me", "s3cret") as mail:
        mailbox = f"mailto://{mail.address}?user=me&pass=s3cret&from=h9s@example.org&to=team@example.org"
        async with webhook() as (url, received), following(config, tmp_path / "copy") as client:
            await asyncio.to_thread(run, f"notify --webhook {url} --after 0s --name lab --save")
            (tmp_path / "urls").write_text(f"\ufeff# ours\r\n{mailbox}\r\n\r\n{dead}")
            said = await asyncio.to_thread(run, f"notify --recipient-file {tmp_path}/urls --save")
            assert "e-mail to team@example.org, ntfy at 127.0.0.1:1 (--name lab, --after 0s)" in said

            target = await client.create(
                BackupTarget(metadata=ObjectMeta(name="late"), spec=BackupTargetSpec(url="/late"))
            )
            target.status.proven_due_time.seconds = 1
            await client.update_status(target)
            await until(lambda: received and mail.messages)
            await until(lambda: saved.failure_of(client, Recipient(dead)))
            assert (len(received), len(mail.messages)) == (1, 1)
            assert "a proven backup is overdue" in text_of(mail.messages[0])

            (id_,) = re.findall(r"(\w+)  ntfy", said)
            said += await asyncio.to_thread(run, f"notify --remove-recipient {id_}")
            said += await asyncio.to_thread(run, f"notify --webhook {url}2 --save")
            setting = saved.setting_in(await saved.read_secret(client))
            await asyncio.to_thread(run, "notify --remove")
            await client.delete(BackupTarget, "late")
    assert setting == table.Notifications(f"{url}2", recipients=(mailbox,))
    assert "s3cret" not in said


async def test_saving_repairs_an_invalid_setting_and_keeps_its_destinations(config):
    old, new = "ntfy://127.0.0.1:1/old", "ntfy://127.0.0.1:1/new"
    secret = table.Notifications("http://127.0.0.1:1/hook", recipients=(old,)).as_object()
    secret.data["after"] = b"two minutes"
    async with as_admin(config) as client:
        await client.create(secret)
        await saved.change(client, lambda setting: saved.with_destination(setting, Recipient(new)))
        repaired = saved.setting_in(await saved.read_secret(client))
        await client.delete(Secret, NAME, NAMESPACE)
    assert (repaired.url, repaired.recipients) == ("http://127.0.0.1:1/hook", (old, new))


HOOK, OLD = "http://127.0.0.1:1/hook", "ntfy://127.0.0.1:1/old?mode=private"


@pytest.mark.parametrize(
    ("key", "stored", "webhook", "kept"),
    [
        ("recipients", b"s3cret" * 100_000, HOOK, ()),
        ("recipients", b"s3cret\xff", HOOK, ()),
        ("recipients", f"{OLD} tgram:/s3cret/1".encode(), HOOK, (OLD,)),
        ("webhook", b"htp://s3cret", "", (OLD,)),
        ("after", b"s3cret", HOOK, (OLD,)),
    ],
    ids=["too long", "no text", "one bad recipient", "bad webhook", "bad duration"],
)
async def test_saving_over_an_invalid_entry_keeps_the_rest_and_warns(
    config, howbectl, tmp_path, key, stored, webhook, kept
):
    secret = table.Notifications(HOOK, cluster="lab", recipients=(OLD,)).as_object()
    secret.data[key] = stored
    (tmp_path / "urls").write_text(new := "ntfy://127.0.0.1:1/new?mode=private")
    async with following(config, tmp_path / "copy") as client:
        await client.create(secret)
        result = await asyncio.to_thread(howbectl, f"notify --recipient-file {tmp_path}/urls --save")
        repaired = saved.setting_in(await saved.read_secret(client))
        await client.delete(Secret, NAME, NAMESPACE)
    assert (repaired.url, repaired.recipients, repaired.cluster) == (webhook, (*kept, new), "lab")
    assert "set it again" not in result.stderr
    assert result.exit_code == 0
    assert "the earlier setting was invalid" in result.stderr
    assert "s3cret" not in result.stdout + result.stderr
