"""Finds the processes of a cluster that users arranged themselves, and ends them.

They run until the supervisor is about to start its own, so that the machine is missing only for a moment.
"""

from __future__ import annotations

import importlib
import logging
import os
import shutil
import signal
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click

from h9s.apiserver.settings import Settings
from h9s.config import ClientConfig
from h9s.errors import H9sError, UsageError
from h9s.machine import systemd
from h9s.machine.checks.processes import ProgramProcess, find_processes
from h9s.machine_parts.inventory import PROGRAMS
from h9s.machine_parts.layout import APISERVER, HOWBELET, INGRESS, PROXY
from h9s.monitoring.certificates import infos
from h9s.programs.processes import record_of

logger = logging.getLogger(__name__)

APISERVER_PROGRAM = PROGRAMS[APISERVER].command
HOWBELET_PROGRAM = PROGRAMS[HOWBELET].command
PROXY_PROGRAM = PROGRAMS[PROXY].command
INGRESS_PROGRAM = PROGRAMS[INGRESS].command
_MODULES = {program.command: program.module for program in PROGRAMS.values()}
#: How long a process may take to end. An apiserver transfers its leadership first.
_STOP_SECONDS = 30.0


@dataclass(frozen=True)
class OldProcess:
    """A process of the cluster. `options` are those of its command line, with their defaults, by the names of
    their parameters. `unit` is the systemd service whose main process it is, or ""."""

    program: str
    pid: int
    options: Mapping[str, Any]
    unit: str = ""

    def __str__(self) -> str:
        return f"{self.program} (process {self.pid}{f', {self.unit}' if self.unit else ''})"


def parse_options(program: str, arguments: Sequence[str]) -> dict[str, Any]:
    """Return the options of a command line, with their defaults. Raises UsageError."""
    command: click.Command = importlib.import_module(_MODULES[program]).main
    try:
        return command.make_context(program, list(arguments)).params
    except (click.ClickException, click.exceptions.Exit) as error:
        raise UsageError(f"cannot read the command line of {program}: {error}") from error


def authorities(ca: bytes) -> set[str]:
    """Return the ids of these CAs' keys. Processes that trust the same key belong to the same cluster."""
    return {info.key_id for info in infos(ca)}


def find_old_processes(ca: bytes, *, replica_data: Path | None = None) -> list[OldProcess]:
    """Return the processes of the cluster with this CA; of the apiservers only the one with this data
    directory."""
    found = (
        _old_process(process, ca, replica_data)
        for process in find_processes()
        if _is_in_own_pid_namespace(process.pid)
    )
    return [process for process in found if process is not None]


def _old_process(process: ProgramProcess, ca: bytes, replica_data: Path | None) -> OldProcess | None:
    """Describe a process, or return None if it belongs to another cluster or has just ended."""
    try:
        folder = Path(f"/proc/{process.pid}/cwd").readlink()
        if process.program == APISERVER_PROGRAM:
            if process.config is None or replica_data is None:
                return None
            options: dict[str, Any] = {}
            belongs = Settings.load(folder / process.config).data_dir.resolve() == replica_data.resolve()
        else:
            options = _options_of(process, folder)
            belongs = bool(authorities(ClientConfig.load(options["client_config"]).ca) & authorities(ca))
    except (OSError, H9sError):
        # Its files are gone or damaged, so they cannot be taken over.
        return None
    return OldProcess(process.program, process.pid, options, main_unit(process.pid)) if belongs else None


def howbelet_config(data: Path) -> Path:
    """Return the client configuration of the howbelet with this data directory. Raises UsageError."""
    for process in find_processes():
        if process.program == HOWBELET_PROGRAM and _is_in_own_pid_namespace(process.pid):
            try:
                options = _options_of(process, Path(f"/proc/{process.pid}/cwd").readlink())
            except OSError:
                # It has just ended.
                continue
            if options["data_dir"].resolve() == data.resolve():
                return Path(options["client_config"])
    raise UsageError(
        f"no howbelet with the data directory {data} is running here: start it first, then adopt it"
    )


def _options_of(process: ProgramProcess, folder: Path) -> dict[str, Any]:
    """Return the options of a process other than an apiserver. The paths of its configuration and its data
    directory are made absolute with `folder`, its working directory."""
    options = parse_options(process.program, process.arguments)
    for name in ("client_config", "data_dir"):
        if options.get(name) is not None:
            options[name] = folder / options[name]
    options["client_config"] = options["client_config"] or options["data_dir"] / "howbelet.yaml"
    if options.get("runtime") == "auto" and (chosen := options["data_dir"] / "runtime").exists():
        # Keep the runtime that the howbelet has chosen, because the node's pods run in it.
        options["runtime"] = chosen.read_text(encoding="ascii").strip() or "auto"
    return options


def _is_in_own_pid_namespace(pid: int) -> bool:
    """Return whether a process is in the same container as this one, or both are outside of containers."""
    try:
        return os.stat(f"/proc/{pid}/ns/pid").st_ino == os.stat("/proc/self/ns/pid").st_ino
    except OSError:
        return False


def main_unit(pid: int) -> str:
    """Return the systemd service that has the process as its main process; "" if there is none."""
    try:
        cgroup = Path(f"/proc/{pid}/cgroup").read_text(encoding="ascii").strip()
    except OSError:
        return ""
    unit = next((part for part in reversed(cgroup.split("/")) if part.endswith(".service")), "")
    if not unit or shutil.which("systemctl") is None:
        return ""
    try:
        return unit if _property(unit, "MainPID") == str(pid) else ""
    except UsageError:
        # In a container, the service is the host's.
        return ""


def _property(unit: str, name: str) -> str:
    return systemd.systemctl("show", f"--property={name}", "--value", unit).strip()


def stop(processes: Collection[OldProcess]) -> None:
    """End the processes, the apiserver last, and disable their systemd services. Raises UsageError if systemd
    refuses."""
    apiservers = [process for process in processes if process.program == APISERVER_PROGRAM]
    others = [process for process in processes if process.program != APISERVER_PROGRAM]
    for group in (others, apiservers):
        units = [process.unit for process in group if process.unit]
        if units:
            systemd.systemctl("stop", *units)
            # Only enabled units need disabling. Transient ones, as from systemd-run, vanish with their
            # process.
            enabled = [unit for unit in units if _property(unit, "UnitFileState") == "enabled"]
            if enabled:
                systemd.systemctl("disable", *enabled)
        records = [record_of(process.pid) for process in group if not process.unit]
        running = [record for record in records if record is not None]
        for record in running:
            record.signal(signal.SIGTERM)
        for record in running:
            record.stop(grace=_STOP_SECONDS)
        for process in group:
            logger.info("stopped %s", process)
