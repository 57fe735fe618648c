"""Where a join token comes from."""

import asyncio
import io
import os
import signal

import pytest

from h9s.errors import UsageError
from h9s.kubelet.nodes.join import TOKEN_VARIABLE, read_token


def test_the_environment_has_it_and_loses_it(monkeypatch):
    monkeypatch.setenv(TOKEN_VARIABLE, "h9s1.a.b.c")
    assert read_token(argument="", file="") == "h9s1.a.b.c"
    assert TOKEN_VARIABLE not in os.environ


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_may_be_saved_as_people_save_files(tmp_path, encoding):
    file = tmp_path / "token"
    file.write_bytes("h9s1.a.b.c\r\n".encode(encoding))
    assert read_token(argument="", file=str(file)) == "h9s1.a.b.c"


def test_standard_input_is_a_file_too(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"h9s1.a.b.c\n")))
    assert read_token(argument="", file="-") == "h9s1.a.b.c"


async def test_ctrl_c_ends_the_token_prompt(monkeypatch):
    class Terminal(io.BytesIO):
        def read(self, size=-1):
            signal.raise_signal(signal.SIGINT)
            return b"nobody could end it"

    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(Terminal()))
    loop = asyncio.get_running_loop()
    # As a daemon's does.
    loop.add_signal_handler(signal.SIGINT, lambda: None)
    try:
        with pytest.raises(UsageError, match="no join token was given"):
            read_token(argument="", file="-")
    finally:
        loop.remove_signal_handler(signal.SIGINT)


def test_a_token_argument_is_accepted_with_a_warning(caplog):
    assert read_token(argument="h9s1.a.b.c", file="") == "h9s1.a.b.c"
    assert "can see --token" in caplog.text


def test_without_any_there_is_none(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO())
    assert read_token(argument="", file="") == ""


def test_what_cannot_be_is_named(tmp_path):
    (tmp_path / "empty").write_text("\n")
    (tmp_path / "binary").write_bytes(b"\xff\x00\x80")
    for file, why in (("none", "cannot read"), ("empty", "no join token"), ("binary", "not text")):
        with pytest.raises(UsageError, match=why):
            read_token(argument="", file=str(tmp_path / file))
    with pytest.raises(UsageError, match="not both"):
        read_token(argument="a", file="b")
