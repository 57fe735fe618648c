"""The result of a test, from its output or from what it needs. Pure."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum


class Verdict(StrEnum):
    """What the page says of a test."""

    PASSES = "passes"
    NOT_YET = "not yet"
    NEVER = "never"


@dataclass(frozen=True)
class Result:
    """A verdict, and why a test does not pass."""

    verdict: Verdict
    reason: str = ""


PASSED = Result(Verdict.PASSES)
#: The exit codes of `timeout` when it had to interrupt or kill.
_TIMED_OUT = (124, 137, -9)
_REASON_LENGTH = 200

_NO_TOKEN_SECRETS = Result(
    Verdict.NEVER,
    "not run: it waits for a Secret with a ServiceAccount's token, which Kubernetes has not made since 1.24",
)
#: Tests that cannot pass, by a part of their name.
_NOT_RUN = {
    "Namespaces [Serial] should ensure that all ": _NO_TOKEN_SECRETS,
    "ServiceAccounts should allow opting out of API token automount": _NO_TOKEN_SECRETS,
    "ServiceAccounts should mount an API token into pods": _NO_TOKEN_SECRETS,
    "Should recreate evicted statefulset": Result(
        Verdict.NEVER, "not run: a pod whose host port is in use waits for it; the test wants it to fail"
    ),
}


def result_without_running(test: str) -> Result | None:
    """Return why a test cannot pass; None if it has to run."""
    return next((result for part, result in _NOT_RUN.items() if part in test), None)


def result_of(exit_code: int, output: str) -> Result:
    """Return the result of an e2e.test that ran one test. A test that skips itself has not passed."""
    if exit_code == 0:
        passed = re.search(r"^SUCCESS! -- 1 Passed \| 0 Failed", output, re.MULTILINE)
        return PASSED if passed else Result(Verdict.NOT_YET, "fails: the suite skipped it")
    if failure := re.search(r"FAIL: (.*?)(?:\nFull Stack Trace|\Z)", output, re.DOTALL):
        # Gomega prints an error's structure, with addresses, before its text.
        text = re.sub(r"^    <.*?>: \{$.*?^    \}$", "", failure[1], flags=re.DOTALL | re.MULTILINE)
        why = " ".join(text.split())[:_REASON_LENGTH].rstrip()
    else:
        why = "it did not end in time" if exit_code in _TIMED_OUT else f"exit code {exit_code}"
    return Result(Verdict.NOT_YET, f"fails: {why}")


def is_unexpected(result: Result) -> bool:
    """Return whether a test failed for a cause that is not known."""
    return result.reason.startswith("fails: ")
