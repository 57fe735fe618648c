"""The promise: a database outlives its machine, on three machines that are servers and workers."""

from __future__ import annotations

import pytest

from tests.lab.volumes.scenarios import cut_the_power_of_postgres

pytestmark = pytest.mark.timeout(900)

CLUSTER = {"guests": 3, "guests_are_servers": True}


def test_postgres_moves_with_all_its_commits_and_its_machine_catches_up(cluster):
    cut_the_power_of_postgres(cluster, as_leader=True)
