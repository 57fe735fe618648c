from __future__ import annotations

import pytest

from benchmarks.machines import longest_pause


@pytest.mark.parametrize(
    ("answered", "pause"),
    [([11, 12, 18, 19], 6), ([17, 19], 7), ([11, 12], 8), ([], 10), ([0, 13, 16, 19, 40], 3)],
    ids=["in the middle", "at first", "at last", "no answer", "answers outside do not count"],
)
def test_the_longest_pause_includes_both_ends(answered: list[float], pause: float):
    assert longest_pause(10, answered, 20) == pause
