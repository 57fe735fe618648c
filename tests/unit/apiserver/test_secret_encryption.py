"""Secrets are in no store, log, history or backup as they are."""

import asyncio
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import api_pb2, config_pb2, core_pb2, log_pb2
from h9s.api.objects import from_object
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.reads.listing import fill_page
from h9s.apiserver.reads.selection import ObjectCache, select
from h9s.apiserver.reads.watch_hub import WatchHub
from h9s.apiserver.secret_encryption import NO_ENCRYPTION, SecretEncryption, SecretKey, add_key, load_keys
from h9s.client.operations import check, create, delete, update
from h9s.clock import SystemClock
from h9s.errors import ForbiddenError, InternalError, RefusedError, UnavailableError, UsageError
from h9s.store.model import KeyValue
from tests.builders.leases import lease
from tests.builders.metadata import meta, namespace
from tests.unit.apiserver.support import ADMIN, NODE_1, OPERATOR, Cluster, virtual

OLD, NEW = SecretKey("old", b"o" * 32), SecretKey("new", b"n" * 32)
KEY = "/core/Secret/default/password"
WORD = b"correct horse"


def encryption(*keys: SecretKey) -> SecretEncryption:
    return SecretEncryption(keys, rng=random.Random(1))


def secret(word: bytes = WORD, **labels: str) -> config_pb2.Secret:
    made = config_pb2.Secret(metadata=meta("password", "default", labels=labels), data={"word": word})
    made.metadata.annotations["kept-by-apply"] = word.decode()
    return made


def encrypted(by: SecretEncryption, value: bytes, key: str = KEY) -> KeyValue:
    transaction = log_pb2.Transaction()
    transaction.mutations.add(key=key, value=value)
    by.encrypt_transaction(transaction)
    return KeyValue(key, transaction.mutations[0].value, 1, 1)


async def cluster_with(*keys: SecretKey) -> Cluster:
    cluster = Cluster()
    cluster.committer = Committer(
        cluster.store, clock=cluster.clock, rng=random.Random(1), encryption=encryption(*keys)
    )
    await cluster.commit(create(namespace("default")))
    return cluster


class TestEnvelope:
    @given(st.binary(max_size=200))
    def test_an_encrypted_value_can_be_decrypted_and_is_not_visible(self, value):
        found = encrypted(encryption(NEW), value)
        assert encryption(NEW).decrypt(found).value == value
        # Before it stands, in clear, what it is and by which key.
        hidden = found.value.partition(b"\x00")[2]
        assert len(value) < 4 or value not in hidden

    def test_the_same_value_never_looks_the_same(self):
        by = encryption(NEW)
        assert encrypted(by, WORD).value != encrypted(by, WORD).value

    def test_other_kinds_are_left_as_they_are(self):
        key = "/core/ConfigMap/default/password"
        assert encrypted(encryption(NEW), WORD, key).value == WORD

    def test_the_first_key_encrypts_and_all_of_them_decrypt(self):
        before = encrypted(encryption(OLD), WORD)
        assert encryption(NEW, OLD).decrypt(before).value == WORD
        assert encryption(OLD, NEW).decrypt(encrypted(encryption(NEW, OLD), WORD)).value == WORD

    def test_a_replica_without_the_key_says_which(self):
        with pytest.raises(UnavailableError, match=r'"old".*does not have'):
            encryption(NEW).decrypt(encrypted(encryption(OLD), WORD))
        with pytest.raises(UnavailableError, match="secretKeys"):
            NO_ENCRYPTION.decrypt(encrypted(encryption(OLD), WORD))

    def test_another_key_with_the_same_id_is_reported(self):
        with pytest.raises(InternalError, match="another key"):
            encryption(SecretKey("old", b"x" * 32)).decrypt(encrypted(encryption(OLD), WORD))

    def test_a_value_belongs_to_its_object(self):
        moved = encrypted(encryption(NEW), WORD)._replace(key="/core/Secret/default/other")
        with pytest.raises(InternalError):
            encryption(NEW).decrypt(moved)

    def test_without_a_key_nothing_is_stored(self):
        with pytest.raises(RefusedError, match="secretKeys"):
            encrypted(NO_ENCRYPTION, WORD)


class TestStore:
    @virtual
    async def test_the_store_and_its_history_never_hold_a_secret(self):
        cluster = await cluster_with(NEW)
        await cluster.commit(create(secret()))
        await cluster.commit(update(secret(WORD, a="b")))
        await cluster.commit(delete(secret()))
        changes = [change for _, changes in cluster.store.changes(0) for change in changes]
        values = [value.value for change in changes for value in change[2:] if isinstance(value, KeyValue)]
        assert sum(b"h9s:sealed" in value for value in values) == 4
        assert not [value for value in values if WORD in value]

    @virtual
    async def test_its_writer_gets_it_back(self):
        cluster = await cluster_with(NEW)
        assert (await cluster.commit_one(create(secret()))).data["word"] == WORD
        assert (await cluster.commit_one(update(secret(b"other")))).data["word"] == b"other"
        assert (await cluster.commit_one(delete(secret()))).data["word"] == b"other"

    @virtual
    async def test_an_update_that_changes_nothing_makes_no_revision(self):
        cluster = await cluster_with(NEW)
        await cluster.commit(create(secret()))
        before = cluster.store.revision
        await cluster.commit(update(secret()))
        assert cluster.store.revision == before

    @virtual
    async def test_unless_it_is_under_another_key_than_the_one_of_today(self):
        cluster = await cluster_with(OLD)
        await cluster.commit(create(secret()))
        cluster.committer.builder._encryption = encryption(NEW, OLD)
        before = cluster.store.revision
        written = await cluster.commit_one(update(secret()))
        assert written.metadata.resource_version == str(before + 1)
        found = cluster.store.view().get(KEY)
        assert found is not None
        assert encryption(NEW).decrypt(found).mod_revision == before + 1
        await cluster.commit(update(secret()))
        assert cluster.store.revision == before + 1

    @virtual
    async def test_a_retry_is_told_what_was_stored(self):
        cluster = await cluster_with(NEW)
        request = cluster.request(create(secret()))
        await cluster.send(request)
        await cluster.commit(update(secret(b"other")))
        again = await cluster.send(request)
        assert again.replayed
        found = from_object(again.objects[0])
        assert isinstance(found, config_pb2.Secret)
        assert found.data["word"] == WORD
        cluster.store.archive_all()
        old = from_object((await cluster.send(request)).objects[0])
        assert isinstance(old, config_pb2.Secret)
        assert old.data["word"] == WORD

    @pytest.mark.parametrize("late", [False, True])
    @virtual
    async def test_an_id_that_is_used_again_opens_nothing(self, late):
        cluster = await cluster_with(NEW)
        await cluster.commit(create(secret()))
        event = core_pb2.Event(metadata=meta("e", "default"))
        request = cluster.request(create(event))
        await cluster.send(request, caller=NODE_1)
        if late:
            cluster.store.archive_all()
        for op in (delete(secret()), update(secret(b"other")), check(secret())):
            for operations in ([op], [create(event), op]):
                again = cluster.request(*operations)
                again.request_id.CopyFrom(request.request_id)
                with pytest.raises(ForbiddenError, match="secrets") as caught:
                    await cluster.send(again, caller=NODE_1)
                assert caught.value.operation == len(operations) - 1

    @virtual
    async def test_an_id_that_is_under_way_tells_nobody_else(self):
        cluster = await cluster_with(NEW)
        request = cluster.request(create(secret()))
        cluster.store.hold()
        mine = asyncio.ensure_future(cluster.send(request))
        await asyncio.sleep(0)
        with pytest.raises(ForbiddenError, match="another caller"):
            await cluster.send(request, caller=NODE_1)
        cluster.store.release()
        assert (await mine).objects

    @virtual
    async def test_lists_and_watches_show_it_and_select_by_what_is_in_it(self):
        cluster = await cluster_with(NEW)
        hub = WatchHub(cluster.store, bookmark_seconds=1.0, encryption=encryption(NEW))
        chosen = select(
            api_pb2.ObjectKey(kind="Secret", namespace="default"),
            labels="a=b",
            fields="type=Opaque",
            caller=ADMIN,
            objects=ObjectCache(),
        )
        await cluster.commit(create(secret(a="b")))
        await cluster.commit(update(secret(b"other")))
        page = api_pb2.ListResponse()
        await fill_page(page, cluster.store.view(), chosen, after="", limit=0, encryption=encryption(NEW))
        assert not page.objects
        hub.revision = cluster.store.revision
        with hub.watch(chosen, after_revision=1, previous=True) as watcher:
            events = (await watcher.next()).events
        added, removed = (from_object(event.object) for event in events)
        assert isinstance(added, config_pb2.Secret)
        assert isinstance(removed, config_pb2.Secret)
        assert (added.data["word"], removed.data["word"]) == (WORD, WORD)
        assert events[1].type == api_pb2.WatchEvent.DELETED

    @virtual
    async def test_components_that_follow_all_kinds_do_without(self):
        cluster = await cluster_with(OLD)
        hub = WatchHub(cluster.store, bookmark_seconds=1.0, encryption=encryption(NEW))
        await cluster.commit(create(secret()), create(lease()))
        await cluster.commit(update(secret(b"other")), update(lease(holder="a")))
        hub.revision = cluster.store.revision
        for caller in (OPERATOR, NODE_1):
            chosen = select(api_pb2.ObjectKey(), labels="", fields="", caller=caller, objects=ObjectCache())
            with hub.watch(chosen, after_revision=1, previous=True) as watcher:
                events = (await watcher.next()).events
            assert [from_object(event.object).metadata.name for event in events] == ["lock", "lock"]
            page = api_pb2.ListResponse()
            view = cluster.store.view()
            await fill_page(page, view, chosen, after="", limit=0, encryption=encryption(NEW))
            assert "password" not in [from_object(found).metadata.name for found in page.objects]

    @virtual
    async def test_without_a_key_all_else_goes_on(self):
        cluster = await cluster_with()
        await cluster.commit(create(lease()))
        with pytest.raises(RefusedError, match="new-secret-key"):
            await cluster.commit(create(secret()))


class TestFile:
    def test_keys_are_added_at_the_end_and_kept(self, tmp_path):
        path = tmp_path / "keys.yaml"
        rng = random.Random(1)
        made = [add_key(path, clock=SystemClock(), rng=rng) for _ in range(2)]
        assert list(load_keys(path)) == made
        assert made[0].id != made[1].id
        assert path.stat().st_mode & 0o077 == 0

    @pytest.mark.parametrize(
        ("text", "message"),
        [
            ("", "expected a list"),
            ("keys: []", "at least one"),
            ("keys: [{id: a}]", "an id and a key"),
            ("keys: [{id: a b, key: x}]", "id: expected"),
            ("keys: [{id: a, key: '%'}]", "base64"),
            ("keys: [{id: a, key: YWJj}]", "expected 32 bytes, found 3"),
            (f"keys: [{{id: a, key: {'YWFh' * 10}YWE=}}, {{id: a, key: {'YWFh' * 10}YWE=}}]", "twice"),
        ],
    )
    def test_what_is_wrong_is_said(self, tmp_path, text, message):
        path = tmp_path / "keys.yaml"
        path.write_text(text)
        with pytest.raises(UsageError, match=message):
            load_keys(path)

    def test_a_file_that_is_missing_is_said(self, tmp_path):
        with pytest.raises(UsageError, match="cannot read"):
            load_keys(tmp_path / "none.yaml")
