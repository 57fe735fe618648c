"""The metrics of a machine's other components, as its howbelet passes them on."""

from __future__ import annotations

import asyncio
import gzip
import socket
from contextlib import asynccontextmanager

import pytest

from h9s.errors import RefusedError, UsageError
from h9s.kubelet.settings.components import Component, parse_components
from h9s.kubelet.stats import components
from h9s.kubelet.stats.components import all_metrics, merged, object_states
from tests.scrapes import Scrape

TEXT = """\
# HELP wait_seconds Waits.
# TYPE wait_seconds histogram
wait_seconds_bucket{le="+Inf",path="a} \\"b"} 2.0
wait_seconds_count{path="a} \\"b"} 2.0
# HELP up_since When.
# TYPE up_since gauge
up_since 5.0
"""


@asynccontextmanager
async def answering(answer: bytes):
    """The address of a server that gives this answer."""

    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(answer)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"


def test_the_texts_of_several_become_one_with_their_labels():
    scrape = Scrape(merged({("api", "n1/r1"): TEXT, ("api", "n1/r2"): TEXT, ("proxy", "n1/proxy"): None}))
    assert scrape.values("wait_seconds_count", job="api", path='a} "b') == [2, 2]
    assert scrape.values("up_since", instance="n1/r2") == [5]
    assert scrape.values("h9s_component_up") == [1, 1, 0]


@pytest.mark.parametrize(
    "answer",
    [
        b"",
        b"SSH-2.0\r\n",
        b"HTTP/1.0 404 No\r\nA: b\r\n\r\n",
        b"HTTP/1.0 200 OK\r\nContent-Length: 9\r\n\r\na 1",
    ],
)
async def test_a_component_with_a_bad_answer_is_down_and_the_others_are_served(answer):
    async with (
        answering(answer) as bad,
        answering(b"HTTP/1.0 200 OK\r\nA: b\r\n\r\n" + TEXT.encode()) as good,
    ):
        scrape = Scrape(await all_metrics("n1", "", parse_components([f"bad={bad}", f"api/r1={good}"])))
    assert scrape.values("h9s_component_up", job="bad", instance="n1/bad") == [0]
    assert scrape.values("up_since", job="api", instance="n1/r1") == [5]


async def test_a_controller_manager_that_hangs_is_named(monkeypatch):
    monkeypatch.setattr(components, "_STATES_TIMEOUT", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(RefusedError, match=f"controller-manager at {address} has not answered"):
            await object_states([Component("controller-manager", "c1", address)])


async def test_a_machine_without_a_controller_manager_has_no_states():
    assert gzip.decompress(await object_states([])) == b""


@pytest.mark.parametrize("texts", [["proxy"], ["proxy=7455"], ["=a:1"], ['a"b=a:1'], ["a=a:1", "a/a=a:2"]])
def test_a_bad_option_is_refused(texts):
    with pytest.raises(UsageError, match="--component-metrics"):
        parse_components(texts)
