"""The tests notice when a safety rule is disabled: a simulated schedule fails, or a unit test.

`./scripts/robustness --mutations` also tries those mutations that take many schedules.
"""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.robustness.every_mutation import MUTATIONS, Mutation, first_finding, first_findings
from tests.robustness.mutations import require_fitting_patch

QUICK = [one for one in MUTATIONS if not one.is_slow]
BY_UNIT_TEST = [one for one in MUTATIONS if one.unit_test]


def name_of(one: Mutation) -> str:
    return one.name.replace(" ", "-")


@pytest.mark.parametrize("one", QUICK, ids=name_of)
def test_a_schedule_fails_without_the_rule_that(one: Mutation):
    seed, failure = first_finding(one)
    assert failure, f"{one.seeds} schedules passed without the rule that {one.name}"
    assert seed >= 0


def test_mutations_are_tried_in_processes_of_their_own():
    quickest = next(one for one in QUICK if one.name == "disks sync")
    ((seed, failure),) = first_findings([quickest], processes=1)
    assert (seed, failure) == first_finding(quickest)


def run_unit_test(one: Mutation, *options: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *options, one.unit_test],
        env=os.environ | {"H9S_MUTATION": one.name},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.parametrize("one", BY_UNIT_TEST, ids=name_of)
def test_a_unit_test_fails_without_the_rule_that(one: Mutation):
    done = run_unit_test(one, "-p", "tests.robustness.mutating")
    assert (done.returncode, "1 failed" in done.stdout) == (1, True), done.stdout
    require_fitting_patch(done.stdout)
    whole = run_unit_test(one)
    assert whole.returncode == 0, whole.stdout
