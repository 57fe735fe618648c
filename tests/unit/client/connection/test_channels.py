"""gRPC's timers cannot run on virtual time, so this checks the values that a channel gets."""

from unittest.mock import Mock

import grpc.aio

from h9s.apiserver.nodes.component_monitor import GRACE_SECONDS
from h9s.client.connection.grpc_transport import PATIENT_OPTIONS, GrpcTransport, open_channel
from h9s.client.connection.transport import COMMIT_STREAM
from h9s.client.election import CONTROL_LOOP_TIMINGS as TIMINGS
from h9s.config import ClientConfig


def test_a_channel_reconnects_soon_however_long_its_server_was_away(monkeypatch):
    secure_channel = Mock()
    monkeypatch.setattr(grpc.aio, "secure_channel", secure_channel)
    open_channel("a:1", ClientConfig(servers=("a:1",), ca=b"ca", certificate=b"", key=b""))
    options = dict(secure_channel.call_args.kwargs["options"])
    assert options["grpc.initial_reconnect_backoff_ms"] <= options["grpc.max_reconnect_backoff_ms"] <= 500


async def test_a_daemon_pings_less_than_a_user_but_leaves_a_lost_server_before_a_lease_expires(monkeypatch):
    secure_channel, seconds = Mock(), {}
    monkeypatch.setattr(grpc.aio, "secure_channel", secure_channel)
    for name, generation in (("user", None), ("daemon", 0)):
        GrpcTransport(ClientConfig(("a:1",), b"ca", b"", b"", generation=generation)).duplex(
            "a:1", COMMIT_STREAM
        )
        options = dict(secure_channel.call_args.kwargs["options"])
        seconds[name] = (options["grpc.keepalive_time_ms"] + options["grpc.keepalive_timeout_ms"]) / 1000
    assert seconds["user"] < seconds["daemon"] < TIMINGS.renew_deadline - TIMINGS.renew_interval


async def test_a_daemon_leaves_a_frozen_server_before_it_counts_as_silent(monkeypatch):
    secure_channel = Mock()
    monkeypatch.setattr(grpc.aio, "secure_channel", secure_channel)
    config = ClientConfig(("a:1",), b"ca", b"", b"", generation=0)
    for changed in ((), PATIENT_OPTIONS):
        GrpcTransport(config, changed_options=changed).duplex("a:1", COMMIT_STREAM)
        options = dict(secure_channel.call_args.kwargs["options"])
        noticed_ms = options["grpc.keepalive_time_ms"] + options["grpc.http2.ping_timeout_ms"]
        assert noticed_ms / 1000 < GRACE_SECONDS
