"""The apiserver's file of join tokens."""

import os

import pytest

from h9s.apiserver.rpc.join_token_file import JoinTokenFile, load_tokens
from h9s.client.machines.join_tokens import SERVER, WORKER, JoinTokens, derive_key, prove
from h9s.errors import RefusedError, UnauthenticatedError, UsageError

FIRST, SECOND = "the first server token", "the second server token"


def test_the_file_may_be_saved_as_people_save_files(tmp_path):
    path = tmp_path / "join-tokens.yaml"
    path.write_bytes(f"server: {FIRST}\r\nworker: {SECOND}\r\n".encode("utf-16"))
    assert load_tokens(path) == JoinTokens(server=FIRST, worker=SECOND)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "expected the texts"),
        ("- server", "expected the texts"),
        ("servers: a token with a wrong name", "expected the texts"),
        ("server: 12345678901234567890", "put the token in quotes"),
        ("server: short", "at least 16 characters"),
        (f"server: {FIRST}\nworker: {FIRST}", "are equal"),
    ],
)
def test_a_problem_is_named_with_the_file(tmp_path, text, why):
    path = tmp_path / "join-tokens.yaml"
    path.write_text(text)
    with pytest.raises(UsageError, match=rf"join-tokens.yaml: .*{why}"):
        load_tokens(path)


def test_only_the_present_token_of_the_role_is_accepted(tmp_path):
    path = tmp_path / "join-tokens.yaml"
    path.write_text(f"server: {FIRST}")
    file = JoinTokenFile(path, cluster_id="c1")
    file.require(SERVER, FIRST)
    for role, secret in ((SERVER, SECOND), (WORKER, FIRST), (WORKER, "")):
        with pytest.raises(UnauthenticatedError):
            file.require(role, secret)
    path.write_text(f"server: {SECOND}")
    file.require(SERVER, SECOND)
    with pytest.raises(UnauthenticatedError):
        file.require(SERVER, FIRST)


def test_a_damaged_file_admits_nobody(tmp_path, caplog):
    path = tmp_path / "join-tokens.yaml"
    path.write_text(f"server: {FIRST}")
    file = JoinTokenFile(path, cluster_id="c1")
    file.require(SERVER, FIRST)
    path.write_text("server: short")
    with pytest.raises(RefusedError, match="its log for the reason"):
        file.require(SERVER, FIRST)
    assert "at least 16 characters" in caplog.text
    os.unlink(path)
    with pytest.raises(RefusedError):
        file.require(SERVER, FIRST)


async def test_a_role_without_a_token_gets_no_proof(tmp_path):
    path = tmp_path / "join-tokens.yaml"
    path.write_text(f"server: {FIRST}")
    file = JoinTokenFile(path, cluster_id="c1")
    expected = prove(derive_key(FIRST, cluster_id="c1"), role=SERVER, nonce=b"n", cluster_id="c1", ca=b"ca")
    assert await file.prove(SERVER, nonce=b"n", ca=b"ca") == expected
    assert await file.prove(WORKER, nonce=b"n", ca=b"ca") == b""
