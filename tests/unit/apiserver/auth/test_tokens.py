"""Signatures and claims of tokens."""

from __future__ import annotations

import json
import random

import jwt
import pytest

from h9s import pki
from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.api.access.tokens import ISSUER
from h9s.apiserver.auth.tokens import Tokens
from h9s.clock import SystemClock
from h9s.errors import InvalidError, UnauthenticatedError

OLD, NEW = pki.create_ca("old"), pki.create_ca("new")
ACCOUNT = config_pb2.ServiceAccount(metadata=meta_pb2.ObjectMeta(name="app", namespace="shop", uid="u1"))


def tokens_of(ca: pki.Credential, clock: SystemClock | None = None) -> Tokens:
    return Tokens(lambda: ca, clock=clock or SystemClock(), rng=random.Random(1))


def sign(tokens: Tokens, *others, audiences=(ISSUER,)) -> str:
    return tokens.sign(ACCOUNT, others, audiences=audiences, seconds=600)[0]


def test_others_verify_kubernetes_claims_with_the_key_set():
    tokens = tokens_of(OLD)
    token = sign(tokens, core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="p", namespace="shop", uid="u2")))
    key = jwt.PyJWKSet.from_dict(json.loads(tokens.key_set()))[jwt.get_unverified_header(token)["kid"]]
    claims = jwt.decode(token, key, ["ES256"], audience=ISSUER, issuer=ISSUER)
    assert claims["sub"] == "system:serviceaccount:shop:app"
    assert claims["exp"] - claims["iat"] == 600
    assert claims["kubernetes.io"] == {
        "namespace": "shop",
        "serviceaccount": {"name": "app", "uid": "u1"},
        "pod": {"name": "p", "uid": "u2"},
    }


def test_a_token_holds_on_other_replicas_until_its_ca_is_removed():
    token, ca = sign(tokens_of(OLD)), OLD
    tokens = Tokens(lambda: ca, clock=SystemClock(), rng=random.Random(2))
    assert tokens.verify(token) is tokens.verify(token)
    ca = pki.Credential(certificate=NEW.certificate + OLD.certificate, key=NEW.key)
    assert tokens.verify(token).user.uid == "u1"
    later = sign(tokens)
    ca = NEW
    assert tokens.verify(later).user.uid == "u1"
    with pytest.raises(UnauthenticatedError, match="a CA that has been removed"):
        tokens.verify(token)


def test_bad_tokens_are_told_why():
    class Fast(SystemClock):
        def wall(self) -> float:
            return super().wall() + 3600

    tokens = tokens_of(OLD)
    good = sign(tokens)
    head, _, signature = good.split(".")
    kid = {"kid": jwt.get_unverified_header(good)["kid"]}
    for token, cause in (
        ("", "malformed"),
        ("a.b.c", "malformed"),
        ("é.é.é", "malformed"),
        (jwt.utils.base64url_encode(b"[" * 3000).decode() + ".e30.AA", "malformed"),
        ("a" * 5000, "longer than 4096"),
        (f"{head}.{sign(tokens).split('.')[1]}.{signature}", "signature is invalid"),
        (jwt.encode({"iss": ISSUER}, "", "none", kid), "signature is invalid"),
        (jwt.encode({"iss": ISSUER}, jwt.Key.load("k" * 32, "HS256"), "HS256", kid), "signature is invalid"),
        (sign(tokens_of(NEW)), "another cluster"),
        (sign(tokens_of(OLD, Fast())), "clocks of the apiservers"),
        (sign(tokens, audiences=["vault"]), "is for the audiences"),
    ):
        with pytest.raises(UnauthenticatedError, match=cause):
            tokens.verify(token)
    with pytest.raises(InvalidError, match="fewer audiences"):
        sign(tokens, audiences=["a" * 4000])
