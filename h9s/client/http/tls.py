"""The client's side of TLS over a stream that need not be a socket."""

from __future__ import annotations

import asyncio
import functools
import ssl
import sys
import tempfile
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from typing import TypeVar

from h9s.client.http.issuers import has_issued
from h9s.client.http.streams import CHUNK_BYTES, ByteStream
from h9s.errors import UnavailableError
from h9s.files.in_memory import open_memory_file

T = TypeVar("T")

#: OpenSSL's X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT.
_SELF_SIGNED = 18


class TlsClient:
    """The TLS settings of a client.

    It trusts the certificates of a bundle (PEM), or else the machine's authorities.
    """

    def __init__(
        self, ca_bundle: bytes, *, verify: bool = True, credential: tuple[bytes, bytes] | None = None
    ) -> None:
        """Load the certificates, which can take tens of milliseconds.

        `credential` is the client's certificate and key. Raises UnavailableError if the bundle has no
        certificate.
        """
        self._credential = credential
        self._context = _client_context(ca_bundle, verify=verify, credential=credential)

    async def connect(self, attempt: Callable[[ssl.SSLContext], Awaitable[T]], *, now: float) -> T:
        """Return the result of `attempt`, which opens a connection and does a TlsStream's handshake in it.

        If a certificate has the same name as its issuer and no key identifier, OpenSSL rejects it as
        self-signed. Go, and so Kubernetes, checks the signature instead. To accept the same servers, this
        method then checks the signature itself, and makes a second attempt that trusts this one certificate.
        `now` is in seconds since 1970.
        """
        try:
            return await attempt(self._context)
        except _SelfSignedError as error:
            context = await asyncio.to_thread(self._context_if_issued, error.certificate, now)
            if context is None:
                raise
        return await attempt(context)

    def _context_if_issued(self, certificate: bytes, now: float) -> ssl.SSLContext | None:
        """Return a context that trusts this certificate if a trusted authority has issued it, and else None.

        OpenSSL still checks the certificate's names, dates and usages.
        """
        pem = certificate.decode()
        time = datetime.fromtimestamp(now, UTC)
        issued = ssl.PEM_cert_to_DER_cert(pem)
        if not any(
            has_issued(each, issued, now=time) for each in self._context.get_ca_certs(binary_form=True)
        ):
            return None
        context = _client_context(certificate, credential=self._credential)
        # `get_ca_certs` lists the certificate only if it is marked as an authority. Such a one is refused,
        # because the new context would also trust whatever it has signed.
        return None if context.get_ca_certs() else context


class _SelfSignedError(UnavailableError):
    """OpenSSL takes the server's certificate for self-signed."""

    #: The server's certificate, in PEM.
    certificate: bytes


def _client_context(
    ca_bundle: bytes, *, verify: bool = True, credential: tuple[bytes, bytes] | None = None
) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if verify:
        # As in Go: any certificate of the bundle can end a chain, and a common name is no host name.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.hostname_checks_common_name = False
        _trust(context, ca_bundle)
    else:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if credential is not None:
        load_credential(context, *credential)
    return context


def load_credential(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Make a client's or a server's context show this certificate. Raises OSError."""
    # Python reads keys only from files. If possible this one is in memory, so a full disk does not matter.
    with open_memory_file("credential") if sys.platform == "linux" else tempfile.TemporaryFile() as file:
        file.write(certificate + b"\n" + key)
        file.flush()
        # Without a password, OpenSSL would ask the terminal for that of an encrypted key.
        context.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password="")


def _trust(context: ssl.SSLContext, ca_bundle: bytes) -> None:
    if not ca_bundle:
        context.load_default_certs()
        return
    try:
        context.load_verify_locations(cadata=ca_bundle.decode("ascii", errors="ignore"))
    except (ssl.SSLError, ValueError) as error:
        raise UnavailableError("the caBundle is not a list of certificates in PEM") from error


@functools.cache
def _unchecked_context() -> ssl.SSLContext:
    return _client_context(b"", verify=False)


class TlsStream:
    """A ByteStream that speaks TLS as a client, and sends the encrypted bytes through another ByteStream.

    Without a context, the server's certificate is not checked. Raises H9sError.
    """

    def __init__(
        self, stream: ByteStream, context: ssl.SSLContext | None = None, server_name: str | None = None
    ) -> None:
        self._stream = stream
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        try:
            self._tls = (context or _unchecked_context()).wrap_bio(
                self._incoming, self._outgoing, server_hostname=server_name
            )
        except (ssl.SSLError, ValueError, TypeError) as error:
            raise UnavailableError(f"{server_name!r} is not a host name") from error

    async def handshake(self) -> TlsStream:
        """Do the handshake, which must come first, and return this stream."""
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._receive()
            except ssl.SSLCertVerificationError as error:
                raise self._not_trusted(error) from error
            except ssl.SSLError as error:
                raise _failed(error) from error
            else:
                return self

    async def read(self) -> bytes:
        while True:
            try:
                return self._tls.read(CHUNK_BYTES)
            except ssl.SSLWantReadError:
                await self._receive()
            except ssl.SSLError as error:
                # Many servers close without a TLS close_notify. HTTP notices if its answer is cut off.
                if self._incoming.eof:
                    return b""
                raise _failed(error) from error

    async def write(self, data: bytes) -> None:
        try:
            self._tls.write(data)
        except ssl.SSLError as error:
            raise _failed(error) from error
        await self._stream.write(self._outgoing.read())

    async def _receive(self) -> None:
        if self._outgoing.pending:
            await self._stream.write(self._outgoing.read())
        if data := await self._stream.read():
            self._incoming.write(data)
        else:
            self._incoming.write_eof()

    def _not_trusted(self, error: ssl.SSLCertVerificationError) -> UnavailableError:
        message = f"the server's certificate is not trusted: {error.verify_message}"
        if error.verify_code != _SELF_SIGNED:
            return UnavailableError(message)
        failure = _SelfSignedError(message)
        # Only Python 3.13 has a public method for this.
        chain = self._tls._sslobj.get_unverified_chain()  # type: ignore[attr-defined]
        failure.certificate = chain[0].public_bytes().encode()
        return failure


def _failed(error: ssl.SSLError) -> UnavailableError:
    return UnavailableError(f"TLS with the server failed: {error.reason or error}")
