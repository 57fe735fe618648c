"""What a failed connection is called."""

import grpc
import grpc.aio
import pytest

from h9s.api.details import Fault
from h9s.client.connection.grpc_errors import translate
from h9s.client.connection.transport import NotConnectedError, UntrustedServerError
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import UnsupportedError

CONFIG = ClientConfig(servers=("a:1",), ca=b"", certificate=b"", key=b"")


@pytest.mark.parametrize(
    ("problem", "words"),
    [("certificate has expired", "has expired"), ("certificate is not yet valid", "is not valid yet")],
)
def test_a_wrong_clock_is_named(problem, words):
    details = f"failed to connect to all addresses; last error: CERTIFICATE_VERIFY_FAILED: {problem}: OK"
    nothing = grpc.aio.Metadata()
    error = grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, nothing, nothing, details=details)
    translated = translate(error, "a:1", CONFIG, clock=SystemClock())
    assert isinstance(translated, UntrustedServerError)
    assert translated.message == f"the certificate of a:1 {words}, or this machine's clock is wrong"


@pytest.mark.parametrize(
    ("said", "fault"),
    [
        ("Failed to connect to remote host: Connection refused", Fault.CONNECTION_REFUSED),
        ("Socket closed", Fault.CONNECTION_CLOSED),
        ("Handshake read failed (recvmsg:Connection reset by peer)", Fault.HANDSHAKE_FAILED),
        ("connection attempt timed out before receiving SETTINGS frame", Fault.HANDSHAKE_TOO_SLOW),
        ("Ssl handshake failed: WRONG_VERSION_NUMBER", Fault.OTHER_PROTOCOL),
        ("CERTIFICATE_VERIFY_FAILED: unable to get local issuer certificate", Fault.OTHER_AUTHORITY),
        ("CERTIFICATE_VERIFY_FAILED: certificate has expired", Fault.CERTIFICATE_EXPIRED),
        ("No route to host", ""),
    ],
)
def test_a_failed_connection_has_its_cause_and_its_server_in_the_details(said, fault):
    details = f"failed to connect to all addresses; last error: {said}"
    nothing = grpc.aio.Metadata()
    error = grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, nothing, nothing, details=details)
    translated = translate(error, "a:1", CONFIG, clock=SystemClock())
    assert isinstance(translated, NotConnectedError)
    assert (translated.fault, translated.details["servers"]) == (fault, "a:1")


def test_a_server_without_the_method_is_called_too_old():
    nothing = grpc.aio.Metadata()
    error = grpc.aio.AioRpcError(grpc.StatusCode.UNIMPLEMENTED, nothing, nothing, details="Method not found!")
    translated = translate(error, "a:1", CONFIG, clock=SystemClock())
    assert isinstance(translated, UnsupportedError)
    assert translated.message == "a:1 is too old for this request: upgrade it"
