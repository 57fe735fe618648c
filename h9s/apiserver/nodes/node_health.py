"""Decides from heartbeats and probes whether nodes are ready. Pure: times are seconds of one monotonic clock.

Pods keep running while their howbelet restarts. So a node without heartbeats is not lost at once, but probed
with a connection to the howbelet's port:

- If the connection is refused, the machine is up, and the node stays ready for a while.
- If it is accepted, the node stays ready for a while too, even if the howbelet does not answer. The kernel
  accepts connections even when no program gets the processor.
- If nothing answers, the node is lost soon.

The grace period is how long a node may go without a heartbeat before it is lost, unless a probe changes that.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from h9s.api.cluster.components import (
    HOWBELET_READY,
    HOWBELET_RESTARTING,
    HOWBELET_STOPPED,
    HOWBELET_UNRESPONSIVE,
    NODE_SHUTDOWN,
    NODE_SILENT,
    RUNTIME_UNAVAILABLE,
)

_READY = ("True", HOWBELET_READY)

#: How long a howbelet may be down while its machine is up: Kubernetes' grace period for a kubelet.
RESTART_SECONDS = 40.0
#: In grace periods: a node is probed after so long without heartbeats. The first probe ends within the grace
#: period, unless this replica is starved. Even then, the node is not lost before that probe has ended.
_PROBE_AFTER = 0.6
#: In grace periods: how often a silent node is probed.
_PROBE_INTERVAL = 0.3
#: In grace periods: a node whose connection broke and whose machine does not answer is lost after so long.
_DISCONNECTED_GRACE = 0.2
#: In grace periods: how long a node may go without heartbeats while its machine accepts connections.
_SLOW_GRACE = 4
#: `_SLOW_GRACE` begins anew whenever this replica is short of processor time, but only for this many grace
#: periods after the node's last heartbeat. Otherwise an overloaded leader would never lose a frozen node.
_OVERLOAD_GRACE = 60
#: If more than this share of all nodes is silent, and more than `_MIN_SILENT`, this replica is the likely
#: cause.
_MAX_SILENT_SHARE = 0.2
_MIN_SILENT = 2


class ProbeResult(enum.Enum):
    """The result of connecting to a howbelet's port."""

    #: The howbelet answers.
    HEALTHY = "healthy"
    #: Its process completes the handshake, but its event loop does not answer in time.
    HUNG = "hung"
    #: The machine accepts the connection, but the howbelet does not answer in time.
    SLOW = "slow"
    #: The machine is up, but nothing listens on the port.
    REFUSED = "refused"
    NO_ANSWER = "no answer"


class ReadyCondition(NamedTuple):
    """The new condition Ready of a node."""

    status: str
    reason: str
    message: str


@dataclass
class _Node:
    """What is known of one node."""

    #: The time of the last heartbeat; without one, when the node was first seen.
    last_heartbeat: float
    #: Without a heartbeat until then, the node is lost.
    deadline: float
    has_heartbeat: bool = False
    #: Its connection broke, or its howbelet has announced that it stops.
    is_disconnected: bool = False
    #: Its howbelet is down, but its machine is up.
    is_stopped: bool = False
    #: Its howbelet has reported that the container runtime does not answer.
    is_unhealthy: bool = False
    #: Its howbelet has announced that the machine shuts down.
    is_shutting_down: bool = False
    #: A probe has reached the howbelet's port since the last heartbeat.
    has_answered_probe: bool = False
    #: Its machine has accepted the last probe, but its howbelet has not answered.
    is_unresponsive: bool = False
    last_probe: float = float("-inf")
    #: When a probe last had any result.
    last_result: float = float("-inf")

    @property
    def awaits_first_result(self) -> bool:
        """Whether the node is being probed, and no probe has ended since its last heartbeat."""
        return self.last_result < self.last_heartbeat < self.last_probe

    @property
    def is_alive(self) -> bool:
        """Whether the node sends heartbeats and its connection is open."""
        return self.has_heartbeat and not self.is_disconnected


class NodeHealth:
    """The heartbeats and probes of all nodes."""

    def __init__(self, *, grace_period: float) -> None:
        self.grace_period = grace_period
        self._restart_period = max(RESTART_SECONDS, grace_period)
        self._nodes: dict[str, _Node] = {}
        #: How many nodes are silent for no known reason.
        self._silent = 0
        #: When this replica was last short of processor time.
        self._held_up_at = float("-inf")

    def heartbeat(self, name: str, *, now: float) -> bool:
        """Record a heartbeat, and return whether the node was not alive before."""
        node = self._nodes.get(name)
        if node is not None and node.is_alive:
            node.last_heartbeat = now
            node.deadline = now + self.grace_period
            node.has_answered_probe = node.is_unresponsive = False
            return False
        self._nodes[name] = _Node(last_heartbeat=now, deadline=now + self.grace_period, has_heartbeat=True)
        return True

    def stopping(self, name: str, *, now: float) -> None:
        """Record that the howbelet has announced that it stops."""
        node = self._node(name, now)
        node.is_disconnected = node.is_stopped = True
        node.deadline = now + self.grace_period

    def unhealthy(self, name: str, *, now: float) -> None:
        """Record that the howbelet sends no more heartbeats, because its container runtime does not
        answer."""
        node = self._node(name, now)
        node.is_disconnected = node.is_unhealthy = True

    def shutting_down(self, name: str, *, now: float) -> None:
        """Record that the node's machine shuts down. No heartbeat comes until it has booted again."""
        node = self._node(name, now)
        node.is_disconnected = node.is_shutting_down = True

    def disconnected(self, name: str, *, now: float) -> None:
        """Record that the connection for heartbeats broke. The node may open another."""
        node = self._node(name, now)
        node.is_disconnected = True

    def held_up(self, *, now: float) -> None:
        """Record that this replica was short of processor time. Heartbeats may not reach an overloaded
        server, so their absence says little about a node that answers probes."""
        self._held_up_at = now

    def reset(self) -> None:
        """Give every node a new grace period, which starts when it is next checked."""
        self._nodes.clear()

    def keep_only(self, names: Iterable[str]) -> None:
        """Forget all nodes but these."""
        for gone in self._nodes.keys() - set(names):
            del self._nodes[gone]

    def nodes_to_probe(self, *, now: float) -> list[str]:
        """Return the nodes that must be probed now, and record that they are being probed."""
        silent = {
            name: node
            for name, node in self._nodes.items()
            if now < node.deadline and self._is_silent(node, now)
        }
        self._silent = sum(
            not (node.is_stopped or node.is_unhealthy or node.is_shutting_down) for node in silent.values()
        )
        due = []
        for name, node in silent.items():
            if now - node.last_probe >= _PROBE_INTERVAL * self.grace_period:
                node.last_probe = now
                due.append(name)
        return due

    def record_probe(self, name: str, result: ProbeResult, *, now: float) -> None:
        """Record the result of a probe."""
        node = self._nodes.get(name)
        if node is None or not self._is_silent(node, now):
            return
        node.last_result = now
        node.is_unresponsive = result in (ProbeResult.HUNG, ProbeResult.SLOW)
        if result is ProbeResult.REFUSED:
            node.is_stopped = True
            node.is_disconnected = True
            node.deadline = now + self.grace_period
        elif result is not ProbeResult.NO_ANSWER:
            deadline = now + self.grace_period
            # If many nodes are silent although they answer, the cause is probably this replica.
            is_replica_at_fault = result is not ProbeResult.SLOW and self._many_are_silent()
            if not node.is_stopped and not is_replica_at_fault:
                # Answers to probes keep a node without heartbeats ready only for a limited time. It counts
                # from the last heartbeat, or from this replica's last overload if that was later.
                latest = node.last_heartbeat + _OVERLOAD_GRACE * self.grace_period
                since = max(node.last_heartbeat, min(self._held_up_at, latest))
                deadline = min(deadline, since + _SLOW_GRACE * self.grace_period)
            node.deadline = max(node.deadline, deadline)
            node.has_answered_probe = True
        # The connection broke and the machine does not answer either, so the node is lost early.
        elif node.is_disconnected and not node.is_stopped and not node.has_answered_probe:
            node.deadline = min(
                node.deadline, max(now, node.last_probe + _DISCONNECTED_GRACE * self.grace_period)
            )

    def next_condition(self, name: str, ready: tuple[str, str], *, now: float) -> ReadyCondition | None:
        """Return the new condition Ready of a node, or None if it does not change. `ready` has the status and
        reason of the stored condition, which are "" if there is none."""
        node = self._nodes.get(name)
        if ready == _READY and node is not None and node.is_alive and now < node.deadline:
            # This holds for nearly all nodes nearly always, so it is answered first.
            return None
        condition = self._condition(name, ready, now)
        return condition if condition is not None and condition[:2] != ready else None

    def stable_until(self, now: float) -> float:
        """Return the time until which `next_condition` and `nodes_to_probe` need not be called again, if both
        were called at `now`. This holds only while nothing is recorded and no stored condition changes."""
        return min((self._stable_until(node, now) for node in self._nodes.values()), default=now)

    def silence(self, name: str, *, now: float) -> float:
        """Return the seconds since the node's last heartbeat, or since it was first seen if it has sent
        none."""
        return now - self._node(name, now).last_heartbeat

    def count_alive(self) -> int:
        """Return how many nodes have sent a heartbeat within their grace period, as of the last check."""
        return sum(node.has_heartbeat for node in self._nodes.values())

    def _condition(self, name: str, ready: tuple[str, str], now: float) -> ReadyCondition | None:
        """Return the condition Ready that the node should have, or None to keep the stored one. A node that
        is found not to be ready stops counting as having a heartbeat."""
        node = self._node(name, now)
        if node.is_shutting_down:
            node.has_heartbeat = False
            return ReadyCondition("False", NODE_SHUTDOWN, "node is shutting down")
        if now >= node.deadline and not (node.is_unhealthy or node.awaits_first_result):
            node.has_heartbeat = False
            if ready == ("False", NODE_SHUTDOWN):
                # Another replica led when the node was shut down.
                return None
            seconds = round(now - node.last_heartbeat) if node.has_answered_probe else self.grace_period
            message = f"no heartbeat from its howbelet for {seconds:g} s"
            if node.is_unresponsive:
                message += ", although its machine accepts connections"
                return ReadyCondition("Unknown", HOWBELET_UNRESPONSIVE, message)
            return ReadyCondition("Unknown", NODE_SILENT, message)
        if node.is_unhealthy:
            node.has_heartbeat = False
            return ReadyCondition("False", RUNTIME_UNAVAILABLE, "its container runtime is not responding")
        if node.is_stopped:
            if now - node.last_heartbeat >= self._restart_period:
                node.has_heartbeat = False
                message = f"its howbelet has been down for {self._restart_period:g} s; its machine is up"
                return ReadyCondition("Unknown", HOWBELET_STOPPED, message)
            if ready[0] == "True":
                message = "its howbelet is down, its machine is up: its pods keep running"
                return ReadyCondition("True", HOWBELET_RESTARTING, message)
            return None
        if node.is_alive:
            return ReadyCondition("True", HOWBELET_READY, "its howbelet sends heartbeats")
        return None

    def _node(self, name: str, now: float) -> _Node:
        node = self._nodes.get(name)
        if node is None:
            node = self._nodes[name] = _Node(last_heartbeat=now, deadline=now + self.grace_period)
        return node

    def _stable_until(self, node: _Node, now: float) -> float:
        if now >= node.deadline:
            # The node is lost already.
            return float("inf")
        return node.last_heartbeat + _PROBE_AFTER * self.grace_period if node.is_alive else now

    def _is_silent(self, node: _Node, now: float) -> bool:
        return node.is_disconnected or now - node.last_heartbeat >= _PROBE_AFTER * self.grace_period

    def _many_are_silent(self) -> bool:
        return self._silent > max(_MIN_SILENT, _MAX_SILENT_SHARE * len(self._nodes))
