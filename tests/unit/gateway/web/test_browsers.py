"""Browsers are told from other clients by their first bytes."""

import ssl
from contextlib import suppress

import pytest

from h9s.client.http.https_redirect import redirect_to_https
from h9s.gateway.web.browsers import is_browser


def vector(content: bytes, length_bytes: int) -> bytes:
    return len(content).to_bytes(length_bytes) + content


def client_hello(extensions: dict[int, bytes]) -> bytes:
    listed = b"".join(kind.to_bytes(2) + vector(content, 2) for kind, content in extensions.items())
    body = b"\3\3" + bytes(32) + vector(bytes(32), 1) + vector(b"\x13\1", 2) + vector(b"\0", 1)
    return b"\x16\3\1" + vector(b"\1" + vector(body + vector(listed, 2), 3), 2)


@pytest.mark.parametrize("extension", [17513, 17613, 34])
def test_a_browser_is_known_once_its_extension_has_arrived(extension):
    hello = client_hello({51: bytes(1200), extension: b""})
    assert [size for size in range(len(hello) + 1) if is_browser(hello[:size])] == [len(hello)]


@pytest.mark.parametrize(
    ("extensions", "expected"),
    [((0xBABA, 27, 35, 43), True), ((27, 35, 43), False), ((0xBABA, 35, 43), False)],
)
def test_a_websocket_of_chromium_is_known_by_three_extensions_together(extensions, expected):
    brotli = vector(b"\0\2", 1)
    assert is_browser(client_hello({each: brotli if each == 27 else b"" for each in extensions})) is expected


def test_a_program_with_apples_library_is_no_browser():
    zlib = vector(b"\0\1", 1)
    assert not is_browser(client_hello({0xBABA: b"", 35: b"", 43: b"", 27: zlib}))


def test_the_number_of_an_extension_counts_nowhere_else():
    assert not is_browser(client_hello({51: b"\0\x22\0\0" * 8}) + b"\0\x22\0\0")


def test_openssl_is_no_browser():
    sent = ssl.MemoryBIO()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), sent, server_hostname="a")
    with suppress(ssl.SSLWantReadError):
        client.do_handshake()
    hello = sent.read()
    assert hello.startswith(b"\x16")
    assert not is_browser(hello)


@pytest.mark.parametrize(
    ("path", "host", "accept", "is_redirected"),
    [
        ("/", "127.0.0.1:7443", "text/html,*/*", True),
        ("/ui/", "[::1]:7443", "text/html", True),
        ("/", "127.0.0.1:7443", "*/*", False),
        ("/api", "127.0.0.1:7443", "text/html", False),
        ("/", "a/b:1", "text/html", False),
        ("/", "ü:1", "text/html", False),
    ],
)
def test_only_a_browser_that_wants_the_page_is_sent_to_https(path, host, accept, is_redirected):
    answer = redirect_to_https(f"GET {path} HTTP/1.1\r\nHost: {host}\r\nAccept: {accept}\r\n\r\n".encode())
    assert (answer is not None) == is_redirected
    assert answer is None or f"\r\nLocation: https://{host}/ui/\r\n".encode() in answer
