"""The commands of docs/getting-started.md, in their order, print what the page shows.

A block `sh` has commands that must succeed, and the block `yaml` is the Compose file. In a block `console`,
each command follows a `$`, and its output is compared as that of the tour is.
"""

from __future__ import annotations

import os
import re
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from cluster.images.published import BUSYBOX, own_name
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.images.engine import ensure_images
from tests.conftest import ROOT
from tests.e2e.support import until
from tests.e2e.terminal import FAILED, Terminal, terminal
from tests.e2e.tour import Block, is_all_of

pytestmark = [pytest.mark.docker, pytest.mark.haproxy]

PAGE = ROOT / "docs/getting-started.md"
#: Two different images, because only an update to another image takes a checkpoint.
IMAGES = {
    own_name("busybox:1.36"): replace(BUSYBOX, files={"etc/version": "1.36\n"}),
    own_name("busybox:1.37"): BUSYBOX,
}

_BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_COMMAND_AND_OUTPUT = re.compile(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
#: A time, an age, or the name of a checkpoint.
_VARYING = re.compile(r"\b(?:\d{4}-\d\d-\d\dT[\d:]+Z|\d+s|notes-\d-[0-9a-f]{4})\b")


def page_for_this_machine(ingress_port: int) -> str:
    """The page with the test's images and port, and without the command that installs packages."""
    page = re.sub(r"^sudo apt-get install .*\n", "", PAGE.read_text(), flags=re.MULTILINE)
    return page.replace("busybox:", own_name("busybox:")).replace(":7457", f":{ingress_port}")


async def run(shell: Terminal, line: int, commands: str) -> str:
    return await shell.run(Block(line, commands, is_commands=True, in_second_terminal=False))


async def check_command(shell: Terminal, line: int, command: str, shown: str) -> None:
    expected = _VARYING.sub(r"‹\g<0>›", shown)

    async def difference() -> str:
        output = await run(shell, line, command)
        if FAILED not in output and is_all_of(expected, output):
            return ""
        return f"`{command}` in the block of line {line} has printed:\n{output}"

    if command.startswith("curl "):
        # The page says to try again just after a start.
        await until(difference, "the answer that the page shows", interval=0.5)
    else:
        assert await difference() == ""


async def follow(page: str, shell: Terminal, project: Path) -> None:
    for found in _BLOCK.finditer(page):
        kind, text = found.groups()
        line = page.count("\n", 0, found.start()) + 1
        if kind == "sh":
            output = await run(shell, line, text)
            assert FAILED not in output, output
        elif kind == "yaml":
            (project / "compose.yaml").write_text(text)
        else:
            assert (kind, text[:2]) == ("console", "$ "), f"the block of line {line} is not checked"
            for command, shown in _COMMAND_AND_OUTPUT.findall(text):
                await check_command(shell, line, command, shown)


async def test_a_compose_file_is_deployed_updated_and_rolled_back_as_the_page_shows(tmp_path: Path):
    ensure_images(IMAGES)
    # The user's default cluster runs already, so that it has free ports. The page's `up` finds it.
    state = tmp_path / ".h9s"
    async with temporary_cluster(state, runtime="docker", ingress=True, gateways=True) as running:
        cluster = running.cluster
        environment = {name: value for name, value in os.environ.items() if name != "H9S_CONFIG"} | {
            "HOME": str(tmp_path),
            "KUBECONFIG": str(tmp_path / "kubeconfig"),
            "PATH": f"{cluster.programs}:{os.environ['PATH']}",
            "H9S_PYTHON": sys.executable,
        }
        port, _ = cluster.layout.ingress_ports
        async with terminal(tmp_path / "screen", environment) as shell:
            # curl shows its progress if its output is not a terminal.
            (tmp_path / ".curlrc").write_text("no-progress-meter\n")
            await follow(page_for_this_machine(port), shell, tmp_path / "notes")
            assert "revision 4" in await run(shell, 0, "howbectl why stack/notes")
