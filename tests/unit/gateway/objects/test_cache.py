from __future__ import annotations

from h9s._pb import api_pb2, config_pb2, meta_pb2
from h9s.api.objects import decode, to_any
from h9s.gateway.objects.cache import SerializationCache
from h9s.gateway.resources import RESOURCES

MAPS = RESOURCES["v1", "configmaps"]


def stored(name, revision, value=""):
    message = config_pb2.ConfigMap(metadata=meta_pb2.ObjectMeta(name=name, uid=name), data={"key": value})
    return api_pb2.Object(value=to_any(message), mod_revision=revision)


def test_only_the_latest_version_of_an_existing_object_stays():
    cache = SerializationCache(max_outdated_bytes=0)
    _, latest, _ = (cache.get(MAPS, stored("a", revision)) for revision in (1, 3, 2))
    assert (len(cache), cache.get(MAPS, stored("a", 3))) == (1, latest)
    cache.get(MAPS, stored("a", 4), deleted=True)
    assert len(cache) == 0


def test_memory_is_limited():
    cache = SerializationCache(max_bytes=100_000)
    for number in range(100):
        cache.get(MAPS, stored(f"n{number}", 1, "x" * 10_000))
    assert 0 < len(cache) <= 5


def test_a_restored_cluster_may_use_a_revision_again():
    cache = SerializationCache()
    assert b"old" in cache.get(MAPS, stored("a", 1, "old")).item
    assert b"new" in cache.get(MAPS, stored("a", 1, "new")).item


def test_an_object_is_decoded_once_for_its_first_text_and_no_message_is_kept(monkeypatch):
    decoded = []

    def counting(*arguments):
        decoded.append(decode(*arguments))
        return decoded[-1]

    monkeypatch.setattr("h9s.gateway.objects.cache.decode", counting)
    cache = SerializationCache()
    unread, read = cache.get(MAPS, stored("a", 1)), cache.get(MAPS, stored("b", 2))
    assert b'"name":"b"' in read.item
    assert len(decoded) == 2
    assert unread.message() is not decoded[0]
    assert read.message().metadata.resource_version == "2"
