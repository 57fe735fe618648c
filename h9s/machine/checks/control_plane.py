"""Judges the servers of a cluster by what they answer to this machine. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from h9s.cli.cluster_status import ClusterView
from h9s.diagnosis.servers import SERVER, of_answer
from h9s.diagnosis.verdict import Subject, Verdict, fault, warning
from h9s.machine.checks.clocks import clock_findings
from h9s.machine.checks.connections import REFUSED, SILENT
from h9s.machine.checks.finding import elsewhere
from h9s.machine.checks.servers import ServerAnswer

_LOST = "if they are lost for good, see `A majority is lost for good` in docs/operating.md"


def silent_server_finding(answer: ServerAnswer, *, port: str, tls: str, name: str = "") -> Verdict:
    """Why a server does not answer. `port`: what became of a TCP connection; `tls`: why its certificate is
    not accepted."""
    server = " ".join(filter(None, ("the server", name, "at", answer.address)))
    if port == SILENT:
        return warning(
            f"{server} is off or cut off",
            "switch that machine on; if it runs, allow this port in the firewalls between both",
        )
    if port == REFUSED:
        return warning(
            f"{server} does not run, but its machine does",
            "run `h9s status` there, and start it with `systemctl start h9s`",
        )
    if tls:
        return warning(
            f"{server} has a certificate that is not accepted here: {tls}",
            "run `h9s doctor` there too: its clock may be wrong, or it belongs to another cluster",
        )
    return warning(
        f"{server} takes connections, but does not answer: {answer.error}",
        "read its log there: `journalctl -u h9s`",
    )


def quorum_findings(view: ClusterView) -> Iterator[Verdict]:
    """Whether the cluster takes writes, and whether the servers that answer are well."""
    if not view.is_healthy:
        yield fault(view.summary(), f"start the servers that do not answer; {_LOST}")
    elif view.size == 2:
        yield warning(
            "with two servers, the loss of either stops all changes", "add a third: see `h9s join-command`"
        )
    for answer in filter(None, view.answers.values()):
        if (verdict := of_answer(answer)).is_unwell:
            yield elsewhere(Subject(SERVER, "", answer.replica_id), verdict)


def replication_findings(view: ClusterView, replica_id: str) -> Iterator[Verdict]:
    """Whether this machine's replica has what the leader has."""
    leader = view.leader
    if leader is None:
        return
    own = next((replica for replica in leader.replicas if replica.id == replica_id), None)
    if own is None:
        yield fault(
            f"the cluster has no replica {replica_id} any more",
            "run `h9s uninstall`, then `h9s server --join ADDRESS` to add this machine again",
        )
    elif own.HasField("caught_up") and not own.caught_up:
        yield warning(
            f"this server lacks {own.lag_entries} log entries",
            "wait; if the number does not fall, look at this machine's disk and network",
        )
    elif not own.voter and view.learners:
        yield warning(
            "this server has no vote yet",
            f"it gets one by itself soon; else run `howbectl cluster promote {replica_id}`",
        )


def version_findings(*, installed: str, running: str, answers: Sequence[ServerAnswer]) -> Iterator[Verdict]:
    """Whether this machine runs what is installed, and the servers run the same. `running`: "" if nothing."""
    if running and running != installed:
        yield warning(f"h9s {installed} is installed, but {running} runs", "run `systemctl restart h9s`")
    others = {
        answer.status.version: answer.address
        for answer in answers
        if answer.status is not None and answer.status.version not in ("", running or installed)
    }
    for version, address in others.items():
        yield warning(
            f"the server at {address} runs h9s {version}, this machine {running or installed}",
            "finish the upgrade: `h9s upgrade` on the machines with the older version",
        )


def all_clock_findings(answers: Sequence[ServerAnswer], *, is_synchronized: bool) -> Iterator[Verdict]:
    """Whether this machine's clock is right."""
    for answer in answers:
        if answer.clock_ahead is not None:
            yield from clock_findings(answer.clock_ahead, server=answer.address)
    if not is_synchronized:
        yield warning(
            "nothing keeps this machine's clock right", "run `timedatectl set-ntp true`, or install chrony"
        )
