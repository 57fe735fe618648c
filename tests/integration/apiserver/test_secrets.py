"""Real replicas: what is on their disks, and what one without the keys says."""

from __future__ import annotations

import random

import pytest

from cluster.slowness import scaled
from h9s._pb import config_pb2
from h9s.apiserver.secret_encryption import add_key
from h9s.client import Client, RetryPolicy
from h9s.clock import SystemClock, system_random
from h9s.errors import TimeoutExpiredError
from tests.builders.configuration import secret
from tests.integration.apiserver.replicas import Replicas

WORD = b"correct-horse-battery-staple"


def word_secret() -> config_pb2.Secret:
    return secret(data={"word": WORD})


@pytest.fixture
async def replicas(tmp_path):
    add_key(tmp_path / "secret-keys.yaml", clock=SystemClock(), rng=system_random())
    made = Replicas(tmp_path, count=1, settings={"secretKeys": "secret-keys.yaml"})
    await made.init()
    yield made
    await made.kill()


async def test_no_file_of_a_replica_holds_a_secret(replicas):
    await replicas.start("r1")
    async with replicas.client() as client:
        await client.create(word_secret())
        found = await client.get(config_pb2.Secret, "password", "default")
        assert found.data["word"] == WORD
    await replicas.stop("r1")
    written = [path for path in replicas.data_dir("r1").rglob("*") if path.is_file()]
    assert any(b"h9s:sealed" in path.read_bytes() for path in written)
    assert not [path for path in written if WORD in path.read_bytes()]
    await replicas.start("r1")
    async with replicas.client() as client:
        assert (await client.get(config_pb2.Secret, "password", "default")).data["word"] == WORD
    await replicas.stop("r1")
    (replicas.folder / "secret-keys.yaml").unlink()
    add_key(replicas.folder / "secret-keys.yaml", clock=SystemClock(), rng=system_random())
    await replicas.start("r1")
    await replicas.leader()
    # It asks again for a while: another replica may have the key.
    timeout = RetryPolicy(deadline=scaled(10))
    async with Client(replicas.config, clock=SystemClock(), rng=random.Random(), retry=timeout) as client:
        with pytest.raises(TimeoutExpiredError, match="which this replica does not have"):
            await client.get(config_pb2.Secret, "password", "default")
