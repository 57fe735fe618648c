"""A cluster with a backup coordinator, for the tests of backups and restores."""

from __future__ import annotations

import json
from pathlib import Path

from click.testing import CliRunner

from h9s.cli import root as program
from tests.waiting import block_until


class Site:
    """The cluster, its coordinator, and howbectl in this process."""

    def __init__(self, cluster):
        self.cluster, self.namespace = cluster, "default"

    def run(self, line, *more, stdin=None):
        namespace = ["-n", self.namespace] if self.namespace else []
        arguments = ["--config", self.cluster.layout.admin_config, *namespace, *line.split(), *more]
        return CliRunner().invoke(program.howbectl, list(map(str, arguments)), input=stdin)

    def ok(self, line, *more, stdin=None):
        done = self.run(line, *more, stdin=stdin)
        if done.exception:
            raise AssertionError(done.output) from done.exception
        return done.output

    def fails(self, line, *more):
        done = self.run(line, *more)
        assert isinstance(done.exception, SystemExit), (done.output, done.exception)
        return done.output.strip()

    def get(self, what):
        return json.loads(self.ok(f"get {what} -o json"))

    def folder(self, claim):
        volume = self.get(f"pvc {claim}-db-0")["spec"]["volumeName"]
        return Path(self.get(f"pv {volume}")["spec"]["local"]["path"])

    def starts(self):
        """Return what the database has found in its two volumes at each start."""
        file = self.folder("data") / "starts"
        return block_until(lambda: file.exists() and file.read_text().endswith(".") and file.read_text())

    def write(self, text):
        (self.folder("data") / "note").write_text(f"{text} ")
        (self.folder("log") / "note").write_text(f"{text}.")
