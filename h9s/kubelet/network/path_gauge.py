"""Judges one path by the answers to rounds of small and full-size packets. Pure.

Only scattered gaps are loss. A peer that is busy, frozen or off answers a round late or not at all, and such
a round says nothing about the path.

A path that is good gets a few packets now and then. Once one of them is lost, it gets a full round each time,
until a round is complete or `_WINDOW` of them allow a verdict.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb.api_pb2 import NetworkPath
from h9s.api.network.paths import WITNESSES

#: How many packets of each size a round has: an idle one, and a full one.
IDLE_PACKETS = 2
_FULL_PACKETS = 10
#: An idle round is sent at every so many ticks.
_IDLE_TICKS = 2
#: How many full rounds make a verdict.
_WINDOW = 5
#: A path is lossy from this loss on, and stays so down to the second figure. Each packet has to pass twice,
#: so a link that loses 2 % shows about 4 %.
_LOSSY_PERCENT = 12
_RECOVERED_PERCENT = 5
#: After so many rounds without any answer, nothing is known of a path any more.
_SILENT_ROUNDS = 2
#: A peer is deaf if it has sent packets of its own during so many of those rounds in a row.
_DEAF_ROUNDS = 3
#: An answer that comes more than so many rounds late shows a peer whose buffer may have overflowed.
_LATE_ROUNDS = 2


class Answer(NamedTuple):
    """A packet that has come back."""

    round_number: int
    is_large: bool


@dataclass
class _Round:
    number: int
    #: How many packets of each size were sent, and how many of them have come back.
    sent: int
    small: int = 0
    large: int = 0

    @property
    def lost(self) -> int:
        """The number of packets without an answer. A network may also deliver a packet twice."""
        return max(self.sent - self.small, 0) + max(self.sent - self.large, 0)


class PathGauge:
    """The path to one peer. At each tick, call `finish_round` and then `begin_round`."""

    def __init__(self, *, has_worked: bool = False) -> None:
        """Begin to judge a path. `has_worked` says that it is known to have carried full-size packets."""
        self.state: NetworkPath.State.ValueType = NetworkPath.UNKNOWN
        #: The number of the latest round.
        self.round_number = 0
        self._open: _Round | None = None
        #: The latest full rounds that got an answer.
        self._window: deque[_Round] = deque(maxlen=_WINDOW)
        #: Whether a full-size packet has ever come back. If not, the network was never set up for them, which
        #: the node's condition PodNetworkReady reports. That is no reason to give up a machine.
        self._has_worked = has_worked
        self._silent_rounds = 0
        self._deaf_rounds = 0

    @property
    def loss_percent(self) -> int:
        """The share of the packets in the latest full rounds that got no answer."""
        sent = sum(2 * each.sent for each in self._window)
        return 100 * sum(each.lost for each in self._window) // sent if sent else 0

    @property
    def is_losing(self) -> bool:
        """Whether the peer answers, but the path is bad or looks as if it were going to be found bad."""
        if self._silent_rounds:
            return False
        is_bad = self.state in (NetworkPath.LOSSY, NetworkPath.LARGE_LOST)
        return is_bad or self.loss_percent >= _LOSSY_PERCENT

    def begin_round(self, tick: int) -> int:
        """Return how many packets of each size are to be sent now, as the round `round_number`."""
        if self.state in (NetworkPath.DOUBTFUL, NetworkPath.LOSSY, NetworkPath.LARGE_LOST):
            count = _FULL_PACKETS
        elif tick % _IDLE_TICKS == 0:
            count = IDLE_PACKETS
        else:
            return 0
        self.round_number += 1
        self._open = _Round(self.round_number, count)
        return count

    def finish_round(self, answers: Iterable[Answer], *, was_heard: bool) -> None:
        """Take the answers that have come since the last tick, also to earlier rounds, and judge the path.

        `was_heard` says that the peer has lately sent packets of its own.
        """
        for answer in answers:
            self._count(answer)
        finished, self._open = self._open, None
        if finished is None:
            return
        if not (finished.small or finished.large):
            self._note_silence(was_heard=was_heard)
            return
        self._silent_rounds = 0
        if not self._has_worked:
            return
        if finished.sent == _FULL_PACKETS:
            self._window.append(finished)
        self.state = self._verdict(finished)
        if self.state == NetworkPath.GOOD:
            self._window.clear()

    def _count(self, answer: Answer) -> None:
        self._deaf_rounds = 0
        self._has_worked |= answer.is_large
        if self.round_number - answer.round_number > _LATE_ROUNDS:
            self._forget()
        for each in (*self._window, self._open):
            if each is None or each.number != answer.round_number:
                continue
            if answer.is_large:
                each.large += 1
            else:
                each.small += 1

    def _note_silence(self, *, was_heard: bool) -> None:
        self._silent_rounds += 1
        self._deaf_rounds = self._deaf_rounds + 1 if was_heard else 0
        if self._silent_rounds >= _SILENT_ROUNDS:
            self._forget()
        elif self.state == NetworkPath.GOOD:
            self.state = NetworkPath.DOUBTFUL
        if self._has_worked and self._deaf_rounds >= _DEAF_ROUNDS:
            self.state = NetworkPath.DEAF

    def _forget(self) -> None:
        self._window.clear()
        self.state = NetworkPath.UNKNOWN

    def _verdict(self, latest: _Round) -> NetworkPath.State.ValueType:
        """Return the state after a round that got answers."""
        window = self._window
        was_bad = self.state in (NetworkPath.LOSSY, NetworkPath.LARGE_LOST)
        if not was_bad and not latest.lost:
            return NetworkPath.GOOD
        if len(window) < _WINDOW:
            return NetworkPath.DOUBTFUL
        small_ones_pass = 2 * sum(each.small for each in window) >= _WINDOW * _FULL_PACKETS
        if small_ones_pass and not any(each.large for each in window):
            return NetworkPath.LARGE_LOST
        if was_bad:
            if self.loss_percent < _RECOVERED_PERCENT:
                return NetworkPath.GOOD
            # After an MTU is corrected, the packets that were lost before must not pass for random loss.
            return self.state if not all(each.large for each in window) else NetworkPath.LOSSY
        # The worst round is left out, because the peer may have stopped in the middle of it.
        lost = sum(sorted(each.lost for each in window)[:-1])
        is_lossy = 100 * lost >= _LOSSY_PERCENT * 2 * _FULL_PACKETS * (_WINDOW - 1)
        return NetworkPath.LOSSY if is_lossy else NetworkPath.GOOD


def are_all_losing(gauges: Iterable[PathGauge]) -> bool:
    """Return whether a node's paths point to a fault of its own: enough of them lose packets to tell, and
    none is good."""
    known = [each for each in gauges if each.state != NetworkPath.UNKNOWN]
    return len(known) >= WITNESSES and all(each.is_losing for each in known)
