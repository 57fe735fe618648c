"""A Compose file can choose the pool of a volume."""

from __future__ import annotations

import pytest

from h9s.api.volumes.pools import POOL
from tests.unit.compose.projects import Converted, refusal, web


def named(volume: str, mount: str = "'db:/db'") -> str:
    return web(f"volumes: [{mount}]", top=f"volumes: {{db: {volume}}}")


@pytest.mark.parametrize(
    ("text", "pool"),
    [
        (named("{x-h9s-pool: data}"), "data"),
        (named("{x-h9s-pool: ''}"), None),
        (named("{}", "{type: volume, target: /db, x-h9s-pool: data}"), "data"),
        (named("{}", "{type: bind, source: ./db, target: /db, x-h9s-pool: data}"), "data"),
    ],
)
def test_the_claim_names_the_pool(text, pool):
    found = Converted(text)
    (claim,) = found.all("PersistentVolumeClaim")
    assert claim["metadata"].get("annotations", {}).get(POOL) == pool
    assert not any("x-h9s-pool" in each for each in found.warnings)


def test_what_is_in_no_pool_gets_a_warning():
    found = Converted(named("{x-h9s-pool: data, external: true}"))
    assert any("x-h9s-pool" in each and "ignored" in each for each in found.warnings)


def test_a_folder_and_two_pools_are_refused():
    assert "is not the name of a pool" in refusal(named("{x-h9s-pool: /mnt/data}"))
    both = named("{x-h9s-pool: a}", "{type: volume, source: db, target: /db, x-h9s-pool: b}")
    assert "cannot be in both the pools" in refusal(both)
