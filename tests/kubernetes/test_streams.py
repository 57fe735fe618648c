"""Input and output of containers on Docker, with a kubectl that speaks WebSocket and one that speaks SPDY."""

from __future__ import annotations

import os
import random

import pytest

from cluster.images.published import own_name
from cluster.slowness import scaled
from tests.integration.gateway.streams.clients import Kubectl
from tests.kubernetes import tools

IMAGE = f"--image={own_name('busybox:1.37')}"


@pytest.fixture(params=[tools.kubectl, tools.old_kubectl], ids=["websocket", "spdy"])
def kubectl(request, kubeconfig, namespace, tmp_path):
    program = Kubectl(
        request.param(), {"KUBECONFIG": str(kubeconfig), "HOME": str(tmp_path), "PATH": os.defpath}
    )

    async def run(*arguments, stdin=b"", code=0):
        found, out, err = await program.run(f"--namespace={namespace}", *arguments, stdin=stdin)
        assert found == code, err
        return out

    return run


async def test_much_input_arrives_whole_or_may_be_left_unread(kubectl, tmp_path):
    data = random.Random(1).randbytes(20_000_000)
    (tmp_path / "sent").write_bytes(data)
    await kubectl("run", "box", IMAGE, "--", "sh", "-c", "trap exit TERM; sleep 600 & wait")
    await kubectl("wait", "pod/box", "--for=condition=Ready", f"--timeout={scaled(120):.0f}s")
    await kubectl("cp", tmp_path / "sent", "box:/large")
    await kubectl("cp", "box:/large", tmp_path / "received")
    is_whole = (tmp_path / "received").read_bytes() == data
    assert is_whole
    script = "head -c 1000000; exit 3"
    assert len(await kubectl("exec", "-i", "box", "--", "sh", "-c", script, stdin=data, code=3)) == 1_000_000


async def test_run_passes_input_and_returns_the_exit_code(kubectl):
    run = ("run", "once", IMAGE, "-i", "--rm", "--restart=Never")
    out = await kubectl(*run, "--", "sh", "-c", "wc -c; exit 3", stdin=b"12345", code=3)
    assert out.startswith(b"5\n")
    assert await kubectl("get", "pods", "--output=name") == b""
