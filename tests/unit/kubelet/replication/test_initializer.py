"""What the initializer remembers of copies."""

from h9s.clock import SystemClock
from h9s.kubelet.replication.initialization import Initializer, withdraw


def test_a_copy_is_remembered_until_it_is_withdrawn(tmp_path):
    initializer, entry = Initializer(tmp_path, SystemClock()), tmp_path / "copy"
    entry.write_text("no-such-loop 1 0")
    initializer.take_turn(entry)
    assert (initializer.waiting(), initializer._offsets) == ([], {"no-such-loop 1 0": None})
    withdraw(entry)
    assert (initializer.waiting(), initializer._offsets) == ([], {})
