"""Join tokens that people choose, and the proofs made with them."""

import pytest

from h9s.client.machines.join_tokens import (
    SERVER,
    WORKER,
    JoinTokens,
    derive_key,
    is_equal,
    prove,
    require_valid,
    require_valid_pair,
)
from h9s.errors import UsageError

TOKEN = "correct horse battery staple"


def test_a_sentence_is_a_token():
    require_valid(TOKEN)


@pytest.mark.parametrize(
    ("token", "why"),
    [
        ("too short", "at least 16 characters, this one has 9"),
        ("x" * 2000, "at most"),
        ("sixteen and more\n", "printable ASCII"),
        ("sechzehn Schlüssel", "printable ASCII"),
        (" a space in front is lost", "printable ASCII"),
        ("h9s1.looks.like.another", "cannot begin with h9s1"),
    ],
)
def test_an_unsuitable_token_is_refused_without_being_repeated(token, why):
    with pytest.raises(UsageError, match=why) as refused:
        require_valid(token)
    assert token not in refused.value.message


def test_servers_and_workers_have_different_tokens():
    require_valid_pair(JoinTokens(server=TOKEN))
    with pytest.raises(UsageError, match="are equal"):
        require_valid_pair(JoinTokens(server=TOKEN, worker=TOKEN))


def test_no_token_equals_no_token():
    assert is_equal(TOKEN, TOKEN)
    assert not is_equal(TOKEN, TOKEN + "!")
    assert not is_equal("", "")


def test_a_proof_holds_for_one_token_role_nonce_cluster_and_ca():
    key = derive_key(TOKEN, cluster_id="c1")

    def proof(*, key=key, cluster_id="c1", role=SERVER, nonce=b"n1", ca=b"ca"):
        return prove(key, role=role, nonce=nonce, cluster_id=cluster_id, ca=ca)

    same = proof()
    assert proof() == same
    others = [
        proof(key=derive_key(TOKEN + "!", cluster_id="c1")),
        proof(key=derive_key(TOKEN, cluster_id="c2")),
        proof(cluster_id="c2"),
        proof(role=WORKER),
        proof(nonce=b"n2"),
        proof(ca=b"another"),
        # The same bytes, divided differently.
        proof(nonce=b"n1c", ca=b"a"),
    ]
    assert len({same, *others}) == 1 + len(others)
