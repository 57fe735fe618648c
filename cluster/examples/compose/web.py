"""POST queues a vote, GET prints the counts."""

from __future__ import annotations

import os
import signal
import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def ask_redis(host: str, command: str) -> list[str]:
    """Return the values in the answer."""
    with socket.create_connection((host, 6379), timeout=2) as connection:
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        with connection.makefile() as answer:
            return [line.strip() for line in answer if line[0] not in "*$+:"]


class Poll(BaseHTTPRequestHandler):
    """Answers one request."""

    def do_GET(self) -> None:
        """Print the counts."""
        values = ask_redis("db", "HGETALL counts")
        counts = [f"{choice}: {count}" for choice, count in zip(values[::2], values[1::2], strict=True)]
        self._answer(200, "\n".join([os.environ["QUESTION"], *counts]))

    def do_POST(self) -> None:
        """Queue a vote."""
        choice = self.rfile.read(min(int(self.headers.get("Content-Length", 0)), 40))
        if choice.isalnum():
            ask_redis("cache", f"RPUSH votes {choice.decode()}")
            self._answer(202, "Thank you.")
        else:
            self._answer(400, "Vote with one word.")

    def _answer(self, status: int, text: str) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(f"{text}\n".encode())


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    ThreadingHTTPServer(("", 8000), Poll).serve_forever()
