"""When a Secret is looked into, and what becomes of certificates that cannot be."""

from __future__ import annotations

import asyncio
import ssl
from typing import Any

import pytest

from h9s import pki
from h9s._pb import config_pb2, meta_pb2
from h9s.errors import InvalidError, UnavailableError
from h9s.ingress.certificates import CertificateReader
from h9s.ingress.haproxy import HaproxyError
from h9s.monitoring.certificates import CertificateInfo

WEB, SHOP = ("default", "web"), ("default", "shop")


def secret(revision: str = "1", *, like: config_pb2.Secret | None = None) -> config_pb2.Secret:
    made = config_pb2.Secret(metadata=meta_pb2.ObjectMeta(resource_version=revision))
    if like is not None:
        made.data.update(like.data)
        return made
    issued = pki.issue(pki.create_ca("a"), common_name="a", organization="a", server=True)
    made.data.update({"tls.crt": issued.certificate, "tls.key": issued.key})
    return made


class SecretsAndHaproxy:
    """Secrets, and a HAProxy that is asked about their certificates."""

    def __init__(self, **secrets: config_pb2.Secret) -> None:
        self.secrets = secrets
        self.released: list[str] = []
        self.is_away = False
        self.asked: list[bytes] = []
        self.being_asked = self.most_at_once = 0
        self.problem: str | HaproxyError = ""
        self.reader = CertificateReader(self, self.problem_of)

    async def get(self, cls: Any, namespace: str, name: str, *, user: str, fresh: bool = False) -> Any:
        if self.is_away:
            raise UnavailableError("away")
        return self.secrets.get(name)

    def release(self, user: str) -> None:
        self.released.append(user)

    async def problem_of(self, bundle: bytes) -> str:
        self.asked.append(bundle)
        self.being_asked += 1
        self.most_at_once = max(self.most_at_once, self.being_asked)
        await asyncio.sleep(0)
        self.being_asked -= 1
        if isinstance(self.problem, HaproxyError):
            raise self.problem
        return self.problem


async def test_each_version_of_a_secret_is_checked_once():
    world = SecretsAndHaproxy(web=secret("1"))
    for _ in range(3):
        assert await world.reader.read([WEB]) == {}
    assert len(world.asked) == 1
    first = world.reader.bundles[WEB]
    world.secrets["web"] = secret("2")
    assert await world.reader.read([WEB]) == {}
    assert world.asked == [first, world.reader.bundles[WEB]]
    # The same certificate in a Secret that has changed otherwise is no news to HAProxy.
    world.secrets["web"] = secret("3", like=world.secrets["web"])
    assert await world.reader.read([WEB]) == {}
    assert len(world.asked) == 2


async def test_an_error_is_reported_by_every_read_but_checked_once():
    world = SecretsAndHaproxy(web=secret("1"))
    world.secrets["web"].data["tls.key"] = b"nonsense"
    world.secrets["shop"] = secret("1")
    world.problem = "too short"
    for _ in range(2):
        problems = await world.reader.read([WEB, SHOP])
        assert problems == {WEB: "its tls.crt or tls.key cannot be read", SHOP: "too short"}
    assert len(world.asked) == 1
    assert world.reader.bundles == {}
    assert not world.reader.is_incomplete


async def test_a_secret_that_cannot_be_checked_keeps_its_last_certificate():
    world = SecretsAndHaproxy(web=secret("1"))
    await world.reader.read([WEB])
    before = world.reader.bundles[WEB]
    world.secrets["web"] = secret("2")
    world.problem = HaproxyError("no space left")
    assert await world.reader.read([WEB]) == {WEB: "no space left"}
    assert (world.reader.bundles[WEB], world.reader.is_incomplete) == (before, True)
    world.is_away = True
    assert await world.reader.read([WEB]) == {WEB: "away"}
    assert (world.reader.bundles[WEB], world.reader.is_incomplete) == (before, True)
    world.is_away, world.problem = False, ""
    assert await world.reader.read([WEB]) == {}
    assert (world.reader.bundles[WEB] != before, world.reader.is_incomplete) == (True, False)


async def test_deleted_and_unused_secrets_are_released():
    world = SecretsAndHaproxy(web=secret("1"), shop=secret("1"))
    await world.reader.read([WEB, SHOP])
    del world.secrets["web"]
    assert await world.reader.read([WEB, SHOP]) == {WEB: "there is no such secret"}
    assert set(world.reader.bundles) == {SHOP}
    assert await world.reader.read([WEB]) == {WEB: "there is no such secret"}
    assert world.released == ["default/shop"]
    assert world.reader.bundles == {}


async def test_the_number_of_parallel_checks_is_limited():
    one = secret("1")
    world = SecretsAndHaproxy(**{f"s{number}": one for number in range(20)})
    await world.reader.read([("default", name) for name in world.secrets])
    assert len(world.reader.bundles) == 20
    assert world.most_at_once <= 4


@pytest.mark.parametrize(
    ("field", "unknown"),
    [("a003020102", "a003020107"), ("2a8648ce3d0201", "2a8648ce3d0209")],
    ids=["version", "type of key"],
)
async def test_a_certificate_of_an_unknown_kind_is_an_error_of_its_secret(field, unknown):
    odd = secret()
    der = ssl.PEM_cert_to_DER_cert(odd.data["tls.crt"].decode())
    odd.data["tls.crt"] = ssl.DER_cert_to_PEM_cert(
        der.replace(bytes.fromhex(field), bytes.fromhex(unknown), 1)
    ).encode()
    assert await SecretsAndHaproxy(web=odd).reader.read([WEB]) == {
        WEB: "its tls.crt or tls.key cannot be read"
    }
    # `howbectl notify` reads the same Secrets.
    with pytest.raises(InvalidError):
        CertificateInfo.of(odd.data["tls.crt"])
