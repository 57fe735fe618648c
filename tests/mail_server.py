"""A mail server on loopback that speaks just enough SMTP to take a message from one user."""

from __future__ import annotations

import base64
import email
import email.policy
import socketserver
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from email.message import EmailMessage


class MailServer(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, user: str, password: str, tls: ssl.SSLContext | None, *, starttls: bool) -> None:
        super().__init__(("127.0.0.1", 0), _Session)
        self.user, self.password = user, password
        self.tls, self.starttls = tls, starttls
        #: For each attempt to sign in, whether its connection was encrypted.
        self.logins: list[bool] = []
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.messages: list[EmailMessage] = []


class _Session(socketserver.StreamRequestHandler):
    server: MailServer

    def handle(self) -> None:
        # A client that does not trust the certificate, or expects another encryption, breaks off.
        with suppress(OSError):
            self._talk()

    def finish(self) -> None:
        super().finish()
        self.connection.close()

    def _encrypt(self) -> None:
        assert self.server.tls is not None
        super().finish()
        self.request = self.server.tls.wrap_socket(self.request, server_side=True)
        self.setup()

    def _talk(self) -> None:
        if self.server.tls and not self.server.starttls:
            self._encrypt()
        self._say("220 ready")
        is_signed_in = not self.server.user
        while line := self.rfile.readline():
            verb, *arguments = line.decode(errors="replace").split() or [""]
            if verb.upper() == "EHLO":
                offer = "250-STARTTLS\r\n" if self.server.starttls else ""
                self._say(f"250-hello\r\n{offer}250 AUTH PLAIN")
            elif verb.upper() == "STARTTLS":
                self._say("220 go on")
                self._encrypt()
            elif verb.upper() == "AUTH":
                self.server.logins.append(isinstance(self.request, ssl.SSLSocket))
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
def mail_server(
    user: str, password: str, tls: ssl.SSLContext | None = None, *, starttls: bool = False
) -> Iterator[MailServer]:
    """Run a server. Without a user, it needs no login. With `tls`, it encrypts from the start, or after the
    command STARTTLS."""
    with MailServer(user, password, tls, starttls=starttls) as server:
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
