"""A mail server on loopback that speaks just enough SMTP to take a message from one user."""

from __future__ import annotations

import base64
import email
import email.policy
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from email.message import EmailMessage


class MailServer(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, user: str, password: str) -> None:
        super().__init__(("127.0.0.1", 0), _Session)
        self.user, self.password = user, password
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.messages: list[EmailMessage] = []


class _Session(socketserver.StreamRequestHandler):
    server: MailServer

    def handle(self) -> None:
        self._say("220 ready")
        is_signed_in = False
        for line in self.rfile:
            verb, *arguments = line.decode().split()
            if verb.upper() == "EHLO":
                self._say("250-hello\r\n250 AUTH PLAIN")
            elif verb.upper() == "AUTH":
                given = base64.b64decode(arguments[1]).decode().split("\0")[1:]
                is_signed_in = given == [self.server.user, self.server.password]
                self._say("235 welcome" if is_signed_in else "535 authentication failed")
            elif verb.upper() == "QUIT":
                self._say("221 bye")
                return
            elif not is_signed_in:
                self._say("530 sign in first")
            elif verb.upper() == "DATA":
                self._say("354 go on")
                data = b"".join(iter(self.rfile.readline, b".\r\n"))
                self.server.messages.append(email.message_from_bytes(data, policy=email.policy.default))
                self._say("250 taken")
            else:
                self._say("250 ok")

    def _say(self, text: str) -> None:
        self.wfile.write(f"{text}\r\n".encode())


@contextmanager
def mail_server(user: str, password: str) -> Iterator[MailServer]:
    with MailServer(user, password) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


def text_of(message: EmailMessage) -> str:
    body = message.get_body(("plain",))
    assert body is not None
    return str(body.get_content())
