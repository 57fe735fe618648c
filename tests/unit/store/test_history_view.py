"""The history is one, wherever the border between memory and archive lies."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s.errors import CompactedError, FutureRevisionError, HistoryNotHeldError
from h9s.store.history_view import HistoryView
from h9s.store.model import ALL_KEYS
from h9s.testing.memory_archive import MemoryArchive
from tests.unit.store.histories import AppliedScript, histories, ranges
from tests.unit.store.transactions import KEYS, apply, delete, entry, put


@given(histories, ranges, st.data())
@settings(max_examples=150, deadline=None)
def test_a_read_at_an_old_revision_equals_a_replay(script, keys, data):
    applied = AppliedScript(script)
    archived = data.draw(st.integers(0, applied.machine.revision))
    archive = MemoryArchive()
    applied.release(archive, archived=archived, released=data.draw(st.integers(0, archived)))
    applied.machine.apply(entry(compact_revision=data.draw(st.integers(0, applied.machine.revision))))
    applied.check(HistoryView(applied.machine, archive), keys, data)


@given(histories, st.data())
@settings(max_examples=150, deadline=None)
def test_a_moment_is_the_last_revision_that_is_not_younger(script, data):
    applied = AppliedScript(script)
    archived = data.draw(st.integers(0, applied.machine.revision))
    archive = MemoryArchive()
    applied.release(archive, archived=archived, released=archived)
    past = HistoryView(applied.machine, archive)
    for time_ms in range(999_000, applied.machine.time_ms + 2000, 500):
        expected = sum(record.time_ms <= time_ms for record in applied.records)
        assert past.revision_at(time_ms) == expected


def test_what_everybody_has_forgotten_is_told_apart_from_what_only_this_replica_lacks():
    applied = AppliedScript([([put(KEYS[0])], 1)] * 6)
    applied.machine.apply(entry(compact_revision=2))
    applied.machine.history.release(4)
    past = HistoryView(applied.machine, None)
    assert past.first_revision == 4
    assert [kv.mod_revision for kv in past.view(4, ALL_KEYS).scan("/")] == [4]
    with pytest.raises(HistoryNotHeldError, match="starts at revision 4, the cluster's at 2"):
        past.view(3, ALL_KEYS)
    with pytest.raises(CompactedError):
        past.view(1, ALL_KEYS)
    with pytest.raises(FutureRevisionError):
        past.view(7, ALL_KEYS)
    with pytest.raises(HistoryNotHeldError):
        past.revision_at(applied.records[2].time_ms)


def test_an_archive_that_does_not_reach_what_is_in_memory_is_not_read():
    applied = AppliedScript([([put(KEYS[0])], 1)] * 6)
    archive = MemoryArchive()
    archive.append(applied.records[:2])
    applied.machine.history.release(4)
    with pytest.raises(HistoryNotHeldError):
        HistoryView(applied.machine, archive).view(1, ALL_KEYS)


def test_an_archive_that_begins_anew_while_it_is_read_holds_nothing():
    applied = AppliedScript([([put(KEYS[0])], 1)] * 6)
    archive = MemoryArchive()
    applied.release(archive, archived=4, released=4)
    past = HistoryView(applied.machine, archive)
    assert past.first_revision == 0
    archive.set_aside()
    assert past.first_revision == 4
    with pytest.raises(HistoryNotHeldError, match="starts at revision 4"):
        past.view(1, ALL_KEYS)


def test_a_moment_before_the_history_is_an_error_unless_there_was_nothing_before():
    applied = AppliedScript([([put(KEYS[0])], 1)] * 4)
    assert HistoryView(applied.machine, None).revision_at(0) == 0
    applied.machine.apply(entry(compact_revision=2))
    past = HistoryView(applied.machine, None)
    assert past.revision_at(applied.records[2].time_ms) == 3
    with pytest.raises(CompactedError, match="starts at revision 2"):
        past.revision_at(applied.records[1].time_ms)
    assert past.revision_at(applied.machine.time_ms + 5) == 4


def test_the_past_does_not_change_while_the_store_goes_on():
    applied = AppliedScript([([put(KEYS[0], b"1")], 1), ([put(KEYS[1])], 1)])
    past = HistoryView(applied.machine, None)
    apply(applied.machine, put(KEYS[0], b"2"), delete(KEYS[1]), time_ms=9_000_000)
    assert [kv.value for kv in past.view(2, ALL_KEYS).scan(KEYS[0])] == [b"1"]
    assert past.revision == 2
    assert [record.revision for record in past.records(ALL_KEYS, after=0)] == [1, 2]
