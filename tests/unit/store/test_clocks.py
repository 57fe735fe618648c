"""No clock stops the cluster, and none lets a request be done twice."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.store.clocks import Clocks
from h9s.store.history_view import HistoryView
from h9s.store.model import FailureKind
from h9s.store.old_formats import TWO_CLOCKS_LEVEL
from h9s.store.requests import RequestTable
from h9s.store.snapshot import decode, encode
from h9s.store.state_machine import StateMachine
from tests.unit.store.transactions import KEYS, apply, entry, put

NOW = 1_700_000_000_000
MINUTE, HOUR, YEAR = 60_000, 3_600_000, 365 * 86_400_000


class Client:
    """As released clients do: their own clock, corrected once by what a refusal tells."""

    def __init__(self, machine: StateMachine) -> None:
        self.machine = machine
        self.correction_ms = 0
        self.number = 0
        self.corrections = 0

    def write(self, *, own_ms: int, leaders_ms: int) -> bool:
        for _ in range(2):
            self.number += 1
            nonce, issued_at_ms = self.number.to_bytes(16, "big"), own_ms + self.correction_ms
            outcome = apply(
                self.machine, put(KEYS[0]), nonce=nonce, issued_at_ms=issued_at_ms, time_ms=leaders_ms
            )
            if outcome.failure is None:
                return True
            assert outcome.failure.kind is FailureKind.EXPIRED
            self.correction_ms = outcome.failure.now_ms - own_ms
            self.corrections += 1
        return False


def machine_of(level: int, *, max_remembered: int = 100) -> StateMachine:
    machine = StateMachine(requests=RequestTable(max_remembered=max_remembered))
    machine.apply(entry(feature_level=level, time_ms=NOW))
    return machine


def write_for(client: Client, seconds: int, *, since_ms: int, ahead_ms: int = 0) -> int:
    """One write a second; how many were not done."""
    refused = 0
    for second in range(seconds):
        own_ms = since_ms + 1000 * second
        refused += not client.write(own_ms=own_ms, leaders_ms=own_ms + ahead_ms)
    return refused


def stuck_machine() -> tuple[StateMachine, Client, int]:
    """What the rules before made of a clock that was three hours ahead; and the time at which that is."""
    client = Client(machine_of(TWO_CLOCKS_LEVEL - 1))
    assert write_for(client, 5, since_ms=NOW, ahead_ms=3 * HOUR) == 0
    assert write_for(client, 300, since_ms=NOW + MINUTE) > 0
    return client.machine, client, NOW + 10 * MINUTE


@pytest.mark.parametrize("ahead_ms", [3 * HOUR, YEAR, 100 * YEAR])
def test_a_clock_that_was_ahead_once_stops_nothing(ahead_ms):
    client = Client(machine_of(TWO_CLOCKS_LEVEL))
    assert write_for(client, 5, since_ms=NOW, ahead_ms=ahead_ms) == 0
    assert write_for(client, 2000, since_ms=NOW + MINUTE) == 0
    assert client.corrections < 2000 / 60
    if ahead_ms == 3 * HOUR:
        # A day later nobody has to be corrected any more.
        for second in range(25 * 3600 // 30):
            client.machine.apply(entry(time_ms=NOW + HOUR + 30_000 * second))
        later = Client(client.machine)
        assert later.write(own_ms=NOW + 26 * HOUR, leaders_ms=NOW + 26 * HOUR)
        assert later.corrections == 0


def test_a_cluster_that_is_stuck_goes_on_with_the_new_rules():
    machine, client, now_ms = stuck_machine()
    assert not client.write(own_ms=now_ms, leaders_ms=now_ms)
    machine.apply(entry(feature_level=TWO_CLOCKS_LEVEL, time_ms=now_ms))
    assert write_for(client, 500, since_ms=now_ms) == 0


def test_a_stuck_cluster_that_was_restored_goes_on_too():
    machine, client, now_ms = stuck_machine()
    restored = StateMachine(requests=RequestTable(max_remembered=100))
    restored.restore(decode(encode(machine.capture())))
    restored.apply(entry(feature_level=TWO_CLOCKS_LEVEL, time_ms=now_ms))
    client.machine = restored
    assert write_for(client, 500, since_ms=now_ms) == 0


@given(
    st.lists(
        st.tuples(st.integers(-60 * YEAR, 200 * YEAR), st.integers(1, 30), st.integers(-HOUR, HOUR)),
        max_size=12,
    )
)
def test_whatever_clocks_show_writes_go_on_and_nothing_is_done_twice(jumps):
    machine = machine_of(TWO_CLOCKS_LEVEL, max_remembered=5)
    done: list[tuple[bytes, int]] = []
    now_ms = NOW
    for ahead_ms, seconds, clients_ahead_ms in jumps:
        client = Client(machine)
        client.number = now_ms
        for _ in range(seconds):
            now_ms += 1000
            own_ms = now_ms + clients_ahead_ms
            assert client.write(own_ms=own_ms, leaders_ms=now_ms + ahead_ms)
            done.append((client.number.to_bytes(16, "big"), own_ms + client.correction_ms))
    revision = machine.revision
    for nonce, issued_at_ms in done:
        again = apply(machine, put(KEYS[1]), nonce=nonce, issued_at_ms=issued_at_ms, time_ms=now_ms)
        assert again.replayed or again.failure.kind is FailureKind.EXPIRED
    assert machine.revision == revision


def test_a_jump_forgets_the_ids_little_by_little(monkeypatch):
    monkeypatch.setattr("h9s.store.state_machine.MAX_FORGOTTEN_AT_ONCE", 10)
    machine = machine_of(TWO_CLOCKS_LEVEL)
    for number in range(25):
        apply(machine, put(KEYS[0]), nonce=bytes([number]) * 16, issued_at_ms=NOW, time_ms=NOW)
    lengths = []
    for _ in range(3):
        machine.apply(entry(time_ms=NOW + HOUR))
        lengths.append(len(machine.requests))
    assert lengths == [15, 5, 0]


def test_a_snapshot_holds_both_clocks():
    machine = machine_of(TWO_CLOCKS_LEVEL)
    machine.apply(entry(time_ms=NOW + YEAR))
    machine.apply(entry(time_ms=NOW + 1))
    assert machine.clocks == Clocks(NOW + YEAR, NOW + 1)
    copy = StateMachine()
    copy.restore(decode(encode(machine.capture())))
    assert copy.clocks == machine.clocks


def test_old_logs_give_what_they_gave():
    machine = machine_of(1)
    for time_ms in (NOW + HOUR, NOW, NOW + 1):
        apply(machine, put(KEYS[0]), time_ms=time_ms)
    assert machine.clocks == Clocks(NOW + HOUR)
    assert {record.time_ms for record in machine.history.after(0)} == {NOW + HOUR}


def test_times_of_the_past_are_found_though_a_clock_was_wrong_between():
    machine = machine_of(TWO_CLOCKS_LEVEL)
    for time_ms in (NOW, NOW + YEAR, NOW + MINUTE, NOW + 2 * MINUTE):
        apply(machine, put(KEYS[0]), time_ms=time_ms)
    past = HistoryView(machine, None)
    found = [past.revision_at(NOW + ms) for ms in (0, MINUTE, 90_000, 3 * MINUTE)]
    assert found == [1, 3, 3, 4]
