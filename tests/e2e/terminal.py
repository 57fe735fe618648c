"""A shell into which a test types the commands of a page of the manual."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from tests.conftest import ROOT
from tests.e2e.support import until
from tests.e2e.tour import Block, is_all_of, is_start_of

#: The shell prints this line after each command that fails.
FAILED = "[the command failed]"
_PROMPT = "[the commands have ended]\n"


class Terminal:
    """A shell, and what it has printed since the last commands were typed."""

    def __init__(self, shell: asyncio.subprocess.Process, screen: Path) -> None:
        self._shell = shell
        self._screen = screen
        self._read = 0
        self._shown = ""

    @property
    def output(self) -> str:
        return self._screen.read_text()[self._read :]

    def type(self, commands: str) -> None:
        assert self._shell.stdin is not None
        self._read += len(self.output)
        self._shell.stdin.write(f"{{\n{commands}\n}} </dev/null; printf '%s' '{_PROMPT}'\n".encode())

    async def run(self, block: Block) -> str:
        """Run commands to their end; gives their output."""

        async def missing() -> str:
            return "" if self.output.endswith(_PROMPT) else f"it has printed:\n{self.output}"

        self.type(block.text)
        await until(missing, f"the commands of line {block.line}")
        return self.output.removesuffix(_PROMPT)

    async def await_output(self, block: Block) -> None:
        """Wait until the shown lines are printed, right after those that were shown before."""
        self._shown += block.text

        async def missing() -> str:
            return "" if is_start_of(self._shown, self.output) else f"it has printed:\n{self.output}"

        await until(missing, f"the output of line {block.line}")

    def assert_all_is_shown(self) -> None:
        assert is_all_of(self._shown, self.output), f"shown:\n{self._shown}\nprinted:\n{self.output}"


@asynccontextmanager
async def terminal(screen: Path, environment: Mapping[str, str]) -> AsyncIterator[Terminal]:
    with screen.open("w") as output:
        shell = await asyncio.create_subprocess_exec(
            *("bash", "-o", "pipefail"),
            stdin=asyncio.subprocess.PIPE,
            stdout=output,
            stderr=output,
            cwd=ROOT,
            env=environment,
            start_new_session=True,
        )
    try:
        assert shell.stdin is not None
        shell.stdin.write(f"trap 'echo \"{FAILED}\"' ERR\n".encode())
        yield Terminal(shell, screen)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        await shell.wait()
