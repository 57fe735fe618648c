"""Every command of docs/tour.md, in its order and in two shells, prints what the page shows, no more."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from h9s._pb import apps_pb2, config_pb2, core_pb2
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.machine_parts.probes import missing_from_control_plane, missing_nodes
from tests.e2e.conftest import start
from tests.e2e.support import await_ready_pods, client_of
from tests.e2e.terminal import FAILED, terminal
from tests.e2e.tour import PAGE, blocks_of, failures_in, is_all_of


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    """The default cluster of a user whose home is `tmp_path`. It runs already, so that it has free ports."""
    try:
        yield start(tmp_path / ".h9s", runtime="process", example=True).cluster
    finally:
        take_down(Layout(tmp_path / ".h9s"))


async def take_tour(home: Path, environment: Mapping[str, str]) -> None:
    blocks = blocks_of(PAGE.read_text())
    async with terminal(home / "first", environment) as first, AsyncExitStack() as watch:
        second = None
        for block, after in zip(blocks, [*blocks[1:], None], strict=True):
            if block.in_second_terminal and block.is_commands:
                if second is not None:
                    second.assert_all_is_shown()
                await watch.aclose()
                second = await watch.enter_async_context(terminal(home / f"second-{block.line}", environment))
                second.type(block.text)
            elif block.in_second_terminal:
                assert second is not None
                await second.await_output(block)
            elif block.is_commands:
                shown = after.text if after and not (after.is_commands or after.in_second_terminal) else ""
                output = await first.run(block)
                report = f"line {block.line}:\n{block.text}\nhas printed:\n{output}"
                assert output.count(FAILED) == failures_in(shown), report
                assert is_all_of(shown, output.replace(f"{FAILED}\n", "")), report
        assert second is not None
        second.assert_all_is_shown()


async def test_the_tour_shows_what_happens_and_leaves_the_cluster_healthy(
    cluster: LocalCluster, tmp_path: Path
):
    environment = {name: value for name, value in os.environ.items() if name != "H9S_CONFIG"} | {
        "HOME": str(tmp_path),
        "KUBECONFIG": str(tmp_path / "kubeconfig"),
        "PATH": f"{cluster.programs}:{os.environ['PATH']}",
        "H9S_PYTHON": sys.executable,
    }
    await take_tour(tmp_path, environment)
    assert cluster.running() == list(cluster.components)
    async with client_of(cluster) as client:
        assert await missing_from_control_plane(client, cluster.layout.api_addresses) == ""
        assert await missing_nodes(client, cluster.node_names) == ""
        hello = await await_ready_pods(client, "app=hello", 3)
        assert len((await client.list(core_pb2.Pod, "default")).items) == len(hello)
        for kind, name in ((apps_pb2.Deployment, "hello"), (config_pb2.ConfigMap, "kube-root-ca.crt")):
            assert [one.metadata.name for one in (await client.list(kind, "default")).items] == [name]
