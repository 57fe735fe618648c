"""How soon either side notices that the other hangs or is gone, from the times in which gRPC asks."""

from __future__ import annotations

from h9s.apiserver.server import KEEPALIVE_OPTIONS
from h9s.client.connection.grpc_transport import CHANNEL_OPTIONS, PATIENT_OPTIONS

HOWBELET = dict(CHANNEL_OPTIONS) | dict(PATIENT_OPTIONS)
SERVER = dict(KEEPALIVE_OPTIONS)


def noticed_ms(options: dict[str, int]) -> int:
    return options["grpc.keepalive_time_ms"] + options["grpc.keepalive_timeout_ms"]


def test_howbelets_ask_so_that_a_server_with_thousands_of_them_need_not() -> None:
    assert HOWBELET["grpc.keepalive_time_ms"] < SERVER["grpc.keepalive_time_ms"]


def test_whoever_hangs_is_found_within_some_5_s() -> None:
    assert noticed_ms(SERVER) <= 5_500
    assert noticed_ms(HOWBELET) <= 5_500
