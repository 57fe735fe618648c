"""Fetching an archive from holders that are busy, get lost or send wrong data."""

import random
from collections.abc import AsyncGenerator
from pathlib import Path
from unittest.mock import Mock

import pytest

from h9s._pb.images_pb2 import LoadedImageSpec
from h9s.clock import SystemClock
from h9s.errors import DamagedError, OverloadedError, UnavailableError
from h9s.kubelet.images import fetch
from h9s.kubelet.images.store import RESERVE_BYTES, ArchiveStore
from tests.builders.images import sha256

CONTENT = b"0123456789"
SPEC = LoadedImageSpec(image="shop:1", archive=sha256(CONTENT), size_bytes=len(CONTENT))


class Holders:
    """Each acts as its name says. Every request takes half of the fetcher's timeout."""

    def __init__(self, folder: Path) -> None:
        self.store = ArchiveStore(folder, clock=SystemClock(), free_bytes=lambda _: 2 * RESERVE_BYTES)
        self.asked: list[tuple[str, int]] = []

    async def download(self, node: str, _: str, offset: int) -> AsyncGenerator[bytes, None]:
        self.asked.append((node, offset))
        if node == "busy" and len(self.asked) < 10:
            raise OverloadedError("busy")
        if node == "dying" and offset == 0:
            yield CONTENT[:4]
        if node in ("dying", "dead"):
            raise UnavailableError("lost")
        yield (CONTENT[::-1] if node == "wrong" else CONTENT)[offset:]

    async def fetch(self, *names: str) -> None:
        """The first has the archive at once, the others when it has been asked."""
        clock = Mock(monotonic=lambda: len(self.asked) * fetch.TIMEOUT_SECONDS / 2)
        fetcher = fetch.Fetcher(Mock(clock=clock, rng=random.Random(1)), self.store, self.download)
        await fetcher.fetch(SPEC, lambda: names if self.asked else names[:1])
        assert self.store.path(SPEC.archive).read_bytes() == CONTENT


@pytest.fixture
def holders(tmp_path, monkeypatch):
    monkeypatch.setattr(fetch, "_PAUSE_SECONDS", 0)
    return Holders(tmp_path)


async def test_another_holder_continues_where_a_lost_one_has_stopped(holders):
    await holders.fetch("dying", "good")
    assert (holders.asked[0], holders.asked[-1]) == (("dying", 0), ("good", 4))


async def test_a_busy_holder_is_waited_for_beyond_the_timeout(holders):
    await holders.fetch("busy")
    assert len(holders.asked) == 10


async def test_a_holder_of_wrong_data_is_not_asked_again(holders):
    await holders.fetch("wrong", "good")
    assert holders.asked == [("wrong", 0), ("good", 0)]


@pytest.mark.parametrize(
    ("name", "error", "cause"),
    [
        ("wrong", DamagedError, "from wrong does not match"),
        ("dying", UnavailableError, r"\(dying\) do not send"),
    ],
)
async def test_a_failure_names_the_holders_and_leaves_no_file(holders, name, error, cause):
    with pytest.raises(error, match=cause):
        await holders.fetch(name)
    assert list(holders.store.folder.iterdir()) == []
