"""Checks passwords for HAProxy.

HAProxy can check passwords itself, but it would serve no requests while it computes a hash, and it does not
know Apache's hash format apr1. So HAProxy sends this server one line with a hash and a password, both in
hexadecimal, and gets `yes`, `no` or `busy`. HAProxy remembers the passwords that were accepted.

HAProxy's workers run as another user, who cannot enter the data directory. So they inherit the socket's
directory as a file descriptor.
"""

from __future__ import annotations

import asyncio
import hmac
import logging
import os
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NoReturn
from weakref import WeakValueDictionary

from h9s.concurrency.time_limit import time_limit
from h9s.ingress.htpasswd import is_password

logger = logging.getLogger(__name__)

#: The environment variable with the file descriptor, and the socket in that directory; see scripts.lua.
DIRECTORY_VARIABLE = "H9S_PASSWORDS_FD"
_SOCKET = "check.sock"
_THREADS = 2
#: The most checks that may wait.
_MAX_WAITING = 512
#: The most checks that may wait for one hash, so that wrong passwords for one user do not keep others out.
_MAX_WAITING_FOR_ONE = 256
_ANSWER_SECONDS = 10.0


class _Queue:
    """The checks of one hash, which run one at a time."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.length = 0
        #: The password that was last accepted. A browser sends many requests at once, and they need only
        #: one check.
        self.accepted: bytes | None = None


class PasswordServer:
    """Checks passwords for HAProxy, on a Unix socket. `descriptor` is that of the socket's directory, for
    HAProxy to inherit."""

    def __init__(self, directory: Path) -> None:
        """Listen on a socket in the directory. Raises OSError."""
        directory.mkdir(exist_ok=True)
        directory.chmod(0o711)
        self.descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        # The real path may be too long for a socket.
        path = Path(f"/proc/self/fd/{self.descriptor}/{_SOCKET}")
        path.unlink(missing_ok=True)
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.bind(str(path))
        path.chmod(0o666)
        self._socket.listen(_MAX_WAITING)
        self._socket.setblocking(False)
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="passwords")
        #: By hash. A queue goes, with its accepted password, when its last check ends.
        self._queues: WeakValueDictionary[bytes, _Queue] = WeakValueDictionary()
        #: How many more connections may be accepted.
        self._free = asyncio.Semaphore(_MAX_WAITING)

    async def run(self) -> NoReturn:
        """Answer HAProxy's requests, until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    await self._free.acquire()
                    group.create_task(self._serve(await self._accept()), name="password")
        finally:
            self._socket.close()
            os.close(self.descriptor)
            self._threads.shutdown(wait=False, cancel_futures=True)

    async def _accept(self) -> socket.socket:
        while True:
            try:
                return (await asyncio.get_running_loop().sock_accept(self._socket))[0]
            except OSError as error:
                logger.error("cannot accept a password to check: %s", error)
                await asyncio.sleep(1)

    async def _serve(self, connection: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        try:
            async with time_limit(_ANSWER_SECONDS):
                line = b""
                while not line.endswith(b"\n") and (part := await loop.sock_recv(connection, 4096)):
                    line += part
                hashed, password = (bytes.fromhex(word) for word in line.decode().split(" "))
                await loop.sock_sendall(connection, await self._answer(password, hashed))
        except (OSError, ValueError) as error:
            # Without an answer, HAProxy refuses the request. An error without a text is the time limit's.
            logger.warning("cannot check a password: %s", str(error) or "too many are waiting")
        finally:
            connection.close()
            self._free.release()

    async def _answer(self, password: bytes, hashed: bytes) -> bytes:
        queue = self._queues.setdefault(hashed, _Queue())
        if queue.length >= _MAX_WAITING_FOR_ONE:
            return b"busy\n"
        queue.length += 1
        try:
            async with queue.lock:
                if queue.accepted is None or not hmac.compare_digest(queue.accepted, password):
                    loop = asyncio.get_running_loop()
                    if not await loop.run_in_executor(self._threads, is_password, password, hashed):
                        return b"no\n"
                    queue.accepted = password
                return b"yes\n"
        finally:
            queue.length -= 1
