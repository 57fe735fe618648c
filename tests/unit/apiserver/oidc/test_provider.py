"""Which settings and ID tokens count, and how often a provider is asked."""

from __future__ import annotations

import asyncio
import base64
import random
from dataclasses import replace
from urllib.parse import parse_qsl, urlsplit

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519, rsa
from jwt.algorithms import OKPAlgorithm, RSAAlgorithm

from h9s.api.access.tokens import ISSUER
from h9s.apiserver.oidc import flows, id_tokens
from h9s.apiserver.oidc.http import Answer, ProviderError
from h9s.apiserver.oidc.provider import MAX_AGE_SECONDS, MAX_REQUESTS, PAUSE_SECONDS, Provider
from h9s.errors import InvalidError, UnauthenticatedError
from h9s.settings.table import Oidc
from tests.id_tokens import Issuer
from tests.waiting import until

SETTING = Oidc(issuer="https://id.example.com", client_id="h9s")
NOW = 1_700_000_000


class FakeProvider(Issuer):
    """The provider's side of the network, and the clock."""

    def __init__(self) -> None:
        super().__init__(SETTING.issuer)
        self.seconds, self.fetches, self.is_down = 0.0, 0, False
        self.metadata: dict[str, object] = {}
        self.answer = Answer(400, {"error": "invalid_grant"})
        self.posts: list[tuple[dict[str, str], str]] = []
        self.is_answering = asyncio.Event()
        self.is_answering.set()

    def monotonic(self) -> float:
        return self.seconds

    def wall(self) -> float:
        return NOW + self.seconds

    async def request(self, url, form=None, *, authorization=""):
        self.fetches += url.endswith("openid-configuration")
        if form is not None:
            self.posts.append((dict(form), authorization))
        await self.is_answering.wait()
        if self.is_down:
            raise ProviderError("it is down")
        return Answer(200, self.document(url) | self.metadata) if form is None else self.answer

    def provider(self, **changes) -> Provider:
        return Provider(replace(SETTING, **changes), uid="uid", http=self, clock=self)


@pytest.fixture
def world():
    return FakeProvider()


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"issuer": "http://id.example.com"}, "https://"),
        ({"issuer": "https://id.example.com/?realm=1"}, "https://"),
        ({"issuer": "https://user@id.example.com"}, "https://"),
        ({"issuer": "https://id.example.com:port"}, "https://"),
        ({"issuer": ISSUER}, "the cluster itself"),
        ({"client_id": ""}, "client id"),
        ({"username_claim": ""}, "username claim"),
        *(({"username_prefix": each}, "username prefix") for each in ("", "-", "sys", "system:", "h9s:")),
        ({"username_prefix": "system:serviceaccount:"}, "username prefix"),
        *(({"groups_prefix": each}, "groups prefix") for each in ("system", "system:", "h9s:")),
        ({"ca": "x" * 300_000}, "no value may"),
    ],
)
def test_wrong_settings_are_refused(changes, message):
    with pytest.raises(InvalidError, match=message):
        Oidc.from_data(replace(SETTING, **changes).data())


def test_a_setting_has_defaults_and_no_unknown_keys():
    assert Oidc.from_data({"issuer": SETTING.issuer.encode(), "client-id": b"h9s"}) == SETTING
    with pytest.raises(InvalidError, match="unknown key 'required-claim'"):
        Oidc.from_data(SETTING.data() | {"required-claim": b"hd"})


@pytest.mark.parametrize(
    ("changes", "claims", "name", "groups"),
    [
        ({}, {"aud": ["other", "h9s"], "email_verified": "true"}, "oidc:alice@example.com", ["oidc:shop"]),
        ({"groups_claim": "role"}, {"role": "one"}, "oidc:alice@example.com", ["oidc:one"]),
        ({"groups_claim": "", "username_claim": "sub"}, {"email_verified": False}, "oidc:1", []),
        ({"username_claim": "sub"}, {"sub": "system:admin", "groups": None}, "oidc:system:admin", []),
        (
            {"groups_prefix": "", "username_prefix": "corp:"},
            {"groups": ["system:masters", "h9s:admin", "shop", "shop"]},
            "corp:alice@example.com",
            ["shop"],
        ),
    ],
)
async def test_names_and_groups_are_never_the_systems(world, changes, claims, name, groups):
    user = (await world.provider(**changes).verify(world.sign(NOW, **claims))).user
    assert (user.name, user.role, user.uid, list(user.groups)) == (name, "h9s:user", "", groups)


@pytest.mark.parametrize(
    ("claims", "message"),
    [
        ({"iss": "https://id.example"}, "not from"),
        ({"aud": "other"}, "not for the client"),
        ({"aud": None}, "is missing the claim 'aud'"),
        ({"exp": None}, "is missing the claim 'exp'"),
        *(({"exp": each}, "malformed") for each in ("never", float("nan"), 1e30)),
        ({"nbf": NOW + 3600}, "not valid before"),
        *(({"email_verified": each}, "not verified") for each in (None, False, "false", 1)),
        *(({"email": each}, "no name") for each in (None, "", 7, "a\nb", "\ud800", "a" * 257)),
        *(({"groups": each}, "not a list of names") for each in ({"a": 1}, [1], [""])),
        ({"groups": [f"group-{n}" for n in range(400)]}, "fewer groups"),
    ],
)
async def test_wrong_claims_are_refused(world, claims, message):
    with pytest.raises(UnauthenticatedError, match=message):
        await world.provider().verify(world.sign(NOW, **claims))


async def test_only_id_tokens_with_a_public_key_of_the_provider_count(world):
    secret, claims, header = "s" * 32, world.claims(NOW), {"kid": world.key_id}
    shared = {"kty": "oct", "kid": world.key_id, "k": base64.urlsafe_b64encode(secret.encode()).decode()}
    world.metadata = {"keys": [shared, *world.document("/keys")["keys"]]}
    provider = world.provider(client_secret=secret)
    for token, message in (
        (Issuer(world.url).sign(NOW), "no public key"),
        (jwt.encode(claims, jwt.Key.from_secret(secret), "HS256", header), "no public key"),
        (jwt.encode(claims, "", "none", header), "no public key"),
        (
            jwt.encode(claims, jwt.Key.load(world.key, "ES256"), headers=header | {"typ": "logout+jwt"}),
            "not an ID token",
        ),
        ("not.a.token", "malformed"),
    ):
        with pytest.raises(UnauthenticatedError, match=message):
            await provider.verify(token)
    assert await provider.verify(jwt.encode(claims, jwt.Key.load(world.key, "ES256")))


def test_keys_that_cannot_sign_are_left_out(world):
    strong, weak = (rsa.generate_private_key(65537, bits) for bits in (2048, 1024))
    good, edwards = (
        RSAAlgorithm.to_jwk(strong.public_key(), as_dict=True),
        ed25519.Ed25519PrivateKey.generate(),
    )
    listed = [
        *(None, {}, {"kty": "RSA"}, {"crv": "P-256"}, good | {"n": 7}, good | {"use": "enc"}),
        *(good | {"alg": "RSA-OAEP"}, RSAAlgorithm.to_jwk(weak.public_key(), as_dict=True)),
        *(good, OKPAlgorithm.to_jwk(edwards.public_key(), as_dict=True)),
    ]
    keys = id_tokens.keys_in({"keys": listed})
    assert len(keys) == 2
    for token in (
        jwt.encode(world.claims(NOW), jwt.Key.load(strong, "PS256")),
        jwt.encode(world.claims(NOW), jwt.Key.load(edwards, "EdDSA")),
    ):
        assert id_tokens.verified_claims(token, keys, SETTING) == world.claims(NOW)


async def test_unknown_keys_cause_one_fetch_for_each_pause(world):
    provider, old = world.provider(), world.sign(NOW)
    await provider.verify(old)
    world.rotate()
    with pytest.raises(UnauthenticatedError):
        await provider.verify(world.sign(NOW))
    assert world.fetches == 1
    world.seconds += PAUSE_SECONDS
    await asyncio.gather(*(provider.verify(world.sign(NOW, sub=str(n))) for n in range(20)))
    with pytest.raises(UnauthenticatedError, match="no public key"):
        await provider.verify(old)
    assert world.fetches == 2


async def test_a_withdrawn_key_ends_without_any_new_token(world):
    provider, token = world.provider(), world.sign(NOW)
    await provider.verify(token)
    world.rotate()
    world.seconds += MAX_AGE_SECONDS
    with pytest.raises(UnauthenticatedError, match="no public key"):
        await provider.verify(token)


async def test_known_keys_outlast_a_provider_that_is_down_or_hangs(world):
    provider = world.provider()
    await provider.verify(world.sign(NOW))
    world.is_down, world.seconds = True, MAX_AGE_SECONDS
    assert await provider.verify(world.sign(NOW, sub="2"))
    with pytest.raises(UnauthenticatedError, match="cannot be checked: it is down"):
        await provider.verify(Issuer(world.url).sign(NOW))
    world.is_answering.clear()
    world.seconds += PAUSE_SECONDS
    assert await provider.verify(world.sign(NOW, sub="3"))
    world.is_down = False
    world.rotate()
    world.is_answering.set()
    assert await provider.verify(world.sign(NOW))
    assert world.fetches == 3


@pytest.mark.parametrize(
    ("metadata", "message"),
    [
        ({"issuer": "https://id.example.com/"}, "calls itself"),
        ({"authorization_endpoint": "javascript:alert(1)"}, "authorization_endpoint is not an https"),
        ({"token_endpoint": "http://id.example.com/token"}, "token_endpoint is not an https"),
        ({"keys": []}, "has no public key"),
    ],
)
async def test_a_trial_says_what_is_wrong_at_the_provider(world, metadata, message):
    world.metadata = metadata
    with pytest.raises(ProviderError, match=message):
        await flows.try_client(world.provider())
    assert not world.posts


async def test_a_code_counts_only_with_the_nonce_of_its_sign_in(world):
    provider, rng = world.provider(), random.Random(1)
    own, other = [await flows.authorize(provider, "https://h/ui/", offline=False, rng=rng) for _ in range(2)]
    query = dict(parse_qsl(urlsplit(own.url).query))
    assert (query["state"], query["scope"]) == (own.state, "openid email profile")
    assert own.verifier not in own.url
    # Right after a fetch of the keys: a sign-in waits for no pause.
    world.rotate()
    world.answer = Answer(200, {"id_token": world.sign(NOW, nonce=query["nonce"])})
    assert await flows.redeem(provider, "code", verifier=own.verifier, redirect_uri="https://h/ui/")
    with pytest.raises(UnauthenticatedError, match="nonce"):
        await flows.redeem(provider, "code", verifier=other.verifier, redirect_uri="https://h/ui/")


async def test_the_secret_goes_where_the_provider_wants_it(world):
    await flows.try_client(world.provider())
    world.metadata = {"token_endpoint_auth_methods_supported": ["client_secret_post"]}
    await flows.try_client(world.provider(client_secret="secret"))
    sent = [(form["client_id"], form.get("client_secret"), header) for form, header in world.posts]
    assert sent == [("h9s", None, ""), ("h9s", "secret", "")]


async def test_only_so_many_sign_ins_wait_for_the_provider(world):
    provider = world.provider()
    await provider.metadata()
    world.answer = Answer(400, {"error": "slow_down"})
    world.is_answering.clear()
    waiting = asyncio.gather(*(flows.poll(provider, "code") for _ in range(MAX_REQUESTS)))
    await until(lambda: len(world.posts) == MAX_REQUESTS)
    with pytest.raises(ProviderError, match="try again later"):
        await flows.poll(provider, "code")
    world.is_answering.set()
    assert set(await waiting) == {"slow_down"}
    assert await flows.poll(provider, "code") == "slow_down"


async def with_user_info(world, info, **claims):
    """Verify a token with these claims. Without `info`, the endpoint is down."""
    world.metadata = {"userinfo_endpoint": f"{world.url}/userinfo"}
    provider = world.provider()
    await provider.metadata()
    world.metadata, world.is_down = {"sub": "1", **(info or {})}, info is None
    return await provider.verify_new(world.sign(NOW, **claims), "access")


@pytest.mark.parametrize(
    ("claims", "info", "message"),
    [
        ({"groups": None}, {"sub": "2", "groups": ["admins"]}, "another user"),
        ({"groups": None}, {"sub": None}, "another user"),
        ({"email": None}, {"email": "boss@example.com"}, "not verified"),
        ({"email_verified": None}, {"email_verified": True}, "no name"),
        ({"email_verified": False, "groups": None}, {"email_verified": True}, "not verified"),
    ],
)
async def test_user_info_vouches_only_for_the_same_user_and_address(world, claims, info, message):
    with pytest.raises(UnauthenticatedError, match=message):
        await with_user_info(world, info, **claims)


async def test_user_info_adds_only_what_is_missing(world):
    token = await with_user_info(
        world, {"email": "b@example.com", "groups": ["a"], "exp": 2**32}, groups=None
    )
    assert (token.user.name, token.user.groups) == ("oidc:alice@example.com", ("oidc:a",))
    assert token.expires_at == NOW + 300


async def test_user_info_that_is_down_stops_only_those_whose_name_it_has(caplog):
    assert not (await with_user_info(FakeProvider(), None, groups=None)).user.groups
    assert "signs in without groups" in caplog.text
    with pytest.raises(ProviderError, match="it is down"):
        await with_user_info(FakeProvider(), None, email=None)
