"""What the programs of this folder have in common. Each uses one library, with one client for all its work.

Their arguments are a namespace and their own name. The namespace has the pod `web`, and a Deployment of their
name. They read commands, one per line, and print `done` after each:

    objects   create, read, change, list and delete a ConfigMap; scale the Deployment
    streams   read the pod's log, run a command in it, and fetch a page through a forwarded port
    large     the same as `streams` with 2 MB each, from the pod `loud`
    watch N   print the next N events of the watched ConfigMaps, however often the watch breaks
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Protocol

NAMESPACE, NAME = sys.argv[1:]
WATCHED = "watched=yes"
COMMAND = ["sh", "-c", "echo out; echo err >&2; exit 3"]
PORT = 8080
LARGE_COMMAND = ["cat", "/www/index.html"]
LARGE = "".join(f"{number:0999}\n" for number in range(1, 2001))
REQUEST = b"GET / HTTP/1.0\r\n\r\n"
JSON_PATCH = [{"op": "add", "path": "/data/patched", "value": "3"}]
#: After the update, the two patches and the apply.
FINAL_DATA = {"first": "ü", "merged": "2", "patched": "3", "applied": "4"}


def config_map(**data: str) -> Any:
    metadata = {"name": NAME, "namespace": NAMESPACE, "labels": {"owner": NAME}}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}


class Work(Protocol):
    async def objects(self) -> None: ...

    async def streams(self) -> None: ...

    async def large(self) -> None: ...

    def watch(self, version: str | None) -> AsyncGenerator[tuple[str, Any, Any], None]:
        """Type, name and resourceVersion of each event."""
        ...


async def serve(work: Work, connection_error: type[Exception]) -> None:
    """Only a watch is tried again, and only after `connection_error`."""
    version = None
    while line := await asyncio.to_thread(sys.stdin.readline):
        command, _, count = line.strip().partition(" ")
        if command != "watch":
            await getattr(work, command)()
        left = int(count or 0)
        while left:
            try:
                async with aclosing(work.watch(version)) as events:
                    while left and (event := await anext(events, None)):
                        kind, name, version = event
                        print(kind, name, flush=True)
                        left -= 1
            except connection_error as error:
                print("the watch broke:", repr(error), file=sys.stderr)
                await asyncio.sleep(0.1)
        print("done", flush=True)
