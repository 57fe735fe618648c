"""Certificates that are renewed, and an authority that is replaced, while everybody goes on."""

import asyncio
import random
from contextlib import asynccontextmanager, suppress

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import core_pb2
from h9s.apiserver.auth.server_certificate import Pki, ServerIdentity
from h9s.apiserver.settings import PkiSettings
from h9s.client import Client
from h9s.client.access.certificate_renewal import CertificateRenewal, RenewalTimings
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.monitoring.certificates import CertificateInfo, infos
from tests.integration.apiserver.serving import CLOCK, PATIENT, serving
from tests.waiting import until

SOON = RenewalTimings(check=0.02, ca_check=0.05, retry=0.05, timeout=scaled(20))
DAY = 86_400


class Earlier(SystemClock):
    """What it stamps for a day ends in a minute."""

    def wall(self) -> float:
        return super().wall() - DAY + 60


class LastWeek(SystemClock):
    def wall(self) -> float:
        return super().wall() - 7 * DAY


@pytest.fixture
def files(tmp_path):
    """An apiserver's files, with a certificate of ten years."""
    paths = PkiSettings(*(tmp_path / name for name in ("ca.crt", "ca.key", "r1.crt", "r1.key")))
    ca = pki.create_ca("h9s", clock=LastWeek())
    ca.save(paths.ca, paths.ca_key)
    issue_server(ca, days=3650).save(paths.certificate, paths.key)
    return paths


def issue_server(ca, **fields):
    names = [pki.APISERVER_NAME, "localhost"]
    role = pki.ROLE_REPLICA
    return pki.issue(
        ca,
        common_name="r1",
        organization=role,
        dns_names=names,
        ip_addresses=["127.0.0.1"],
        server=True,
        **fields,
    )


def identity_of(files):
    return ServerIdentity(Pki.load(files), settings=files, clock=CLOCK)


@asynccontextmanager
async def renewing(api, path, credential, ca):
    """A daemon that keeps the certificate in the file at `path` good."""
    config = ClientConfig((api.address,), ca=ca, certificate=credential.certificate, key=credential.key)
    config.save(path)
    async with Client(config, clock=CLOCK, rng=random.Random(1), retry=PATIENT) as client:
        task = asyncio.create_task(CertificateRenewal(path, client, timings=SOON).run())
        try:
            yield client
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task


async def test_a_certificate_that_ends_soon_is_renewed_for_the_same_holder(files, tmp_path):
    identity = identity_of(files)
    ca = identity.current.ca
    short = pki.issue(
        ca, common_name="n1", organization=pki.ROLE_NODE, dns_names=["x"], days=1, clock=Earlier()
    )
    path = tmp_path / "n1.yaml"
    async with serving(identity=identity) as api, renewing(api, path, short, ca.certificate) as client:
        await until(lambda: client.config.certificate != short.certificate)
        kept = ClientConfig.load(path)
        assert kept == client.config
        assert kept.key != short.key
        assert pki.Identity.of_certificate(kept.certificate) == pki.Identity("n1", pki.ROLE_NODE)
        assert CertificateInfo.of(kept.certificate).not_after > CLOCK.wall() + 300 * DAY
        await client.get(core_pb2.Namespace, "default")


async def test_what_an_administrator_writes_is_taken_up(files, tmp_path):
    identity = identity_of(files)
    ca = identity.current.ca
    first, second = (pki.issue(ca, common_name="n1", organization=pki.ROLE_NODE) for _ in range(2))
    path = tmp_path / "n1.yaml"
    async with serving(identity=identity) as api, renewing(api, path, first, ca.certificate) as client:
        path.write_text("half a fi")
        await asyncio.sleep(0.05)
        assert client.config.certificate == first.certificate
        ClientConfig((api.address,), ca.certificate, second.certificate, first.key).save(path)
        await asyncio.sleep(0.05)
        assert client.config.certificate == first.certificate
        ClientConfig((api.address,), ca.certificate, second.certificate, second.key).save(path)
        await until(lambda: client.config.certificate == second.certificate)
        await client.get(core_pb2.Namespace, "default")


def test_a_replica_renews_its_own(files):
    identity = identity_of(files)
    ca = identity.current.ca
    old = issue_server(ca, days=1, clock=Earlier())
    old.save(files.certificate, files.key)
    identity.reload(files)
    renewed = pki.Credential.load(files.certificate, files.key)
    assert identity.current.credential == renewed
    assert renewed.key != old.key
    assert CertificateInfo.of(renewed.certificate).not_after > CLOCK.wall() + 300 * DAY
    identity.reload(files)
    assert identity.current.credential == renewed


def test_grpc_is_told_of_changes_alone(files, monkeypatch):
    """It frees what a server shakes hands with for every answer, while others use it."""
    asked = []
    monkeypatch.setattr(
        "grpc.dynamic_ssl_server_credentials", lambda _first, changed, _mutual: asked.append(changed)
    )
    identity = identity_of(files)
    for _ in range(2):
        identity.server_credentials(mutual=True)
    assert [changed() for changed in asked] == [None, None]
    issue_server(identity.current.ca).save(files.certificate, files.key)
    identity.reload(files)
    assert all(changed() is not None for changed in asked)
    assert [changed() for changed in asked] == [None, None]


def test_files_that_do_not_belong_together_are_not_taken_up(files):
    identity = identity_of(files)
    before = identity.current
    pki.create_ca("h9s").save(files.ca, files.ca_key.with_name("elsewhere"))
    with pytest.raises(UsageError, match=r"ca\.key is not the private key"):
        identity.reload(files)
    assert identity.current == before


async def test_the_authority_is_replaced_without_a_stop(files, tmp_path):
    """The steps of docs/operating/certificates.md, while a client reads without a pause and a howbelet
    keeps its certificate."""
    identity = identity_of(files)
    old, new = identity.current.ca, pki.create_ca("h9s")
    node = pki.issue(old, common_name="n1", organization=pki.ROLE_NODE)
    path = tmp_path / "n1.yaml"
    async with serving(identity=identity) as api, renewing(api, path, node, old.certificate) as client:
        reads = 0

        async def read_on():
            nonlocal reads
            while True:
                # A connection of its own each time: nothing lives on what was agreed upon before.
                async with Client(client.config, clock=CLOCK, rng=random.Random(), retry=PATIENT) as fresh:
                    await fresh.get(core_pb2.Namespace, "default")
                reads += 1

        reading = asyncio.create_task(read_on())

        async def everybody_trusts(*authorities):
            wanted = {infos(one.certificate)[0].key_id for one in authorities}
            await until(lambda: {info.key_id for info in infos(client.config.ca)} == wanted or reading.done())
            before = reads
            await until(lambda: reads > before + 1 or reading.done())
            assert not reading.done(), reading.exception()

        await check_a_second_authority_is_trusted_but_does_not_sign(
            files, identity, old, new, client, everybody_trusts
        )
        new_id = await check_the_first_authority_signs_once_its_key_is_there(
            files, identity, old, new, client, everybody_trusts
        )
        await check_the_old_authority_is_dropped(files, identity, new, everybody_trusts)
        reading.cancel()
        assert CertificateInfo.of(identity.current.credential.certificate).authority_key_id == new_id
        assert client.config == ClientConfig.load(path)


async def check_a_second_authority_is_trusted_but_does_not_sign(
    files, identity, old, new, client, everybody_trusts
):
    files.ca.write_bytes(old.certificate + new.certificate)
    identity.reload(files)
    await everybody_trusts(old, new)
    assert CertificateInfo.of(client.config.certificate).authority_key_id == infos(old.certificate)[0].key_id


async def check_the_first_authority_signs_once_its_key_is_there(
    files, identity, old, new, client, everybody_trusts
):
    files.ca.write_bytes(new.certificate + old.certificate)
    with pytest.raises(UsageError):
        identity.reload(files)
    files.ca_key.write_bytes(new.key)
    identity.reload(files)
    new_id = infos(new.certificate)[0].key_id
    await until(lambda: CertificateInfo.of(client.config.certificate).authority_key_id == new_id)
    await everybody_trusts(old, new)
    return new_id


async def check_the_old_authority_is_dropped(files, identity, new, everybody_trusts):
    files.ca.write_bytes(new.certificate)
    identity.reload(files)
    await everybody_trusts(new)


async def test_an_administrator_sees_whose_certificates_end(files):
    identity = identity_of(files)
    ca = identity.current.ca
    async with serving(identity=identity) as api:

        async def seen_by(name, role):
            issued = pki.issue(ca, common_name=name, organization=role)
            config = ClientConfig((api.address,), ca.certificate, issued.certificate, issued.key)
            async with Client(config, clock=CLOCK, rng=random.Random(), retry=PATIENT) as client:
                answer = await client.certificates.known_by(api.address, timeout=scaled(20))
            assert answer.trusted_ca_pem == ca.certificate
            return {each.holder for each in answer.certificates}

        assert await seen_by("scheduler", pki.ROLE_COMPONENT) == set()
        # There is no Node of that name: its certificate is of no interest any more.
        assert await seen_by("gone", pki.ROLE_NODE) == set()
        assert await seen_by("root", pki.ROLE_ADMIN) == {"admin/root", "component/scheduler", "replica/r1"}
