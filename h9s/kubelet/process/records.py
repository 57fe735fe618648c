"""The process driver's state: directories and small JSON files that outlive the howbelet.

  <root>/<pod uid>/pod.json                      the pod's namespace and name
  <root>/<pod uid>/sandbox.<attempt>.json        its address
  <root>/<pod uid>/work/                         the working directories of its containers
  <root>/<pod uid>/containers/<name>.<attempt>/  written by `shim`

Files are written atomically. A file that cannot be read counts as missing.
"""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from h9s.clock import Clock
from h9s.files.durable import replacing
from h9s.kubelet.runtime.observed import ERROR, EXIT_KILLED, ObservedContainer, PodIdentity, State


class ContainerId(NamedTuple):
    """The parts of a container's id; as text `<pod uid>.<name>.<attempt>`."""

    pod_uid: str
    name: str
    attempt: int

    def __str__(self) -> str:
        return f"{self.pod_uid}.{self.name}.{self.attempt}"

    @classmethod
    def parse(cls, text: str) -> ContainerId:
        """Return the parts of a container id that is given as text."""
        uid, name, attempt = text.rsplit(".", 2)
        return cls(uid, name, int(attempt))


class PodDirectory:
    """The directory of one pod; it need not exist."""

    def __init__(self, root: Path, uid: str) -> None:
        self.uid = uid
        self.path = root / uid

    @property
    def work(self) -> Path:
        """The parent of the containers' working directories."""
        return self.path / "work"

    def container(self, name: str, attempt: int) -> Path:
        """Return the directory of one run of a container."""
        return self.path / "containers" / f"{name}.{attempt}"

    def sandbox(self, attempt: int) -> Path:
        """Return the file of one sandbox."""
        return self.path / f"sandbox.{attempt}.json"

    def sandboxes(self) -> Iterator[tuple[int, Path]]:
        """Yield the attempt and the file of every sandbox."""
        for path in sorted(self.path.glob("sandbox.*.json")):
            yield int(path.name.split(".")[1]), path

    def containers(self) -> Iterator[tuple[str, int, Path]]:
        """Yield the name, attempt and directory of every run."""
        for path in sorted(self.path.glob("containers/*.*")):
            name, _, attempt = path.name.rpartition(".")
            yield name, int(attempt), path

    def identity(self) -> PodIdentity:
        """Return the pod's identity."""
        known = read_json(self.path / "pod.json") or {}
        return PodIdentity(self.uid, str(known.get("namespace", "")), str(known.get("name", "")))


def pod_directories(root: Path) -> list[PodDirectory]:
    """Return the directories of all pods of this node."""
    return [PodDirectory(root, path.name) for path in sorted(root.iterdir()) if path.is_dir()]


def write_json(path: Path, content: dict[str, Any]) -> None:
    """Write a file atomically. Only its owner may read it, since environments contain secrets."""
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    with replacing(path, sync="nothing", is_shared=True) as file:
        file.write(json.dumps(content).encode())


def read_json(path: Path) -> dict[str, Any] | None:
    """Return the file's content, or None if it is missing or damaged."""
    try:
        content = json.loads(path.read_text(encoding="utf-8"))
    except (FileNotFoundError, NotADirectoryError, ValueError):
        return None
    return content if isinstance(content, dict) else None


def is_alive(record: dict[str, Any]) -> bool:
    """Return whether the process in a shim's record still runs: not a zombie, nor another process with its
    pid."""
    try:
        stat = Path(f"/proc/{record['pid']}/stat").read_bytes()
    except (FileNotFoundError, ProcessLookupError):
        return False
    fields = stat.rpartition(b")")[2].split()
    # Of the fields after the process's name, the first is its state, and the twentieth its start time.
    return int(fields[19]) == record["start_ticks"] and fields[0] not in (b"Z", b"X")


def observed_container(
    container_id: ContainerId,
    directory: Path,
    config: dict[str, Any],
    *,
    shim_is_alive: bool | None,
    clock: Clock,
) -> ObservedContainer:
    """Return one run of a container, as its directory shows it.

    The caller determines `shim_is_alive` before this reads the directory, because a shim writes the exit code
    before it ends. It is None if no shim had started by then.

    If the shim has died without writing an exit code, kill the container and write one.
    """
    created = ObservedContainer(
        id=str(container_id),
        name=container_id.name,
        attempt=container_id.attempt,
        state=State.CREATED,
        sandbox_id=config["sandbox_id"],
        sandbox_attempt=int(config["sandbox_id"].rpartition(".")[2]),
        image=config["image"],
        image_id=config["image_id"],
        spec_hash=config["spec_hash"],
        grace_seconds=config["grace_seconds"],
        created_at=config["at"],
    )
    if shim_is_alive is None:
        return created
    ended = read_json(directory / "exit.json")
    started = read_json(directory / "start.json")
    started_at = started["at"] if started is not None else None
    if ended is None and shim_is_alive:
        return replace(created, state=State.RUNNING, started_at=started_at)
    if ended is None:
        ended = _record_lost_shim(directory, started, clock)
    return replace(
        created,
        state=State.EXITED,
        started_at=started_at,
        finished_at=ended["at"],
        exit_code=ended["exit_code"],
        signal=ended["signal"],
        reason=ended["reason"],
        message=ended["message"],
    )


def stop_signal(name: str) -> int:
    """Return the signal of that name (`SIGUSR1`, `SIGRTMAX-3`); SIGTERM for "" and for unknown names."""
    # "SIGRTMAX-3" becomes "SIGRTMAX+-3", so that the offset always follows a "+".
    base, _, offset = name.replace("-", "+-").partition("+")
    try:
        return signal.Signals[base] + int(offset or 0)
    except (KeyError, ValueError):
        return signal.SIGTERM


def send_signal(record: dict[str, Any], number: int, *, to_group: bool = False) -> None:
    """Signal a container's main process, or its whole process group, unless its pid was reused."""
    if is_alive(record):
        with suppress(ProcessLookupError):
            if to_group:
                os.killpg(record["pid"], number)
            else:
                os.kill(record["pid"], number)


def _record_lost_shim(directory: Path, started: dict[str, Any] | None, clock: Clock) -> dict[str, Any]:
    """Write and return the exit record in place of a shim that was killed, or was lost in a restart of the
    machine."""
    if started is not None:
        send_signal(started, signal.SIGKILL, to_group=True)
    ended = {
        "exit_code": EXIT_KILLED,
        "signal": int(signal.SIGKILL),
        "reason": ERROR,
        "message": "its exit status is unknown: its shim was killed, or the machine went down",
        "at": clock.wall(),
    }
    write_json(directory / "exit.json", ended)
    return ended
