from __future__ import annotations

import os
import time

import pytest

from benchmarks.idle import Measurement, results_of, used_between
from benchmarks.usage import Usage, proportional_usage_of, usage_of


def test_the_busiest_machine_is_shown_with_its_components_and_the_largest_counts_for_memory():
    before = {"h1": {"apiserver": Usage(1.0, 50.0)}, "h2": {"apiserver": Usage(5.0, 90.0)}}
    after = {
        "h1": {"apiserver": Usage(2.0, 60.0), "proxy": Usage(0.5, 10.0)},
        "h2": {"apiserver": Usage(5.5, 100.0)},
    }
    docker = {"h1": {"dockerd": Usage(0.25, 40.0)}, "h2": {"dockerd": Usage(0.25, 5.0)}}
    measured = Measurement(used_between(before, after), docker, seconds=50.0)
    results = {result.name: (result.value, result.met) for result in results_of(measured, None)}
    assert results == {
        "h9s alone, the busiest machine: processor": (pytest.approx(3.0), True),
        "h9s alone, a machine on average: processor": (pytest.approx(2.0), None),
        "h9s alone, the largest machine: memory": (100.0, True),
        "with dockerd and containerd, the busiest machine: processor": (pytest.approx(3.5), None),
        "with dockerd and containerd, a machine on average: processor": (pytest.approx(2.5), None),
        "with dockerd and containerd, the largest machine: memory": (110.0, None),
        "apiserver: processor": (pytest.approx(2.0), None),
        "apiserver: memory": (60.0, None),
        "proxy: processor": (pytest.approx(1.0), None),
        "proxy: memory": (10.0, None),
        "dockerd: processor": (pytest.approx(0.5), None),
        "dockerd: memory": (40.0, None),
    }


def test_swarm_is_compared_only_with_h9s_and_dockers_daemons_together():
    ours = Measurement({"h1": {"apiserver": Usage(1.5, 200.0)}}, {"h1": {"dockerd": Usage(0.5, 100.0)}}, 50.0)
    swarm = Measurement({"h1": {}}, {"h1": {"dockerd": Usage(1, 90.0), "containerd": Usage(1, 30.0)}}, 100.0)
    compared = {one.name: (one.value, one.peer, one.ratio) for one in results_of(ours, swarm) if one.peer}
    assert compared == {
        "with dockerd and containerd, the busiest machine: processor": (4.0, 2.0, 2.0),
        "with dockerd and containerd, a machine on average: processor": (4.0, 2.0, 2.0),
        "with dockerd and containerd, the largest machine: memory": (300.0, 120.0, 2.5),
    }


def test_the_usage_of_a_process():
    before = usage_of(os.getpid())
    end = time.process_time() + 0.1
    while time.process_time() < end:
        pass
    after = proportional_usage_of(os.getpid())
    assert after.cpu_seconds - before.cpu_seconds >= 0.08
    assert 0 < after.memory_mib <= usage_of(os.getpid()).memory_mib
