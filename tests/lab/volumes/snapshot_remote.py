"""Runs inside a guest's howbelet, and lets a test take the steps of a block snapshot one by one."""

from __future__ import annotations

import asyncio
import time
from contextlib import AsyncExitStack

from h9s.errors import H9sError

PORT = 7999


def install(manager_class) -> None:
    """A request is a step and a volume. The answer is "ok" with the seconds, or the error."""
    run, entered = manager_class.run, {}

    async def take_step(manager, step: str, volume: str) -> None:
        if step == "enter":
            stack = AsyncExitStack()
            entered[volume] = stack, await stack.enter_async_context(manager.block_snapshot(volume))
        elif step in ("leave", "fail"):
            async with entered.pop(volume)[0]:
                if step == "fail":
                    raise OSError("the reader has failed")
        elif step != "ping":
            await getattr(entered[volume][1], step)()

    async def run_with_remote(manager) -> None:
        async def answer(reader, writer) -> None:
            words, start = (await reader.readline()).decode().split(), time.monotonic()
            try:
                await take_step(manager, *words)
                writer.write(f"ok {time.monotonic() - start:.2f}".encode())
            except (H9sError, OSError) as error:
                writer.write(f"{type(error).__name__}: {error}".encode())
            writer.close()

        async with await asyncio.start_server(answer, "127.0.0.1", PORT):
            await run(manager)

    manager_class.run = run_with_remote
