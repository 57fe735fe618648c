"""The seeds that the simulations run, which H9S_SIM_SEEDS can choose."""

from __future__ import annotations

import os

from cluster.sim.__main__ import parse_seeds

DEFAULT_COUNT = 300
#: Seeds in one test, so that tests can be spread over processors.
CHUNK = 10


def chosen() -> range:
    text = os.environ.get("H9S_SIM_SEEDS", str(DEFAULT_COUNT))
    return parse_seeds(text) if ".." in text else range(int(text))


CHUNKS = [chosen()[start : start + CHUNK] for start in range(0, len(chosen()), CHUNK)]
