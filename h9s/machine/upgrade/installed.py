"""Which installed version runs on this machine, and which ran before."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

from h9s.errors import RefusedError, UsageError
from h9s.files.durable import replace_file
from h9s.machine.installation import Installation
from h9s.machine.launchers import kept_wheel
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine_parts.layout import Layout


class InstalledVersions:
    """The versions in `/opt/h9s`, by their names there."""

    def __init__(self, layout: Layout, *, installation: Installation, proc: Path = Path("/proc")) -> None:
        self._layout = layout
        self._installation = installation
        self._proc = proc
        self._previous_version_file = layout.state / "previous-version"

    def running(self) -> str:
        """Return the version that the supervisor runs; if it does not run, the one that it would start.

        Raises RefusedError, with what to do instead, if `scripts/install` did not install that version.
        """
        environment = self._environment()
        if environment.parent == self._installation.folder:
            return environment.name
        upgrade = f"{environment}/bin/pip install --upgrade h9s"
        if "pipx" in environment.parts:
            upgrade = "pipx install --force h9s"
        raise RefusedError(
            f"h9s is installed in {environment}, not by scripts/install: run `{upgrade}`, with the wheel "
            "instead of `h9s` if you have one, then `systemctl reload h9s`, on one machine at a time"
        )

    def previous(self) -> str:
        """Return the version before the last upgrade. Raises UsageError if there is none."""
        name = self._previous_name()
        if name not in self._installation.versions:
            raise UsageError(
                f"there is no previous version: {self._installation.folder} has "
                f"{', '.join(self._installation.versions)}"
            )
        return name

    def wheel(self, name: str) -> Path:
        """Return the wheel that a version was installed from."""
        return kept_wheel(self._installation.folder / name)

    def program(self, name: str) -> Path:
        """Return the `h9s` of a version."""
        return self._installation.folder / name / "bin" / "h9s"

    def switch(self, name: str) -> None:
        """Make a version the one that starts next. The one that runs now becomes the one before."""
        before = self.running()
        self._installation.switch(name)
        if before != name:
            replace_file(self._previous_version_file, f"{before}\n".encode(), mode=0o644)

    def remove_old(self) -> list[str]:
        """Remove all but the running version and the one before; return their names."""
        kept = {self.running(), self._installation.current, self._previous_name()}
        old = [name for name in self._installation.versions if name not in kept]
        for name in old:
            shutil.rmtree(self._installation.folder / name)
        return old

    def _previous_name(self) -> str:
        return (
            self._previous_version_file.read_text(encoding="utf-8").strip()
            if self._previous_version_file.exists()
            else ""
        )

    def _environment(self) -> Path:
        """Return the virtual environment of the running supervisor. If none runs, return that of the version
        that starts next, or, if there is no such version, that of this process."""
        state = load_supervisor(self._layout.supervisor_state, proc=self._proc)
        if state is None:
            current = self._installation.current
            return self._installation.folder / current if current else Path(sys.prefix)
        command = (self._proc / str(state.pid) / "cmdline").read_bytes()
        # The first word of the command line is ENVIRONMENT/bin/python.
        return Path(command.split(b"\0", 1)[0].decode()).parents[1]
