"""Programs behind an ingress, and a client that uses it all the time."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import ssl

from tests.stream_server import StreamServer
from tests.waiting import until

#: Another process may run other tests at the same time.
_NETWORK = f"127.79.{os.getpid() % 250}"
_NUMBERS = itertools.count(1)


class Upstream:
    """A program that says its name, slowly if need be; each has an address of its own."""

    def __init__(self, name, *, delay=0.0):
        self.name = name
        self.delay = delay
        self.host = f"{_NETWORK}.{next(_NUMBERS)}"
        self.requests = []
        self._server = StreamServer(self._serve)

    async def start(self):
        self._server.listen(self.host, 8080)
        return self

    async def stop(self):
        """At once: whoever is connected is cut off."""
        await self._server.close()

    async def _serve(self, reader, writer):
        while head := await reader.readuntil(b"\r\n\r\n"):
            self.requests.append(head.decode())
            await asyncio.sleep(self.delay)
            body = self.name.encode()
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            await writer.drain()


class Connection:
    """One connection to the ingress that is kept. `get` gives (status, body)."""

    def __init__(self, port, *, tls=None, server_name=None):
        self._port = port
        self._tls = tls
        self._server_name = server_name
        self._open = None

    async def get(self, host, path="/"):
        if self._open is None:
            self._open = await asyncio.open_connection(
                "127.0.0.1", self._port, ssl=self._tls, server_hostname=self._server_name
            )
        reader, writer = self._open
        writer.write(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        length = next(
            int(line.split(":")[1]) for line in head.lower().splitlines() if line.startswith("content-length")
        )
        body = await reader.readexactly(length)
        if "connection: close" in head.lower():
            self.close()
        return int(head.split()[1]), body.decode()

    def close(self):
        if self._open is not None:
            # Without waiting for the other side to say that it has heard of it.
            self._open[1].transport.abort()
            self._open = None


async def get(port, host, path="/", *, tls=None, server_name=None):
    """One request on a connection of its own."""
    connection = Connection(port, tls=tls, server_name=server_name)
    try:
        return await connection.get(host, path)
    finally:
        connection.close()


class Answers(list[str]):
    """What was answered, in order. `counts`: how many answers each client has got."""

    def __init__(self, clients):
        super().__init__()
        self.counts = [0] * clients

    async def renew(self):
        """Wait until every client has asked anew several times: nobody waits for an older answer."""
        before = list(self.counts)
        await until(lambda: not any((now < then + 8 for now, then in zip(self.counts, before, strict=True))))


@contextlib.asynccontextmanager
async def constant_load(port, host, *, clients=8):
    """Ask all the time, each client on one connection until it is told to close it. Gives the list of what
    went wrong, and the one of answers."""
    failures, answers = [], Answers(clients)

    async def ask(number):
        connection = Connection(port)
        try:
            while True:
                try:
                    status, body = await connection.get(host)
                except (OSError, asyncio.IncompleteReadError) as error:
                    failures.append(repr(error))
                    connection.close()
                else:
                    answers.append(body)
                    answers.counts[number] += 1
                    if status != 200:
                        failures.append(f"{status} {body}")
        finally:
            connection.close()

    tasks = [asyncio.create_task(ask(number)) for number in range(clients)]
    try:
        yield failures, answers
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def trusting_anybody():
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def secure_answer(port, host, trust):
    """The body over HTTPS; None while the certificate is not trusted for the host."""
    connection = Connection(port, tls=trust, server_name=host)
    try:
        return (await connection.get(host))[1]
    except (ssl.SSLError, OSError, asyncio.IncompleteReadError):
        return None
    finally:
        connection.close()
