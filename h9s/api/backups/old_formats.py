"""Reads the statuses of restores and targets that 0.4.0 or earlier wrote, which have only sentences. Pure.

Those versions no longer change, so neither do their sentences.
"""

from __future__ import annotations

import re

from h9s.api.backups import backups

_REPLACE_DATA = re.compile(r"replace the data of claim ([^/]+)/([^:]+):")
_MORE = re.compile(r"and \d+ more")


def replaced_claim(sentence: str) -> tuple[str, str] | None:
    """Return the namespace and name of the claim whose data the step replaces, or None for other steps."""
    match = _REPLACE_DATA.match(sentence)
    return (match[1], match[2]) if match else None


def counts_more_steps(sentence: str) -> bool:
    """Return whether the sentence stands for the steps that were cut off."""
    return _MORE.fullmatch(sentence) is not None


def says_what_a_copy_reaches(sentence: str) -> bool:
    """Return whether the step says what a restored copy can connect to."""
    return sentence.startswith(backups.REACHES)


def warns_of_failed_test(warning: str) -> bool:
    """Return whether a target's warning says that it has not proved to be append-only."""
    return warning.startswith("it is set to be append-only, but ")
