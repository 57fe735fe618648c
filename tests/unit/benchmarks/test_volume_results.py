from __future__ import annotations

from benchmarks.volumes.faults import results_of


def test_one_slow_round_misses_the_aim():
    results = results_of({"pause": [3.0, 7.0, 4.0], "start": [1.0]}, {"pause": 6.0})
    assert [(each.name, each.value, each.met) for each in results] == [
        ("pause: median", 4.0, None),
        ("pause: worst", 7.0, False),
        ("start: median", 1.0, None),
        ("start: worst", 1.0, None),
    ]
