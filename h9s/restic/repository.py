"""restic's commands. All raise the errors of `failures`, and OSError.

Reading takes no lock, so it works on a target that is full, read-only or locked.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import IO, Any, NamedTuple

from h9s._pb.cluster_backups_pb2 import ResticRepository
from h9s.errors import ConflictError, DamagedError
from h9s.restic import failures
from h9s.restic.process import Run, in_memory

_LOW_PRIORITY = 10
#: The exit code for a snapshot that lacks files.
_INCOMPLETE = 3
#: The length of ids as restic shows them. Version 0.14 reports a new snapshot's id only in this form.
_SHORT = 8


class Snapshot(NamedTuple):
    """A snapshot in a restic repository. `time` is in seconds since 1970."""

    id: str
    host: str
    tags: Sequence[str]
    time: float

    def tag(self, prefix: str) -> str:
        """Return the rest of the tag that begins with `prefix`, or "" if there is none."""
        return next((each.removeprefix(prefix) for each in self.tags if each.startswith(prefix)), "")


class Stored(NamedTuple):
    """A new snapshot. `size_bytes` is the total size of its files, `files` counts folders too, and
    `added_bytes` is how much the repository did not have yet."""

    id: str
    size_bytes: int
    files: int
    added_bytes: int


@dataclass(frozen=True)
class Repository:
    """A restic repository, with a method for each command.

    `cache` is a folder for restic's cache, which is encrypted. `on_holder` is called with (HOST/PID, True)
    when a restic process starts that may lock the repository, and with (HOST/PID, False) when that process
    has ended and has surely left no lock behind.
    """

    access: ResticRepository
    cache: Path | None = None
    on_holder: Callable[[str, bool], None] = lambda *_: None

    async def create(self) -> None:
        """Make the repository."""
        await self._run("init")

    async def master_key(self) -> str:
        """Return the key that all passwords of the repository open."""
        return str(json.loads(await self._read("cat", "masterkey"))["encrypt"])

    async def key_id(self) -> str:
        """Return the id of the password's key: restic stores one such key for each password. If restic is not
        given this id, it tries one key after the other, which takes half a second for each."""
        keys = json.loads(await self._read("key", "list"))
        return next(str(key["id"]) for key in keys if key["current"])

    async def add_password(self, password: str) -> None:
        """Add a further password that opens the repository."""
        with in_memory(password.encode()) as path:
            await self._run("key", "add", "--user=h9s", f"--new-password-file={path}", locks=True)

    async def snapshots(self, *, all_or_none: bool = False) -> list[Snapshot]:
        """Return the snapshots that can be read. With `all_or_none`, fail if one cannot."""
        lines: list[bytes] = []
        run = await self._run("snapshots", "--no-lock", on_line=lines.append)
        if all_or_none and any("snapshot" in each or "Ignoring" in each for each in run.complaints):
            raise failures.failure(run.complaints, "a snapshot cannot be read")
        return [
            Snapshot(
                each["id"][:_SHORT],
                each.get("hostname", ""),
                tuple(each.get("tags", ())),
                datetime.fromisoformat(each["time"]).timestamp(),
            )
            for each in json.loads(b"".join(lines)) or ()
        ]

    async def back_up(
        self,
        folder: Path,
        names: Sequence[str],
        *,
        host: str,
        tags: Iterable[str],
        is_live: bool = False,
        on_progress: Callable[[int], None] = lambda _: None,
    ) -> Stored:
        """Store these entries of a folder. Only the files that have changed since the last snapshot of the
        same host and paths are read. `is_live` says that files may vanish meanwhile."""
        summary: dict[str, Any] = {}

        def follow(line: bytes) -> None:
            message = json.loads(line) if line.startswith(b"{") else {}
            summary.update(message if message.get("message_type") == "summary" else {})
            if "bytes_done" in message:
                on_progress(message["bytes_done"])

        run = await self._run(
            *("backup", f"--host={host}", *(f"--tag={tag}" for tag in tags), "--", *names),
            folder=folder,
            nice=_LOW_PRIORITY,
            on_line=follow,
            locks=True,
            codes=(0, _INCOMPLETE),
        )
        for name, complaint in run.unread.items():
            if not (is_live and await asyncio.to_thread(_has_vanished, folder / name)):
                raise failures.unreadable(complaint)
        # If only some of the names are missing, restic says so, but does not fail.
        is_skipped = any(each.endswith("does not exist, skipping") for each in run.complaints)
        is_incomplete_without_cause = run.code != 0 and not run.unread
        if is_skipped or is_incomplete_without_cause or not summary.get("snapshot_id"):
            raise failures.failure(run.complaints, "restic has left out files")
        folders = sum(summary[f"dirs_{state}"] for state in ("new", "changed", "unmodified"))
        return Stored(
            summary["snapshot_id"][:_SHORT],
            summary["total_bytes_processed"],
            summary["total_files_processed"] + folders,
            summary["data_added"],
        )

    async def restore(
        self,
        snapshot: str,
        folder: Path,
        *,
        only: str = "",
        is_trial: bool = False,
        on_progress: Callable[[int], None] = lambda _: None,
    ) -> None:
        """Write a snapshot's entries into a folder, or with `only` just the entry of that name.

        Each piece is checked against its checksum as it arrives. In a trial, the files are then read and
        checked again.
        """
        options = [f"--target={folder}"]
        if is_trial:
            options.append("--verify")
        if only:
            options.append(f"--include=/{only}")
        if not re.match(rb"restic 0\.14\.", await self._read("version")):
            options.append("--sparse")
        nice = _LOW_PRIORITY if is_trial else 0
        await self._run("restore", "--no-lock", *options, "--", snapshot, nice=nice, on_written=on_progress)

    async def read_file(self, snapshot: str, path: str) -> bytes:
        """Return the content of a small file in a snapshot."""
        return await self._read("dump", "--", snapshot, path)

    async def dump(self, snapshot: str, path: str, output: IO[bytes]) -> None:
        """Write a file, or a folder as a tar archive."""
        await self._run("dump", "--no-lock", "--", snapshot, path, output=output)

    async def forget(self, snapshots: Sequence[str]) -> None:
        """Remove snapshots. Their data stays until `prune`."""
        if snapshots:
            run = await self._run("forget", "--", *snapshots, locks=True)
            # Versions 0.17 and 0.18 end with code 0 even if they have removed nothing.
            left = (await self._read("list", "snapshots")).decode().split()
            if any(each[:_SHORT] in snapshots for each in left):
                raise failures.failure(run.complaints, "restic has not removed a snapshot")

    async def prune(self) -> None:
        """Remove the data that no snapshot needs."""
        run = await self._run("prune", locks=True, nice=_LOW_PRIORITY)
        # A pack that cannot be deleted does not change the exit code either.
        if any(each.startswith("unable to remove") for each in run.complaints):
            raise failures.failure(run.complaints, "restic has not removed all unused data")

    async def locks(self) -> list[str]:
        """Return the ids of all locks. A process that lives replaces its lock every five minutes."""
        return sorted((await self._read("list", "locks")).decode().split())

    async def holder_of(self, lock: str) -> str:
        """Return the HOST/PID that holds a lock, or "" for a lock that was not written to its end."""
        try:
            found = json.loads(await self._read("cat", "lock", lock))
        except DamagedError:
            return ""
        return f"{found['hostname']}/{found['pid']}"

    async def remove_locks(self) -> None:
        """Remove all locks. restic cannot remove a chosen one."""
        await self._run("unlock", "--remove-all")

    async def remove_stale_locks(self) -> None:
        """Remove the locks that are 30 minutes old by this machine's clock, or whose process here has
        ended."""
        await self._run("unlock")

    async def _read(self, *arguments: str) -> bytes:
        lines: list[bytes] = []
        await self._run("--no-lock", *arguments, on_line=lines.append)
        return b"".join(lines)

    async def _run(
        self, *arguments: str, locks: bool = False, codes: Sequence[int] = (0,), **rest: Any
    ) -> Run:
        """Run one command. `locks` says that it takes a lock, and `codes` are the exit codes that are no
        error."""
        # The cleanup removes the caches of repositories that were not used for 30 days.
        cache = (f"--cache-dir={self.cache}", "--cleanup-cache") if self.cache else ("--no-cache",)
        run = Run(self.access, ("--json", *cache, *arguments), **rest)
        if locks:
            run.on_start = lambda holder: self.on_holder(holder, True)
        code = run.code = await run.finish()
        error = None if code in codes else failures.failure(run.complaints, f"restic exited with code {code}")
        # restic has surely left no lock if it could not get one, or has ended without any complaint.
        has_left_no_lock = isinstance(error, ConflictError) or not (error or run.complaints)
        if locks and has_left_no_lock:
            self.on_holder(run.holder, False)
        if error is not None:
            raise error
        return run


def _has_vanished(path: Path) -> bool:
    """Return whether a file is surely gone. The path comes from restic's JSON, in which bytes that are not
    UTF-8 have become U+FFFD. A file with that character in its path may still exist under its real name."""
    try:
        path.lstat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError) and "\ufffd" not in str(path)
    return False
