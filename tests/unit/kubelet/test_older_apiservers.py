"""A whole howbelet whose apiservers lack the kinds of this version, as during an upgrade."""

import asyncio
from unittest.mock import patch

from h9s.api.kinds import APPLICATIONS_LEVEL, KINDS
from h9s.errors import InvalidError
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.virtual_node import Node
from tests.unit.kubelet.world import assigned_pod

NEW_KINDS = {kind.kind for kind in KINDS if kind.feature_level == APPLICATIONS_LEVEL}


@virtual
async def test_it_runs_pods_and_lists_the_new_kinds_once_they_are_known(tmp_path):
    node = Node(tmp_path)
    real = node.api.objects.list
    unknown, listed = set(NEW_KINDS), set()

    def answer(request):
        if request.key.kind in unknown:
            raise InvalidError(f"unknown kind '{request.key.kind}.h9s.io'")
        listed.add(request.key.kind)
        return real(request)

    with patch.object(node.api.objects, "list", answer):
        await node.start(local_path_directory=str(tmp_path / "local-path"))
        try:
            await asyncio.sleep(30)
            node.put(assigned_pod())
            await until(lambda: node.phase("web") == "Running")
            unknown.clear()
            await until(lambda: listed >= NEW_KINDS, seconds=15)
        finally:
            await node.stop()
