"""Judges the servers by what they say of themselves and of each other."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

from h9s._pb.cluster_pb2 import ClusterStatusResponse, LatencySample, Replica
from h9s.api.nodes.heartbeats import GIVE_UP_SECONDS
from h9s.diagnosis.clocks import of_wrong_clock, wrong_clocks
from h9s.diagnosis.hangs import of_hangs
from h9s.diagnosis.verdict import Subject, Verdict

#: The kind in the Subject of a verdict on a server. No stored object has this kind.
SERVER = "Server"
#: The rules need the servers' activity of this many seconds.
RECENT_SECONDS = 120
#: Shorter pauses are ignored, because any machine has them. Longer ones come close to an election timeout.
_PAUSE_SECONDS = 0.5
#: A server is reported as stalling if its pauses add up to this.
_STALL_SECONDS = 2.0
#: A lack of CPU makes many short pauses, but not one of this length.
_HANG_SECONDS = 15.0
_LOST_FOR_GOOD = "if a majority of the servers is permanently lost, see docs/operating/recovery.md"
_READY = Verdict("ok", "Ready")


def best_informed(answers: Iterable[ClusterStatusResponse]) -> ClusterStatusResponse:
    """Return the answer of the leader, or else that of the server with the newest term and commit index."""
    return max(answers, key=lambda each: (each.term, each.role == "leader", each.commit_index))


def of_servers(
    answers: Collection[ClusterStatusResponse],
    *,
    is_connected: Callable[[str], bool] = lambda address: False,
    clocks: Mapping[str, float] | None = None,
) -> dict[Subject, Verdict]:
    """Return the verdict on each member, given the answers of those that could be reached. `is_connected`
    says whether the process at an API address has accepted a connection. `clocks` has, by API address, how
    many seconds the wrong clock of a server that has not answered is ahead."""
    if not answers:
        return {}
    newest = best_informed(answers)
    by_name = {each.replica_id: each for each in answers}
    # A member is silent if it has not answered, and the best informed server does not see it work either.
    silent = {each.id for each in newest.replicas if each.id not in by_name and not _takes_part(each, newest)}
    voters = {each.id for each in newest.replicas if each.voter}
    wrong = {
        each.id: clocks[each.api_address] for each in newest.replicas if clocks and each.api_address in clocks
    }
    wrong |= wrong_clocks(newest)
    verdicts = {}
    # A server with a wrong clock is not lost. With it, the others may be a majority again.
    way_out = "" if wrong else _way_out(answers)
    for member in sorted(newest.replicas, key=lambda each: each.id):
        name = member.id
        if name in wrong:
            verdicts[name] = of_wrong_clock(name, wrong[name])
        elif name in silent:
            hangs = is_connected(member.api_address)
            verdicts[name] = _of_silent(
                name, hangs=hangs, left=len(voters - silent), voters=len(voters), way_out=way_out
            )
        else:
            verdicts[name] = _of_answer(by_name[name]) if name in by_name else _READY
    return {Subject(SERVER, "", name): verdict for name, verdict in verdicts.items()}


def _of_answer(answer: ClusterStatusResponse) -> Verdict:
    """Return the verdict on a server that answers."""
    name, usage = answer.replica_id, answer.usage
    if usage.disk_is_short:
        free = usage.disk_free_bytes >> 20
        reserve = usage.disk_reserve_bytes >> 20
        cause = f"its disk is nearly full: {free:,} MiB are free, and it keeps {reserve:,} MiB in reserve"
        if answer.role == "leader":
            cause += ". It is the leader, so the cluster rejects all writes that add data"
        return Verdict("warning", "Low on disk", cause, f"free up disk space on {name}")
    if pauses := _pauses(answer.recent.syncs):
        step = f"give {name} a faster disk, or move write-heavy programs to another disk"
        return Verdict("warning", "Stalling", f"it waited for its disk {pauses}", step)
    if pauses := _pauses(answer.recent.stalls):
        step = f"check whether {name} is short of CPU or is swapping, and move some load away from it"
        if max(each.longest_seconds for each in answer.recent.stalls) >= _HANG_SECONDS:
            step = f"nothing is wrong now, but the apiserver hung or was frozen: see its log on {name}"
        return Verdict("warning", "Stalling", f"its apiserver stalled {pauses}", step)
    if answer.HasField("process_hung"):
        return of_hangs(name, trouble=answer.process_hung.reason, description=answer.process_hung.message)
    return _READY


def _takes_part(member: Replica, witness: ClusterStatusResponse) -> bool:
    """Return whether a member works although it has not answered, according to the server `witness`. A user
    may reach only some of the servers."""
    # Only the leader knows who has caught up. For another witness, it is enough that it knows of a leader.
    return member.connected and (member.caught_up if witness.role == "leader" else bool(witness.leader_id))


def _of_silent(name: str, *, hangs: bool, left: int, voters: int, way_out: str) -> Verdict:
    """Return the verdict on a server that does not answer. `left` is the number of voters that still work."""
    if hangs:
        label, cause = (
            "Process hangs",
            "its apiserver hangs or is overloaded: it accepts connections, but does not respond",
        )
        step = (
            f"an installed machine restarts a hung one by itself; if this lasts, run `h9s doctor` on {name}"
        )
    else:
        label, cause = "No answer", "it is not responding: it may be powered off, disconnected or stalled"
        step = f"start {name} if it is off, and run `h9s doctor` there"
    if not voters or 2 * left > voters:
        return Verdict("warning", label, cause, step)
    cause += f". With {left} of {voters} servers, nothing can be changed, but pods keep running"
    if left == 1 and voters > 2 and not hangs:
        step += ", and on the one server that responds, which may be the one that is cut off"
    # A server that hangs is not lost, and a recovery would give up its data.
    return Verdict("error", "No majority", cause, step if hangs or not way_out else f"{step}; {way_out}")


def _way_out(answers: Iterable[ClusterStatusResponse]) -> str:
    """Return how to go on without a majority. A recovery can lose data, and servers may only be booting or
    disconnected, so it is not advised until they have had their time to return."""
    # Servers of the previous release do not tell for how long they have had no leader.
    waited = [each.leaderless_seconds for each in answers if each.HasField("leaderless_seconds")]
    if max(waited, default=GIVE_UP_SECONDS) >= GIVE_UP_SECONDS:
        return _LOST_FOR_GOOD
    return f"after {GIVE_UP_SECONDS // 60} minutes without a majority, this shows how to continue without it"


def _pauses(samples: Iterable[LatencySample]) -> str:
    """Describe the long pauses; "" if they are too few to matter."""
    pauses = [each.longest_seconds for each in samples if each.longest_seconds >= _PAUSE_SECONDS]
    if sum(pauses) < _STALL_SECONDS:
        return ""
    longest = f", up to {max(pauses):.1f} s at a time" if len(pauses) > 1 else ""
    return f"for {sum(pauses):.1f} s in the last {RECENT_SECONDS // 60} minutes{longest}"
