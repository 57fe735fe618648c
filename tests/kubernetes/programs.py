"""Runs kubectl and Helm as a user does, in a home directory and a namespace of their own."""

from __future__ import annotations

import json
import os
import select
import shlex
import subprocess
import termios
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from tests.waiting import TIMEOUT_SECONDS


class Program:
    """Arguments are one string, split as a shell would. `history` has those of each run that succeeded."""

    def __init__(self, path: Path, home: Path, kubeconfig: Path, namespace: str) -> None:
        self.path, self.home, self.namespace = path, home, namespace
        self.history: list[list[str]] = []
        config = yaml.safe_load(kubeconfig.read_text())
        for context in config["contexts"]:
            context["context"]["namespace"] = namespace
        own = self.write("kubeconfig", yaml.safe_dump(config), mode=0o600)
        self.environment = {"HOME": str(home), "KUBECONFIG": str(own), "PATH": f"{home}/bin:{os.defpath}"}
        # By default, Go's garbage collector takes a third of such a short run.
        self.environment["GOGC"] = "800"

    def __call__(self, arguments: str, stdin: str = "", *, code: int = 0) -> str:
        """The output of a run that must end with this exit code."""
        done = self.run(arguments, stdin)
        assert done.returncode == code, f"{self.path} {arguments}\n{done.stdout}{done.stderr}"
        if code:
            self.history.append(shlex.split(arguments))
        return done.stdout

    def fails(self, arguments: str, stdin: str = "") -> str:
        """The error message of a run that must fail."""
        done = self.run(arguments, stdin)
        assert done.returncode != 0, f"{self.path} {arguments} succeeded\n{done.stdout}"
        return done.stderr

    def run(self, arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        done = subprocess.run(
            [self.path, *shlex.split(arguments)],
            input=stdin,
            cwd=self.home,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        if done.returncode == 0:
            self.history.append(shlex.split(arguments))
        return done

    def json(self, arguments: str, stdin: str = "") -> Any:
        return json.loads(self(f"{arguments} -o json", stdin))

    @contextmanager
    def background(
        self, arguments: str, *, terminal: tuple[int, int] = (24, 200)
    ) -> Iterator[Callable[[], str]]:
        """Run in a terminal of so many rows and columns until the block ends. Yields a function that
        returns the output so far."""
        words, seen = shlex.split(arguments), bytearray()
        ours, theirs = os.openpty()
        termios.tcsetwinsize(theirs, terminal)
        process = subprocess.Popen(
            [self.path, *words],
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
            cwd=self.home,
            env=self.environment,
        )

        def output() -> str:
            code = process.poll()
            while select.select([ours], [], [], 0)[0]:
                seen.extend(os.read(ours, 65536))
            text = seen.decode(errors="replace")
            assert code is None, f"{self.path} {arguments} ended\n{text}"
            return text

        try:
            yield output
        finally:
            process.kill()
            process.wait()
            os.close(ours)
            os.close(theirs)
        self.history.append(words)

    def write(self, name: str, text: str, *, mode: int = 0o644) -> Path:
        """Write a file below the home directory, which is also the working directory."""
        path = self.home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(mode)
        return path


class Kubectl(Program):
    @property
    def is_new(self) -> bool:
        """Whether it is 1.37, and not 1.20."""
        return self.path.parent.name.endswith("1.37")

    def field(self, target: str, path: str) -> str:
        """The value at a JSONPath."""
        return self(f"get {target} -o " + shlex.quote(f"jsonpath={{{path}}}"))

    def names(self, target: str) -> list[str]:
        return self.field(target, ".items[*].metadata.name").split()
