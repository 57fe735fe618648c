"""Judges the servers of a cluster by what they answer to this machine. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from h9s.api.cluster.releases import version_order
from h9s.client.cluster.cluster_view import ClusterView
from h9s.diagnosis.clocks import WRONG_CLOCK, wrong_clocks
from h9s.diagnosis.servers import of_servers
from h9s.diagnosis.upgrades import how_to_catch_up
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.machine.checks.clocks import clock_findings
from h9s.machine.checks.connections import REFUSED, SILENT
from h9s.machine.checks.finding import elsewhere
from h9s.machine.checks.own_paths import PathTrial, path_finding
from h9s.machine.server_calls import ServerAnswer, cluster_view


def connection_finding(error: str, *, port: str, tls: str) -> Verdict:
    """Return why a call to a server has failed. `error` is the call's own error. `port` is the result of
    trying the server's port over TCP, such as `SILENT` or `REFUSED`. `tls` says why the server's certificate
    is not accepted, or is empty."""
    if port == SILENT:
        return warning(
            "nothing responds",
            "if the machine is running, allow this port in the firewalls between the two machines",
        )
    if port == REFUSED:
        return warning("the machine is running, but its apiserver is not", "run `systemctl start h9s` there")
    if tls:
        step = "that machine's clock may be wrong, or it belongs to another cluster"
        return warning(f"the certificate is not accepted here: {tls}", step)
    return warning(f"connections are accepted, but calls fail: {error}", "check `journalctl -u h9s` there")


def server_findings(
    view: ClusterView,
    connections: Mapping[str, Verdict],
    *,
    failed_here: str = "",
    connected: Collection[str] = (),
    clocks: Mapping[str, float] | None = None,
    bad_paths: Mapping[str, PathTrial] | None = None,
) -> Iterator[Verdict]:
    """Yield what `howbectl why servers` says, followed by what only this machine can tell.

    `connections` says, by address, why a server has not answered this machine. `failed_here` is this
    machine's replica, if it is down. `connected` are the addresses at which an apiserver has accepted a
    connection. `clocks` is as for `of_servers`. `bad_paths` are the paths that lose packets, by address.
    They explain the silence of the server at their end.
    """
    bad_paths = bad_paths or {}
    behind_bad_paths = {view.members.get(address, trial.host): trial for address, trial in bad_paths.items()}
    for name, trial in behind_bad_paths.items():
        yield path_finding(trial, name)
    answers = [answer for answer in view.answers.values() if answer is not None]
    verdicts = of_servers(answers, is_connected=lambda address: address in connected, clocks=clocks)
    for subject, verdict in verdicts.items():
        if verdict.is_unwell and (subject.name not in behind_bad_paths or verdict.level == "error"):
            # `elsewhere` makes every verdict a warning. A problem of the servers keeps its own level.
            found = elsewhere(subject, verdict)._replace(level=verdict.level)
            if subject.name == failed_here:
                found = found._replace(next_step="that is this machine: see the check `processes` above")
            yield found
    if view.leader is None and all(each.level != "error" for each in verdicts.values()):
        yield fault(
            "this machine cannot reach a leader",
            "start the servers that are not responding, and run `h9s doctor` on a server",
        )
    elif view.is_healthy and view.size == 2:
        yield warning(
            "with two servers, losing either one blocks all changes to the cluster",
            "add a third server: see `h9s join-command`",
        )
    # A wrong clock explains why a server does not answer.
    explained = {subject.name for subject, verdict in verdicts.items() if verdict.label == WRONG_CLOCK}
    for address, found in connections.items():
        # The view omits the old address of a server that answers at a new one. Such an address is no problem.
        if address in view.answers and view.members.get(address) not in explained:
            yield found._replace(
                cause=f"at {address} ({view.members.get(address, 'a server')}), {found.cause}"
            )


def replication_findings(view: ClusterView, replica_id: str) -> Iterator[Verdict]:
    """Check that this machine's replica is a voter, and has what the leader has."""
    leader = view.leader
    if leader is None:
        return
    own = next((replica for replica in leader.replicas if replica.id == replica_id), None)
    if own is None:
        yield fault(
            f"the cluster has no replica {replica_id} any more",
            "to add this machine again, move its volumes away, because `h9s uninstall` deletes them, run "
            "that, and then `h9s server --join ADDRESS`",
        )
    elif own.HasField("caught_up") and not own.caught_up:
        yield warning(
            f"this server is {own.lag_entries} log entries behind",
            "wait; if the number does not go down, check this machine's disk and network",
        )
    elif not own.voter and view.learners:
        yield warning(
            "this server is not a voter yet",
            f"it is promoted automatically soon; if not, run `howbectl cluster promote {replica_id}`",
        )


def version_findings(*, installed: str, running: str, answers: Sequence[ServerAnswer]) -> Iterator[Verdict]:
    """Check that this machine runs the installed version, and that the servers run the same. `running` is
    empty if nothing runs."""
    if running and running != installed:
        yield warning(
            f"h9s {installed} is installed, but {running} is running", "run `systemctl restart h9s`"
        )
    own = running or installed
    servers = [answer.status for answer in answers if answer.status is not None and answer.status.version]
    others = {
        answer.status.version: answer.address
        for answer in answers
        if answer.status is not None and answer.status.version not in ("", own)
    }
    if not others:
        return
    # Only a machine that has the later version can give it to the others.
    newest = max(servers, key=lambda each: version_order(each.version))
    if version_order(own) > version_order(newest.version):
        step = how_to_catch_up(own, "this machine", is_server=False)
    else:
        step = how_to_catch_up(newest.version, newest.replica_id, is_server=True)
    for version, address in others.items():
        yield warning(f"the server at {address} runs h9s {version}, but this machine runs {own}", step)


def all_clock_findings(answers: Sequence[ServerAnswer], *, is_synchronized: bool) -> Iterator[Verdict]:
    """Check that this machine's clock agrees with those of the servers, and is synchronized."""
    # If a server's own clock is the wrong one, `server_findings` says so.
    leader = cluster_view(answers).leader
    wrong = wrong_clocks(leader) if leader is not None else {}
    for answer in answers:
        if (
            answer.status is not None
            and answer.clock_ahead is not None
            and answer.status.replica_id not in wrong
        ):
            yield from clock_findings(answer.clock_ahead, server=answer.address)
    if not is_synchronized:
        yield warning(
            "this machine's clock is not synchronized", "run `timedatectl set-ntp true`, or install chrony"
        )
