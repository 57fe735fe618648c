"""Network namespaces in which a test simulates several hosts. They need root and iproute2."""

from __future__ import annotations

import asyncio
import ctypes
import os
import subprocess
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")
_CLONE_NEWNET = 0x40000000


class NetworkNamespace:
    """A network namespace with its `lo` up. `close` removes it with everything in it."""

    def __init__(self, name: str) -> None:
        """Create the namespace.

        `name` must be unique on this machine; one that a crash has left is replaced.
        """
        self.name = name
        if self.path.exists():
            self.close()
        _run("ip", "netns", "add", name)
        self.run("ip", "link", "set", "lo", "up")

    @property
    def path(self) -> Path:
        """The file that stands for the namespace."""
        return Path("/run/netns") / self.name

    def run(self, *command: str, text: str | None = None) -> str:
        """Run a command in the namespace, and return its output. `text` is its standard input.

        Raises AssertionError with its message if it fails.
        """
        return _run("ip", "netns", "exec", self.name, *command, text=text)

    def call(self, function: Callable[[], T]) -> T:
        """Run a function on a thread in the namespace.

        The sockets and threads that it makes are in there too.
        """
        results: list[T] = []
        errors: list[BaseException] = []

        def body() -> None:
            try:
                self._enter()
                results.append(function())
            except BaseException as error:  # noqa: BLE001  raised again below
                errors.append(error)

        thread = threading.Thread(target=body, name=self.name)
        thread.start()
        thread.join()
        if errors:
            raise errors[0]
        return results[0]

    @contextmanager
    def loop(self) -> Iterator[Callable[[Coroutine[Any, Any, T]], T]]:
        """Run an event loop on a thread in the namespace.

        The block gets a function that runs a coroutine there and waits for its result.
        """
        loop = asyncio.new_event_loop()

        def body() -> None:
            self._enter()
            loop.run_forever()

        thread = threading.Thread(target=body, name=self.name)
        thread.start()
        try:
            yield lambda coroutine: asyncio.run_coroutine_threadsafe(coroutine, loop).result(60)
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()

    def join(self, other: NetworkNamespace, mine: str, others: str) -> None:
        """Connect this namespace and another with a veth pair.

        `mine` and `others` are the addresses of its ends, as in "10.0.0.1/24". Each interface is named after
        the namespace at the other end.
        """
        _run(
            *("ip", "-netns", self.name, "link", "add", other.name, "type", "veth"),
            *("peer", "name", self.name, "netns", other.name),
        )
        for end, peer, address in ((self, other, mine), (other, self, others)):
            end.run("ip", "address", "add", address, "dev", peer.name)
            end.run("ip", "link", "set", peer.name, "up")

    def close(self) -> None:
        """Remove the namespace."""
        _run("ip", "netns", "delete", self.name)

    def _enter(self) -> None:
        libc = ctypes.CDLL(None, use_errno=True)
        descriptor = os.open(self.path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            if libc.setns(descriptor, _CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), f"cannot enter {self.name}")
        finally:
            os.close(descriptor)


def _run(*command: str, text: str | None = None) -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr.strip()}"
    return done.stdout
