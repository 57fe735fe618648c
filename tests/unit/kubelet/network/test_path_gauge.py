"""What a gauge makes of the answers on one path."""

from __future__ import annotations

import random
import socket
from ipaddress import IPv4Address
from unittest.mock import Mock

import pytest

from h9s._pb.api_pb2 import NetworkPath
from h9s.api.network.paths import BAD_STATES, neighbours
from h9s.kubelet.network.path_gauge import Answer, PathGauge, are_all_losing
from h9s.kubelet.network.probe_line import HEADER_BYTES, Heard, ProbeLine, announced_size


class Path:
    """A gauge, and a peer that answers it."""

    def __init__(self, seed=0):
        self.gauge = PathGauge()
        self.packets = 0
        self._rng = random.Random(seed)
        self._tick = 0
        self._waiting = []

    def run(self, ticks, *, loss=0.0, loses_large=False, is_stalled=False, was_heard=False):
        """Return the states after so many ticks. `loss` is that of each direction. A stalled peer answers
        later, and its buffer takes 30 packets."""
        states = []
        for _ in range(ticks):
            count = self.gauge.begin_round(self._tick)
            self._tick += 1
            self.packets += 2 * count
            for is_large in (False, True) * count:
                passes = self._rng.random() < (1 - loss) ** 2 and not (is_large and loses_large)
                if passes and len(self._waiting) < 30:
                    self._waiting.append(Answer(self.gauge.round_number, is_large))
            answers = []
            if not is_stalled:
                answers, self._waiting = self._waiting, []
            self.gauge.finish_round(answers, was_heard=was_heard)
            states.append(self.gauge.state)
        return states


def good_path(seed=0):
    path = Path(seed)
    assert path.run(4)[-1] == NetworkPath.GOOD
    return path


def test_a_good_path_gets_two_packets_a_second():
    path = Path()
    assert set(path.run(100)) == {NetworkPath.GOOD}
    assert path.packets == 200


@pytest.mark.parametrize("seed", range(20))
def test_heavy_loss_is_found_and_stays_found_until_it_ends(seed):
    path = good_path(seed)
    assert set(path.run(100, loss=0.2)[15:]) == {NetworkPath.LOSSY}
    assert 20 <= path.gauge.loss_percent <= 55
    assert path.run(6)[-1] == NetworkPath.GOOD


def test_an_hour_of_slight_loss_makes_no_path_bad():
    assert not set(good_path().run(3600, loss=0.02)) & set(BAD_STATES)


def test_lost_large_packets_are_found_and_never_pass_for_random_loss():
    path = good_path()
    states = path.run(8, loses_large=True)
    assert states[-1] == NetworkPath.LARGE_LOST
    states += path.run(6)
    assert states[-1] == NetworkPath.GOOD
    assert NetworkPath.LOSSY not in states


def test_a_path_that_never_took_large_packets_is_not_judged():
    path = Path()
    assert set(path.run(100, loses_large=True)) == {NetworkPath.UNKNOWN}
    assert path.packets == 200


@pytest.mark.parametrize("seed", range(10))
def test_a_peer_that_answers_late_never_looks_lossy(seed):
    path, rng = good_path(seed), random.Random(seed)
    for _ in range(200):
        states = path.run(rng.randint(1, 12), is_stalled=True) + path.run(rng.randint(1, 3))
        assert not set(states) & set(BAD_STATES)


def test_a_link_that_goes_down_and_up_never_looks_lossy():
    path = good_path()
    for down in range(1, 12):
        assert not set(path.run(down, loss=1.0) + path.run(3)) & set(BAD_STATES)


def test_a_peer_that_sends_but_never_answers_is_deaf():
    path = good_path()
    assert path.run(10, loss=1.0, was_heard=True)[-1] == NetworkPath.DEAF
    assert path.run(4, loss=1.0)[-1] == NetworkPath.UNKNOWN


def test_a_node_suspects_itself_only_if_several_paths_lose_and_none_is_good():
    good, off, first, second = (good_path(seed) for seed in range(4))
    off.run(10, loss=1.0)
    first.run(20, loss=0.2)
    second.run(20, loses_large=True)
    assert are_all_losing([first.gauge, second.gauge, off.gauge])
    assert not are_all_losing([first.gauge, off.gauge])
    assert not are_all_losing([first.gauge, second.gauge, good.gauge])


@pytest.mark.parametrize(("size", "count"), [(1, 0), (2, 1), (3, 2), (5, 4), (50, 4)])
def test_each_node_has_few_neighbours_and_is_theirs_too(size, count):
    names = [f"n{number}" for number in range(size)]
    for name in names:
        assert len(neighbours(name, names)) == count
        assert all(name in neighbours(other, names) for other in neighbours(name, names))


@pytest.mark.parametrize(("peer_size", "expected"), [(1280, 1280), (9000, 1500)])
def test_the_end_with_the_smaller_mtu_decides_what_full_size_is(peer_size, expected):
    asking = Mock(socket.socket, getsockopt=Mock(return_value=1500))
    line = ProbeLine(asking, IPv4Address("192.0.2.1"), heard=lambda: Heard(0.0, peer_size), monotonic=float)
    line.send(1)
    small, large = (call.args[0] for call in asking.send.call_args_list)
    assert len(large) + HEADER_BYTES == expected
    assert announced_size(small) == announced_size(large) == 1500
