"""When a server takes its cluster for replaced."""

import pytest

from h9s.api.backups import generations
from h9s.apiserver.succession import VIRTUAL, Witness, evidence

MOVED = Witness("moved", has_moved=True, is_server=False)
RESTORED = Witness("restored", has_moved=True, is_server=True)
STAYED = Witness("stayed", has_moved=False, is_server=False)


@pytest.mark.parametrize(
    ("witnesses", "has_leader", "names"),
    [
        ([], True, []),
        ([STAYED], False, []),
        ([MOVED], True, ["moved"]),
        ([MOVED, STAYED], True, []),
        ([MOVED, STAYED._replace(name=VIRTUAL)], True, ["moved"]),
        ([RESTORED], True, []),
        ([RESTORED, STAYED], False, ["restored"]),
        ([RESTORED, MOVED, STAYED], True, ["moved", "restored"]),
        ([RESTORED._replace(name=VIRTUAL), STAYED], True, [VIRTUAL]),
    ],
)
def test_the_evidence(witnesses, has_leader, names):
    assert evidence(witnesses, has_leader=has_leader) == names


def test_a_restored_cluster_follows_that_of_its_backup_whatever_the_clock_says():
    new = "h9s-0123456789012345"
    first = generations.restored_id(new, former_id=new, now_ms=5000)
    second = generations.restored_id(new, former_id=first, now_ms=10)
    assert [generations.of_cluster(one) for one in (new, first, second)] == [0, 5000, 5001]
