"""A node that tests of volumes share."""

from __future__ import annotations

import pytest
import pytest_asyncio

from h9s.kubelet.kernel import linux_mounts
from tests.integration.kubelet.conftest import BOTH
from tests.integration.kubelet.live import living
from tests.integration.kubelet.nfs_server import NfsServer


@pytest.fixture(scope="module", params=BOTH)
def runtime_name(request):
    return request.param


@pytest.fixture(scope="module")
def nfs_server(runtime_name, tmp_path_factory):
    server = NfsServer(tmp_path_factory.mktemp(f"nfs-{runtime_name}"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", server.path)
        yield server


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def live(runtime_name, nfs_server, tmp_path_factory):
    async with living(runtime_name, tmp_path_factory.mktemp("node")) as live:
        yield live
    assert linux_mounts.mounts_below(live.folder) == []
    assert list((live.folder / "data" / "volumes").iterdir()) == []
