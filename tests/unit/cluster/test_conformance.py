"""What scripts/conformance concludes from the suite's output, and the page that it writes."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.conformance.page import updated_page
from cluster.conformance.results import (
    PASSED,
    Result,
    Verdict,
    is_unexpected,
    result_of,
    result_without_running,
)
from cluster.conformance.suite import prepare_suite
from h9s.errors import UsageError

DNS = "[sig-network] DNS should provide DNS for services  [Conformance]"
JOB = "[sig-apps] Job should delete a job [Conformance]"
WEBHOOK = "[sig-api-machinery] AdmissionWebhook [Privileged:ClusterAdmin] should honor timeout [Conformance]"
TESTS = [DNS, JOB, WEBHOOK]
FAILURE = """\
Jan  1 10:00:00.000: FAIL: Unexpected error:
    <*errors.errorString | 0xc000216220>: {
        s: "timed out",
    }
    timed out
occurred

Full Stack Trace
"""


def test_a_test_passes_only_if_it_ran():
    assert result_of(0, "\nSUCCESS! -- 1 Passed | 0 Failed | 0 Pending") == PASSED
    assert is_unexpected(result_of(0, "\nSUCCESS! -- 0 Passed | 0 Failed | 0 Pending"))


@pytest.mark.parametrize(
    ("exit_code", "output", "reason"),
    [
        (1, FAILURE, "fails: Unexpected error: timed out occurred"),
        (124, "SUCCESS! -- 1 Passed | 0 Failed", "fails: it did not end in time"),
        (2, "panic", "fails: exit code 2"),
    ],
)
def test_a_failure_has_its_cause(exit_code: int, output: str, reason: str):
    assert result_of(exit_code, output) == Result(Verdict.NOT_YET, reason)


def test_tests_of_missing_features_do_not_run():
    result = result_without_running("[sig-apps] StatefulSet Should recreate evicted statefulset")
    assert result is not None
    assert (result.verdict, result.reason.partition(":")[0]) == (Verdict.NEVER, "not run")
    assert result_without_running(WEBHOOK) is None
    assert result_without_running(DNS) is None


def test_a_focused_run_changes_only_its_rows_and_says_so():
    failed = Result(Verdict.NOT_YET, "fails: a | b <nil> &amp; `c`")
    first = updated_page("", TESTS, dict.fromkeys(TESTS, failed), run="Monday")
    second = updated_page(first, TESTS, {JOB: PASSED}, run="Tuesday")
    assert [line for line in second.splitlines() if line not in first.splitlines()] == [
        "| **all** | 3 | 1 | 2 | 0 |",
        "| sig-apps | 1 | 1 | 0 | 0 |",
        "- Focused run, which updated only its own rows: 1 of the tests, Tuesday.",
    ]
    assert "Job should delete a job" in first
    assert "Job should delete a job" not in second
    assert "| **all** | 3 | 2 | 1 | 0 |" in updated_page(second, TESTS, {DNS: PASSED}, run="Wednesday")
    assert "- Complete run: Monday." in second
    assert updated_page(second, TESTS, dict.fromkeys(TESTS, failed), run="Monday") == first


def test_a_test_without_a_result_does_not_pass():
    page = updated_page("", TESTS, {JOB: PASSED}, run="Monday")
    assert "| sig-network | DNS should provide DNS for services | not yet | not run so far |" in page
    assert "Complete run" not in page
    of_another_suite = updated_page("", [JOB], {JOB: PASSED}, run="Sunday")
    assert "| **all** | 3 | 1 | 2 | 0 |" in updated_page(of_another_suite, TESTS, {JOB: PASSED}, run="Monday")


def test_without_a_suite_the_error_says_how_to_build_one(tmp_path: Path):
    with pytest.raises(UsageError, match=r"(?s)has no conformance suite.*apt-get source kubernetes"):
        prepare_suite(tmp_path / "nothing")
