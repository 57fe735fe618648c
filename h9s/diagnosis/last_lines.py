"""Reads the last lines of the log that a verdict points to, with the user's rights.

A verdict itself never has the text of a log, since notifications and statuses quote verdicts.
"""

from __future__ import annotations

from contextlib import aclosing
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.saved_logs_pb2 import FindSavedLogsRequest, ReadSavedLogRequest
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.verdict import Log, Verdict
from h9s.errors import ForbiddenError, H9sError, InvalidError, NotFoundError

if TYPE_CHECKING:
    from h9s.client.client import Client

_MAX_LINES = 10
_MAX_BYTES = 2000
_TIMEOUT_SECONDS = 5.0


async def last_lines(client: Client, namespace: str, verdict: Verdict | None) -> list[str]:
    """Return the end of the verdict's log, or one line in parentheses that says why it cannot be read. The
    lines may have control characters."""
    if verdict is None or verdict.log is None:
        return []
    try:
        async with time_limit(_TIMEOUT_SECONDS):
            data = await _read(client, namespace, verdict.log)
    except ForbiddenError:
        return ["(you may not read its log)"]
    except H9sError as error:
        return [f"(its log cannot be read: {error.message})"]
    except TimeoutError:
        return ["(its log cannot be read: the node does not answer)"]
    return data[-_MAX_BYTES:].decode(errors="replace").splitlines()


async def _read(client: Client, namespace: str, log: Log) -> bytes:
    request = api_pb2.LogsRequest(
        namespace=namespace,
        pod=log.pod,
        container=log.container,
        previous=log.previous,
        tail_lines=_MAX_LINES,
    )
    data = b""
    try:
        async with aclosing(client.logs(request)) as chunks:
            async for chunk in chunks:
                data = (data + chunk.data)[-_MAX_BYTES:]
    except (NotFoundError, InvalidError):
        # The pod is gone, or its containers are being removed just now.
        if (saved := await _saved(client, namespace, log)) is None:
            raise
        return saved
    return data


async def _saved(client: Client, namespace: str, log: Log) -> bytes | None:
    """Return the end of the saved log of the newest run that crashed, or else of the newest run."""
    found = await client.find_saved_logs(FindSavedLogsRequest(namespace=namespace, pod=log.pod))
    runs = [each for each in found.logs if each.container == log.container]
    if not runs:
        return None
    run = max(runs, key=lambda each: (bool(each.exit_code) and not each.was_stopped, each.ended_ms))
    request = ReadSavedLogRequest(
        namespace=namespace, pod=run.pod, node_name=run.node_name, id=run.id, tail_lines=_MAX_LINES
    )
    return (await client.read_saved_log(request)).data
