"""Hundreds of simulated lives. H9S_SIM_SEEDS chooses which: `A..B` both included, or `N` for the first N."""

from __future__ import annotations

import pytest

from cluster.sim.simulation import SimResult, run_seed
from tests.sim.seeds import CHUNKS


def report(result: SimResult) -> str:
    lines = [*result.trace, *result.failures, f"replay with: ./scripts/sim --seeds {result.seed}"]
    return "\n".join(lines)


@pytest.mark.parametrize("seeds", CHUNKS, ids=lambda seeds: f"{seeds[0]}..{seeds[-1]}")
def test_all_invariants_hold(seeds: range) -> None:
    for seed in seeds:
        result = run_seed(seed)
        assert not result.failures, report(result)


def test_a_removed_replica_stops_although_its_name_was_added_again() -> None:
    result = run_seed(830179)
    assert any("r6 was removed, and stops" in line for line in result.trace)
    assert not result.failures, report(result)
