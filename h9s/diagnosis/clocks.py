"""Finds the servers whose clocks are wrong, by comparing them with each other.

Such a server may reject all certificates, so it looks dead to clients, and yet take part in Raft.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s.clock import MAX_CLOCK_DIFFERENCE
from h9s.diagnosis.verdict import Subject, Verdict

WRONG_CLOCK = "Wrong clock"
SET_THE_CLOCK = "`timedatectl set-ntp true`, or `date --set` if no time server can be reached"


def wrong_clocks(witness: ClusterStatusResponse) -> dict[str, float]:
    """Return, by server, how many seconds a wrong clock is ahead, according to the server `witness`.

    The right time is the one in the middle. Of two clocks, it is that of the witness.
    """
    ahead = {}
    for member in witness.replicas:
        # What a follower knows of another follower's clock may be from the last election.
        is_current = witness.role == "leader" or member.id in (witness.replica_id, witness.leader_id)
        if is_current and member.HasField("clock_ahead_ms"):
            ahead[member.id] = member.clock_ahead_ms / 1000
    if not ahead:
        return {}
    ordered = sorted(ahead.values())
    right = min(ordered[(len(ordered) - 1) // 2], ordered[len(ordered) // 2], key=abs)
    return {name: each - right for name, each in ahead.items() if abs(each - right) > MAX_CLOCK_DIFFERENCE}


def of_wrong_clock(name: str, ahead: float) -> Verdict:
    """Return the verdict on a server whose clock is so many seconds ahead."""
    return Verdict(
        "warning",
        WRONG_CLOCK,
        f"its clock is {offset_words(ahead)} that of the other servers, so it may reject their certificates",
        f"set the clock on {name} ({SET_THE_CLOCK}); if it is right, set that of the others",
    )


def without_nodes_of(
    servers: Collection[str], verdicts: Iterable[tuple[Subject, Verdict]]
) -> list[tuple[Subject, Verdict]]:
    """Leave out the verdicts on the nodes of these servers, whose clocks are wrong. Their components cannot
    connect, and would seem to hang."""
    return [each for each in verdicts if each[0].kind != "Node" or each[0].name not in servers]


def offset_words(ahead: float) -> str:
    """Describe the difference of two clocks, such as `7 min behind`."""
    seconds = abs(ahead)
    if seconds < 120:
        amount = f"{seconds:.0f} s"
    elif seconds < 7200:
        amount = f"{seconds / 60:.0f} min"
    elif seconds < 3 * 86_400:
        amount = f"{seconds / 3600:.0f} h"
    else:
        amount = f"{seconds / 86_400:.0f} days"
    return f"{amount} {'ahead of' if ahead > 0 else 'behind'}"
