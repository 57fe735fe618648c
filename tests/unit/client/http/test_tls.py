"""A server's certificate may have the name of its CA and no key identifier, as Pepr and Go make them."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from h9s.client.http.tls import TlsClient, TlsStream
from h9s.errors import UnavailableError

CA_KEY, SERVER_KEY, OTHER_KEY = (ec.generate_private_key(ec.SECP256R1()) for _ in range(3))
HOST = "hooks.default.svc"
IS_CA = x509.BasicConstraints(ca=True, path_length=None)
FOR_HOST = x509.SubjectAlternativeName([x509.DNSName(HOST)])
FOR_CLIENTS = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])


def certificate(key, *extensions, name="O=hooks", signer=CA_KEY, days=1):
    subject, now = x509.Name.from_rfc4514_string(name), datetime.now(UTC)
    builder = x509.CertificateBuilder(
        subject, subject, key.public_key(), 1, now - timedelta(days=2), now + timedelta(days=days)
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(signer, hashes.SHA256()).public_bytes(Encoding.PEM)


CA, SERVER = certificate(CA_KEY, IS_CA), certificate(SERVER_KEY, FOR_HOST)


class Server:
    """The stream to a TLS server in memory."""

    def __init__(self, context):
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)

    async def write(self, data):
        self._incoming.write(data)
        with suppress(ssl.SSLWantReadError):
            self._tls.do_handshake()

    async def read(self):
        return self._outgoing.read()


async def connect(folder, bundle, *chains):
    """Each attempt is shown the next chain, or the last."""
    key = SERVER_KEY.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    shown = iter(chains)

    async def attempt(context):
        (folder / "server.pem").write_bytes(next(shown, chains[-1]) + key)
        own = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        own.load_cert_chain(folder / "server.pem")
        await TlsStream(Server(own), context, HOST).handshake()

    await TlsClient(bundle).connect(attempt, now=datetime.now(UTC).timestamp())


@pytest.mark.parametrize("name", ["O=hooks", ""])
@pytest.mark.parametrize("sends_ca", [False, True])
async def test_a_certificate_with_the_name_of_its_ca_is_trusted(tmp_path, name, sends_ca):
    ca, other = (certificate(key, IS_CA, name=name, signer=key) for key in (CA_KEY, OTHER_KEY))
    await connect(tmp_path, other + ca, certificate(SERVER_KEY, FOR_HOST, name=name) + ca * sends_ca)


REFUSED = {
    "really self-signed": (CA, certificate(SERVER_KEY, FOR_HOST, signer=SERVER_KEY), "self.signed"),
    "another host": (CA, certificate(SERVER_KEY), f"not valid for '{HOST}'"),
    "expired": (CA, certificate(SERVER_KEY, FOR_HOST, days=-1), "expired"),
    "for clients": (CA, certificate(SERVER_KEY, FOR_HOST, FOR_CLIENTS), "purpose"),
    "itself a CA": (CA, certificate(SERVER_KEY, FOR_HOST, IS_CA), "self.signed"),
    "issuer is no CA": (certificate(CA_KEY, FOR_HOST), SERVER, "self.signed"),
    "CA expired": (certificate(CA_KEY, IS_CA, days=-1), SERVER, "self.signed"),
    "CA for clients": (certificate(CA_KEY, IS_CA, FOR_CLIENTS), SERVER, "self.signed"),
    "CA for other names": (
        certificate(CA_KEY, IS_CA, x509.NameConstraints([x509.DNSName("example.com")], None)),
        SERVER,
        "self.signed",
    ),
}


@pytest.mark.parametrize("case", REFUSED)
async def test_it_is_checked_like_any_other(tmp_path, case):
    bundle, chain, cause = REFUSED[case]
    with pytest.raises(UnavailableError, match=f"not trusted: .*{cause}"):
        await connect(tmp_path, bundle, chain)


async def test_the_second_attempt_trusts_no_other_certificate(tmp_path):
    with pytest.raises(UnavailableError, match="not trusted"):
        await connect(tmp_path, CA, SERVER, certificate(SERVER_KEY, FOR_HOST, signer=OTHER_KEY))
