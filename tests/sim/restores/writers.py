"""The program of the simulated containers, which appends numbered lines to a file in each of its volumes."""

from __future__ import annotations

import asyncio
import itertools
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from typing import TextIO

from tests.sim.restores.machines import FILE, Machines


class Writers:
    """Each claim is mounted at its name. A container keeps its files open, as it would keep its mounts."""

    def __init__(self, cluster: Machines) -> None:
        self._cluster = cluster
        #: By claim: what its file must hold, which is what the last container found and has written since.
        self.content: dict[str, str] = defaultdict(str)
        #: By claim: what containers have found at their start, whenever that was anything else.
        self.replacements: dict[str, list[str]] = defaultdict(list)
        #: Whether a container has ever found only some of its volumes replaced.
        self.saw_mixture = False
        #: By container and claim: the file, and the number of replacements before it was opened.
        self._files: dict[str, dict[str, tuple[TextIO, int]]] = {}

    async def run(self) -> None:
        with ExitStack() as files:
            for number in itertools.count():
                for runtime in self._cluster.runtimes.values():
                    for container in (each.id for each in runtime.running() if each.id not in runtime.paused):
                        if container not in self._files:
                            mounts = runtime.configs[container].mounts
                            self._start(container, {it.container_path: it.host_path for it in mounts}, files)
                        self._write(container, f"{number}\n")
                await asyncio.sleep(0.1)

    def _start(self, container: str, mounts: dict[str, str], files: ExitStack) -> None:
        own = self._files[container] = {}
        for path, folder in mounts.items():
            if (claim := path.removeprefix("/claims/")) != path:
                file = files.enter_context(Path(folder, FILE).open("a", buffering=1))  # noqa: SIM115
                if (found := Path(folder, FILE).read_text()) != self.content[claim]:
                    self._cluster.trace(f"{container} finds other content in {claim}")
                    self.replacements[claim].append(found)
                    self.content[claim] = found
                own[claim] = file, len(self.replacements[claim])
        self.saw_mixture |= len({count for _, count in own.values()}) > 1

    def _write(self, container: str, line: str) -> None:
        for claim, (file, count) in self._files[container].items():
            file.write(f"{claim} {line}")
            # A pod that is being deleted may still write to the content that a restore has discarded.
            if count == len(self.replacements[claim]):
                self.content[claim] += f"{claim} {line}"
