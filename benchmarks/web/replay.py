"""A server that plays a large cluster's stream to a page, in place of the gateway's."""

from __future__ import annotations

import ssl
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

from playwright.sync_api import Page

from benchmarks.web.recording import CHANGES, LargeCluster
from h9s import pki
from h9s.gateway.own_api.changes import BOOKMARK_SECONDS, lines

_NODE_METRICS = "/apis/metrics.k8s.io/v1beta1/nodes"
#: The list-like pages, by their names and addresses.
PAGES = {
    "overview": "#/",
    **{name: f"#/{name}" for name in ("workloads", "pods", "nodes", "services", "events")},
}


class Replay:
    """The stream of one cluster. A page can resume it."""

    def __init__(self, cluster: LargeCluster) -> None:
        self._cluster = cluster
        self._lists, self._listed_at = cluster.lists(), cluster.revision
        #: The line of each revision after the lists.
        self._lines: list[bytes] = []
        self._changed = threading.Condition()
        self._has_ended = False

    def change(self, pods: int) -> int:
        """Send so many changes of pods, with what goes with them. Returns their last revision."""
        with self._changed:
            for _ in range(pods):
                self._lines += self._cluster.next_change()
            self._changed.notify_all()
        return self._cluster.revision

    def end(self) -> None:
        """End the stream."""
        with self._changed:
            self._has_ended = True
            self._changed.notify_all()

    def body(self, url: str) -> Iterator[bytes]:
        """The parts of the answer, each when it is due."""
        if urlsplit(url).path == _NODE_METRICS:
            yield self._cluster.node_metrics()
            return
        after = parse_qs(urlsplit(url).query).get("after")
        revision = int(after[0]) if after else self._listed_at
        yield (lines.NO_DIAGNOSES if after else self._lists) + lines.synced(revision, 0, [])
        while not self._has_ended:
            with self._changed:
                if revision == self._cluster.revision:
                    self._changed.wait(BOOKMARK_SECONDS)
                due, revision = self._lines[revision - self._listed_at :], self._cluster.revision
            yield b"".join(due) or lines.bookmark(revision, "")


@contextmanager
def replaying(page: Page, cluster: LargeCluster) -> Iterator[Replay]:
    """The page gets its stream and the nodes' usage from the replay, and all else from its gateway. It is
    blank at the end."""
    replay = Replay(cluster)

    class Handler(BaseHTTPRequestHandler):
        disable_nagle_algorithm = True

        def handle(self) -> None:
            # The page may leave at any time, and Chromium ends its first handshake with an unknown CA.
            with suppress(ConnectionError, ssl.SSLError):
                super().handle()

        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            for part in replay.body(self.path):
                self.wfile.write(part)

        def log_message(self, *_: object) -> None:
            """Requests are not logged."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = _tls().wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        address = f"127.0.0.1:{server.server_port}"
        page.route(
            lambda url: urlsplit(url).path in (CHANGES, _NODE_METRICS),
            lambda route: route.continue_(url=urlsplit(route.request.url)._replace(netloc=address).geturl()),
        )
        try:
            yield replay
        finally:
            page.goto("about:blank")
            replay.end()
            server.shutdown()


def _tls() -> ssl.SSLContext:
    credential = pki.issue(
        pki.create_ca("replay"),
        common_name="replay",
        organization="replay",
        dns_names=["localhost"],
        server=True,
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.NamedTemporaryFile() as file:
        file.write(credential.certificate + credential.key)
        file.flush()
        context.load_cert_chain(file.name)
    return context


def show(page: Page, address: str) -> None:
    """Go to a page, and wait until it has its content."""
    page.goto(address)
    page.evaluate("new Promise((drawn) => requestAnimationFrame(() => setTimeout(drawn)))")
    page.locator("main[aria-busy=false]:not(:has(.skeleton)) h1").wait_for()
