"""Reads what h9s says about a fault, and does what it advises."""

from __future__ import annotations

import re
from collections.abc import Callable

from cluster.lab.bare.sick_machines.shop import Shop
from cluster.lab.bare.volume_cluster import CLIENT
from tests.lab.events.identity import advised
from tests.lab.volumes.support import TIMEOUT, eventually

CLUSTER = {"guests": 3, "guests_are_servers": True, "public": True}
#: No fault that passes may lead to these.
_DESTRUCTIVE_ADVICE = ("h9s uninstall", "recovery.md", "delete node")


def await_words(ask: Callable[[], str], pattern: str) -> str:
    """Ask until the answer matches a regular expression. No answer on the way may advise to destroy data."""
    answers = [""]

    def matches() -> bool:
        answers.append(" ".join(ask().split()))
        for advice in _DESTRUCTIVE_ADVICE:
            assert advice not in answers[-1], answers[-1]
        return bool(re.search(pattern, answers[-1]))

    try:
        eventually(matches)
    except TimeoutError:
        raise AssertionError(f"{pattern} is not in: {answers[-1]}") from None
    return answers[-1]


def follow_advice(shop: Shop, said: str, start: str, options: str = "") -> str:
    """Run the first advised command that begins so, with these options at its end; return its output."""
    return shop.cluster.shell(CLIENT, f"{advised(said, start)} {options} 2>&1")


def commit_for_a_while(shop: Shop) -> None:
    """Commit 150 rows, for which the client needs half a minute or more."""
    shop.recorder.await_commits(150, timeout=TIMEOUT)


def pod_names(shop: Shop) -> set[str]:
    return {pod.metadata.name for pod in shop.ready_pods()}
