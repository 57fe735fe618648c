"""Files to and from real containers."""

from __future__ import annotations

import asyncio
import os
import sys

import pytest

from h9s._pb import core_pb2
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import pod_on_n1

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def cp(live, *arguments):
    live.cluster.config().save(live.folder / "howbectl.yaml")
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "h9s.cli", "cp", *arguments),
        stderr=asyncio.subprocess.PIPE,
        env={**os.environ, "H9S_CONFIG": str(live.folder / "howbectl.yaml")},
    )
    _, complaint = await process.communicate()
    return process.returncode, complaint.decode()


async def test_a_folder_goes_and_comes_back(live, tmp_path):
    content = os.urandom(3 << 20)
    here = tmp_path / "here"
    (here / "sub").mkdir(parents=True)
    (here / "sub" / "large").write_bytes(content)
    (here / "script").write_text("#!/bin/sh\necho run\n")
    (here / "script").chmod(0o755)
    container = core_pb2.Container(name="main", image=IMAGE, command=["sleep", "1000"])
    await live.run(pod_on_n1("web", container))
    assert await cp(live, str(here), "web:there") == (0, "")
    assert await live.exec("web", "./there/script") == (b"run\n", b"", 0)
    assert await cp(live, "default/web:there", str(tmp_path / "back")) == (0, "")
    assert (tmp_path / "back" / "sub" / "large").read_bytes() == content
    code, complaint = await cp(live, "web:nothing", str(tmp_path / "nothing"))
    assert code == 1
    assert "nothing" in complaint
