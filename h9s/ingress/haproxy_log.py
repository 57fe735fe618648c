"""Passes HAProxy's own messages on to the log of howbe-ingress, each with its level."""

from __future__ import annotations

import logging
import os
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import copy_context

logger = logging.getLogger("haproxy")

#: HAProxy warns of these at every reload, stop or change of endpoints.
_ROUTINE = re.compile(
    r"stopped \(cumulated conns|exited with code 0 |Exiting Master process|All workers exited"
    r"|going DOWN for maintenance|leaving forced maintenance"
)
#: HAProxy 2.6 raises this alert when the client of a held request gives up.
_GIVEN_UP = "Lua function 'hold': aborting Lua processing"


@contextmanager
def pipe_to_log() -> Iterator[int]:
    """Yield the standard error for an HAProxy that the block starts. It is read until that HAProxy ends."""
    reader, writer = os.pipe()
    try:
        # The context has the component's name for the log.
        threading.Thread(target=copy_context().run, args=(_log_lines, reader), daemon=True).start()
        yield writer
        # The pipe does not block, so that HAProxy never waits for a howbe-ingress that hangs. The flag is
        # set only now, because starting a program can reset it.
        os.set_blocking(writer, False)
    finally:
        os.close(writer)


def _log_lines(descriptor: int) -> None:
    with open(descriptor, encoding="utf-8", errors="replace") as lines:
        for line in lines:
            logger.log(_level_of(line), "%s", line.rstrip())


def _level_of(line: str) -> int:
    if line.startswith("[ALERT]") and _GIVEN_UP not in line:
        return logging.ERROR
    return logging.WARNING if line.startswith("[WARNING]") and not _ROUTINE.search(line) else logging.INFO
