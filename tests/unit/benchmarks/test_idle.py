from __future__ import annotations

import os
import time

import pytest

from benchmarks.idle import Measurement, beside, of_processes, results_of, results_of_swarm, used_between
from benchmarks.usage import Usage, proportional_usage_of, usage_of


def test_the_busiest_machine_is_shown_with_its_components_and_the_largest_counts_for_memory():
    before = {"h1": {"apiserver": Usage(1.0, 50.0)}, "h2": {"apiserver": Usage(5.0, 90.0, 1000)}}
    after = {
        "h1": {"apiserver": Usage(2.0, 60.0), "proxy": Usage(0.5, 10.0)},
        "h2": {"apiserver": Usage(5.5, 100.0, 501_000)},
    }
    docker = {"h1": {"dockerd": Usage(0.25, 40.0)}, "h2": {"dockerd": Usage(0.25, 5.0)}}
    measured = Measurement(used_between(before, after), docker, seconds=50.0, revisions=10)
    empty = Measurement({"h1": {"apiserver": Usage(0.1, 30.0)}}, docker, seconds=10.0, revisions=1)
    results = {one.name: one.value for one in (*results_of(empty, measured), *of_processes(measured))}
    assert results == pytest.approx(
        {
            "empty: most memory": 30,
            "empty: most processor": 1,
            "empty: average processor": 1,
            "empty: most written": 0,
            "empty: revisions": 6,
            "in use: most memory": 100,
            "in use: most processor": 3,
            "in use: average processor": 2,
            "in use: most written": 0.864,
            "in use: revisions": 12,
            "in use, with Docker: most memory": 110,
            "in use, with Docker: most processor": 3.5,
            "in use, with Docker: average processor": 2.5,
            "in use, with Docker: most written": 0.864,
            "apiserver: processor": 2,
            "apiserver: memory": 60,
            "apiserver: written": 0,
            "proxy: processor": 1,
            "proxy: memory": 10,
            "proxy: written": 0,
            "dockerd: processor": 0.5,
            "dockerd: memory": 40,
            "dockerd: written": 0,
        }
    )


def test_swarm_alone_is_what_it_adds_to_plain_docker():
    ours = Measurement({"h1": {"apiserver": Usage(1.5, 200.0)}}, {"h1": {"dockerd": Usage(0.5, 100.0)}}, 50.0)
    plain = Measurement({"h1": {}}, {"h1": {"dockerd": Usage(0.5, 80.0)}}, 100.0)
    swarm = Measurement({"h1": {}}, {"h1": {"dockerd": Usage(1, 90.0), "containerd": Usage(1, 30.0)}}, 100.0)
    compared = beside("Swarm", results_of(ours, ours), results_of_swarm(plain, swarm))
    assert {one.name: (one.value, one.peer, one.ratio) for one in compared if one.peer} == {
        "beside Swarm, in use: most memory": (200.0, 40.0, 5.0),
        "beside Swarm, in use: most processor": (3.0, 1.5, 2.0),
        "beside Swarm, in use: average processor": (3.0, 1.5, 2.0),
        "beside Swarm, in use, with Docker: most memory": (300.0, 120.0, 2.5),
        "beside Swarm, in use, with Docker: most processor": (4.0, 2.0, 2.0),
        "beside Swarm, in use, with Docker: average processor": (4.0, 2.0, 2.0),
    }


def test_the_usage_of_a_process():
    before = usage_of(os.getpid())
    end = time.process_time() + 0.1
    while time.process_time() < end:
        pass
    after = proportional_usage_of(os.getpid())
    assert after.cpu_seconds - before.cpu_seconds >= 0.08
    assert 0 < after.memory_mib <= usage_of(os.getpid()).memory_mib
