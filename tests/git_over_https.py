"""Serves Git repositories over HTTPS on loopback, with git's own backend and a private CA."""

from __future__ import annotations

import base64
import os
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from h9s import pki


class HttpsGitServer(ThreadingHTTPServer):
    """Serves each repository in `folder` under its name. The CA's certificate is in the file `ca` there."""

    def __init__(self, folder: Path, logins: set[str]) -> None:
        super().__init__(("127.0.0.1", 0), _Backend)
        self.folder = folder
        #: Each is USER:TOKEN. Without any, the repositories are public.
        self.logins = logins
        #: While this is cleared, requests wait.
        self.answering = threading.Event()
        self.answering.set()
        self.url = f"https://127.0.0.1:{self.server_port}"
        ca, context = pki.create_ca("git"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        (folder / "ca").write_bytes(ca.certificate)
        own = pki.issue(ca, common_name="git", organization="git", ip_addresses=["127.0.0.1"], server=True)
        own.save(folder / "crt", folder / "key")
        context.load_cert_chain(folder / "crt", folder / "key")
        self.socket = context.wrap_socket(self.socket, server_side=True)


class _Backend(BaseHTTPRequestHandler):
    server: HttpsGitServer

    def do_GET(self) -> None:
        self.server.answering.wait()
        head, _, body = self._answer().partition(b"\r\n\r\n")
        # A client that had to wait may have left.
        with suppress(OSError):
            self.wfile.write(b"HTTP/1.0 %s\r\nContent-Length: %d\r\n\r\n%s" % (head, len(body), body))

    def do_POST(self) -> None:
        self.do_GET()

    def _answer(self) -> bytes:
        path, _, query = self.path.partition("?")
        accepted = [f"Basic {base64.b64encode(each.encode()).decode()}" for each in self.server.logins]
        if accepted and self.headers["Authorization"] not in accepted:
            return b"401 No\r\nWWW-Authenticate: Basic\r\n\r\n"
        if path.startswith("/moved"):
            return f"301 Moved\r\nLocation: {self.path.replace('moved', 'stacks')}\r\n\r\n".encode()
        if not (self.server.folder / path.split("/")[1]).is_dir():
            return b"404 Not Found\r\n\r\n"
        variables = {
            "GIT_PROJECT_ROOT": str(self.server.folder),
            "GIT_HTTP_EXPORT_ALL": "1",
            "PATH": os.defpath,
        }
        variables |= {"REQUEST_METHOD": self.command, "PATH_INFO": path, "QUERY_STRING": query}
        variables |= {name.upper().replace("-", "_"): value for name, value in self.headers.items()}
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        return b"200 OK\r\n" + subprocess.check_output(["git", "http-backend"], input=body, env=variables)


@contextmanager
def serving_https(folder: Path, logins: set[str]) -> Iterator[HttpsGitServer]:
    """Run the server for the block."""
    with HttpsGitServer(folder, logins) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.answering.set()
            server.shutdown()
