"""Follows the paths of all nodes over time, on the leader. Pure: times are seconds of one monotonic clock.

A node whose paths are too bad for any work is *given up*: it is not ready, whatever its heartbeats say. At
most one node is given up at a time, since several of them point to the network between the machines. And none
is given up unless another one can take its pods.

Both the warning and the giving up end only when the node's paths have been good for a while. So a fault that
comes and goes moves the pods once, and costs few writes. For the giving up to end, one good path is enough.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb.api_pb2 import NetworkPath
from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import Condition
from h9s.api import conditions
from h9s.api.cluster.components import (
    BAD_NETWORK,
    HOWBELET_READY,
    HOWBELET_RESTARTING,
    HOWBELET_UNRESPONSIVE,
    NODE_SILENT,
    READY,
)
from h9s.api.network import paths
from h9s.api.network.path_probe import has_probe
from h9s.apiserver.nodes import path_faults
from h9s.apiserver.nodes.node_health import ReadyCondition
from h9s.apiserver.nodes.path_faults import Impairment

#: How long a report counts. Nodes repeat theirs each second.
_REPORT_SECONDS = 4.0
#: How long a node has to be unfit before it is given up. After a fault of a switch, the paths that still
#: seemed good turn out bad in this time. Loss gets longer, because it may be a passing overload of the
#: network, and does not stop all writes.
_CONFIRM_SECONDS = 2.0
_CONFIRM_LOSS_SECONDS = 5.0
#: How long a finding has to stay the same before it is written. The reports of one fault come one by one.
_SETTLE_SECONDS = 6.0
#: The reasons of the condition Ready for a node that is ready, and for one whose heartbeats do not arrive.
_READY = (HOWBELET_READY, HOWBELET_RESTARTING)
_SILENT = (NODE_SILENT, HOWBELET_UNRESPONSIVE)


class _Stored(NamedTuple):
    """What a node's object says."""

    has_probe: bool
    is_ready: bool
    takes_pods: bool
    ready_reason: str
    condition: Condition | None


@dataclass
class _Trouble:
    """The bad paths of one node."""

    #: When one of them was last reported.
    seen_at: float
    #: The condition that the node is to have, or None while there is none to write yet.
    condition: Condition | None = None
    #: The latest finding, since when it has been the same apart from its figure, and whether `condition`
    #: already tells it.
    finding: Impairment | None = None
    finding_since: float = 0.0
    is_told: bool = False
    unfit_since: float | None = None


class PathHealth:
    """The reports of all nodes, and what follows from them."""

    def __init__(self) -> None:
        self._stored: dict[str, _Stored] = {}
        self._reports: dict[str, tuple[float, Sequence[NetworkPath]]] = {}
        self._troubles: dict[str, _Trouble] = {}
        #: The name of the node that is given up, or "".
        self._given_up = ""
        #: When that node last had bad paths and no good one.
        self._cut_off_at = 0.0
        self._has_read_stored = False

    @property
    def is_quiet(self) -> bool:
        """Whether `judge` has nothing to do."""
        return self._has_read_stored and not (self._reports or self._troubles)

    def reset(self) -> None:
        """Forget all reports. What an earlier leader has stored then counts as just reported."""
        self._reports.clear()
        self._troubles.clear()
        self._given_up = ""
        self._has_read_stored = False

    def observe(self, node: Node) -> None:
        """Record a new or changed Node object."""
        ready = conditions.get(node.status.conditions, READY) or Condition()
        is_ready = ready.status == "True"
        self._stored[node.metadata.name] = _Stored(
            has_probe=has_probe(node),
            is_ready=is_ready,
            takes_pods=is_ready and not node.spec.unschedulable,
            ready_reason=ready.reason,
            condition=conditions.get(node.status.conditions, paths.PATHS_IMPAIRED),
        )

    def keep_only(self, names: Collection[str]) -> None:
        """Forget all nodes but these."""
        for gone in self._stored.keys() - set(names):
            del self._stored[gone]
            self._troubles.pop(gone, None)

    def record(self, name: str, reported: Sequence[NetworkPath], *, now: float) -> None:
        """Record a node's report. It counts only for the paths to its neighbours."""
        neighbours = self._neighbours(name)
        self._reports[name] = now, [path for path in reported if path.peer in neighbours]

    def judge(self, *, now: float) -> None:
        """Bring the results of `condition` and `ready_condition` up to date."""
        if not self._has_read_stored:
            self._take_over(now)
        for name, (time, _) in list(self._reports.items()):
            if now - time > _REPORT_SECONDS or name not in self._stored:
                del self._reports[name]
        reports = {name: reported for name, (_, reported) in self._reports.items()}
        findings = path_faults.impairments(reports)
        for name, finding in findings.items():
            if name in self._stored:
                self._note(name, finding, now)
        if self._given_up in findings and self._given_up not in path_faults.with_good_path(reports):
            self._cut_off_at = now
        for name, trouble in list(self._troubles.items()):
            if now - trouble.seen_at >= paths.RECOVERY_SECONDS or self._is_not_deaf(name, trouble):
                del self._troubles[name]
            elif not self._is_unfit(name, trouble, reports):
                trouble.unfit_since = None
            elif trouble.unfit_since is None:
                trouble.unfit_since = now
        self._choose_given_up(now)

    def condition(self, name: str) -> Condition | None:
        """Return the condition `PATHS_IMPAIRED` that the node should have, or None for none."""
        trouble = self._troubles.get(name)
        return None if trouble is None else trouble.condition

    def is_outdated(self, name: str) -> bool:
        """Return whether the node's stored condition `PATHS_IMPAIRED` differs from `condition`."""
        stored, wanted = self._stored[name].condition, self.condition(name)
        if stored is None or wanted is None:
            return stored is not wanted
        return (stored.reason, stored.message) != (wanted.reason, wanted.message)

    def ready_condition(
        self, name: str, by_heartbeats: ReadyCondition | None, *, now: float
    ) -> ReadyCondition | None:
        """Return the new condition Ready of a node, or None if it does not change. `by_heartbeats` is what
        `NodeHealth` has answered to that question."""
        if name != self._given_up:
            return by_heartbeats
        stored, trouble = self._stored[name], self._troubles[name]
        reason = stored.ready_reason if by_heartbeats is None else by_heartbeats.reason
        # The bad paths explain a silence, for as long as the neighbours get answers from the machine.
        is_explained = reason in _SILENT and now - trouble.seen_at <= _REPORT_SECONDS
        if reason not in _READY and not is_explained:
            return by_heartbeats
        if stored.ready_reason == BAD_NETWORK:
            return None
        message = trouble.condition.message if trouble.condition is not None else "its network is bad"
        return ReadyCondition("False", BAD_NETWORK, message)

    def _take_over(self, now: float) -> None:
        self._has_read_stored = True
        for name, stored in self._stored.items():
            if stored.condition is not None or stored.ready_reason == BAD_NETWORK:
                self._troubles[name] = _Trouble(now, stored.condition)
            if stored.ready_reason == BAD_NETWORK:
                self._given_up, self._cut_off_at = name, now

    def _note(self, name: str, finding: Impairment, now: float) -> None:
        trouble = self._troubles.setdefault(name, _Trouble(now))
        has_paused = now - trouble.seen_at > _REPORT_SECONDS
        trouble.seen_at = now
        before, trouble.finding = trouble.finding, finding
        if before is None or before._replace(loss_percent=finding.loss_percent) != finding:
            trouble.finding_since, trouble.is_told = now, False
        elif has_paused:
            trouble.finding_since = now
        if now - trouble.finding_since >= _SETTLE_SECONDS:
            _tell(trouble)

    def _is_not_deaf(self, name: str, trouble: _Trouble) -> bool:
        """Return whether a node seems deaf although it is ready, and so hears the servers. Then only the
        packets of pods are blocked, which its condition PodNetworkReady explains better."""
        seems_deaf = trouble.finding is not None and trouble.finding.reason == paths.DEAF
        return seems_deaf and self._stored[name].is_ready

    def _is_unfit(self, name: str, trouble: _Trouble, reports: path_faults.Reports) -> bool:
        """Return whether the node is to blame, and its paths to most of its neighbours are of no use."""
        if trouble.finding is None or not trouble.finding.is_to_blame:
            return False
        ready = {each for each in self._neighbours(name) if self._stored[each].is_ready}
        count = len(path_faults.witnesses(name, reports) & ready)
        if self._stored[name].ready_reason in _SILENT:
            # The node is lost anyway. Giving it up only keeps its volumes from waiting for it.
            return count > 0
        return count >= paths.WITNESSES and 2 * count > len(ready)

    def _neighbours(self, name: str) -> set[str]:
        return paths.neighbours(name, [each for each, stored in self._stored.items() if stored.has_probe])

    def _choose_given_up(self, now: float) -> None:
        is_over = self._given_up not in self._troubles or now - self._cut_off_at >= paths.RECOVERY_SECONDS
        if is_over or not self._can_do_without(self._given_up):
            self._given_up = ""
        unfit = [name for name, trouble in self._troubles.items() if trouble.unfit_since is not None]
        if self._given_up or len(unfit) != 1 or not self._can_do_without(unfit[0]):
            return
        trouble = self._troubles[unfit[0]]
        assert trouble.finding is not None
        assert trouble.unfit_since is not None
        is_loss = trouble.finding.reason == paths.PACKET_LOSS
        if now - trouble.unfit_since >= (_CONFIRM_LOSS_SECONDS if is_loss else _CONFIRM_SECONDS):
            self._given_up, self._cut_off_at = unfit[0], now
            _tell(trouble)

    def _can_do_without(self, name: str) -> bool:
        return any(stored.takes_pods for each, stored in self._stored.items() if each != name)


def _tell(trouble: _Trouble) -> None:
    """Put the latest finding into the node's condition, unless it is there already with another figure."""
    if trouble.finding is not None and not trouble.is_told:
        trouble.is_told = True
        trouble.condition = Condition(
            type=paths.PATHS_IMPAIRED,
            status="True",
            reason=trouble.finding.reason,
            message=trouble.finding.message,
        )
