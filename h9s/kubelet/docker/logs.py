"""Reads a container's log: from the engine's log files if the howbelet may read them, else from the engine.

When the engine follows a log, it may lose or repeat lines while the log file is rotated, as `docker logs
-f` does (version 20.10). The files (driver `json-file`) have each line once, as a JSON object.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from pathlib import Path
from typing import Any

from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.container_cache import ContainerCache
from h9s.kubelet.docker.engine_requests import log_query
from h9s.kubelet.runtime import log_files
from h9s.kubelet.runtime.interface import GoneError, LogOptions
from h9s.kubelet.runtime.timestamps import parse_seconds

_JSON_FILE = "json-file"


async def read_log(
    engine: DockerClient, cache: ContainerCache, container_id: str, options: LogOptions
) -> AsyncGenerator[bytes, None]:
    """Yield the container's log in blocks, as `options` ask."""
    inspected = await engine.call("inspect", "GET", f"/containers/{container_id}/json")
    files = await asyncio.to_thread(_files, inspected)
    if not files:
        logs = _from_engine(engine, container_id, options, tty=bool(inspected["Config"].get("Tty")))
    else:
        process_folder = Path(f"/proc/{inspected['State']['Pid']}")

        async def has_ended() -> bool:
            known = cache.get(container_id)
            # While its process exists, the container has not ended, and the engine need not be asked.
            if (known is None or known.is_running) and await asyncio.to_thread(process_folder.exists):
                return False
            # The engine reports a container as ended only when its whole output is in the log.
            try:
                return not (await cache.inspect(container_id)).is_running
            except GoneError:
                return True

        logs = log_files.read_log(files, JsonFormatter(options), options, has_ended=has_ended)
    async with aclosing(logs):
        async for block in logs:
            yield block


async def _from_engine(
    engine: DockerClient, container_id: str, options: LogOptions, *, tty: bool
) -> AsyncGenerator[bytes, None]:
    query = log_query(options)
    async with engine.stream("GET", f"/containers/{container_id}/logs", query=query) as response:
        if tty:
            async with aclosing(response.pieces()) as pieces:
                async for piece in pieces:
                    yield piece
            return
        # The streams, stdout and stderr, whose last frame did not end its line.
        unfinished: set[str] = set()
        async with aclosing(response.frame_blocks()) as blocks:
            async for block in blocks:
                parts = []
                for frame in block:
                    stream = "stderr" if frame.is_stderr else "stdout"
                    # The engine splits long lines, and puts a time stamp before each part. Only the first
                    # part keeps it.
                    has_extra_stamp = options.timestamps and stream in unfinished
                    parts.append(frame.data.partition(b" ")[2] if has_extra_stamp else frame.data)
                    if frame.data.endswith(b"\n"):
                        unfinished.discard(stream)
                    else:
                        unfinished.add(stream)
                yield b"".join(parts)


def _files(inspected: Mapping[str, Any]) -> list[Path]:
    """Return the container's log files, the newest first.

    The list is empty if the howbelet cannot read them: it is not root, the engine is on another machine, or
    they have another format. Podman writes another format under the name `json-file`, and containers of an
    earlier howbelet may have compressed files.
    """
    config = inspected["HostConfig"]["LogConfig"]
    path = inspected.get("LogPath") or ""
    if config["Type"] != _JSON_FILE or not path.endswith("-json.log") or not os.access(path, os.R_OK):
        return []
    if config["Config"].get("compress", "false").lower() not in ("0", "f", "false"):
        return []
    older = range(1, int(config["Config"].get("max-file", "1")))
    return [Path(path), *(Path(f"{path}.{number}") for number in older)]


class JsonFormatter:
    """Formats the lines of a log file, in their order."""

    def __init__(self, options: LogOptions) -> None:
        self._options = options
        #: Streams whose last line is incomplete: the engine splits long lines.
        self._unfinished: set[str] = set()

    def __call__(self, line: bytes) -> bytes | None:
        """Return the formatted line, or None if it is too old or damaged. The continuation of a line has no
        time stamp."""
        try:
            entry = json.loads(line)
            text = entry["log"]
            stream = entry["stream"]
            moment = entry["time"]
        except (ValueError, KeyError, TypeError):
            # A power loss may damage a line; the engine skips it too.
            return None
        begins_line = stream not in self._unfinished
        if text.endswith("\n"):
            self._unfinished.discard(stream)
        else:
            self._unfinished.add(stream)
        if self._options.since is not None and parse_seconds(moment) < self._options.since:
            return None
        piece: bytes = text.encode(errors="replace")
        return _fixed(moment) + piece if self._options.timestamps and begins_line else piece


def _fixed(moment: str) -> bytes:
    """Return a time with nine digits after the second, and a space. The engine omits trailing zeros."""
    whole, _, fraction = moment.removesuffix("Z").partition(".")
    return f"{whole}.{fraction:0<9}Z ".encode("ascii")
