"""Backup targets during an upgrade."""

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s.api.backups.backups import APPEND_ONLY_LEVEL
from h9s.errors import RefusedError
from h9s.testing.memory_store import MemoryStore
from tests.integration.apiserver.serving import serving


async def test_no_target_is_append_only_while_an_older_server_would_ignore_it(monkeypatch):
    level = APPEND_ONLY_LEVEL - 1
    monkeypatch.setattr(MemoryStore, "cluster_level", lambda _: level)
    target = BackupTarget()
    target.metadata.name, target.spec.url, target.spec.append_only = "vault", "/srv/vault", True
    async with serving() as apiserver, apiserver.client() as client:
        with pytest.raises(RefusedError, match="until all apiservers are upgraded"):
            await client.create(target)
        level += 1
        assert (await client.create(target)).spec.append_only
