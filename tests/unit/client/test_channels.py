"""gRPC's timers cannot run on virtual time, so this checks the values that a channel gets."""

from unittest.mock import Mock

import grpc.aio

from h9s.client.grpc_transport import open_channel
from h9s.config import ClientConfig


def test_a_channel_reconnects_soon_however_long_its_server_was_away(monkeypatch):
    secure_channel = Mock()
    monkeypatch.setattr(grpc.aio, "secure_channel", secure_channel)
    open_channel("a:1", ClientConfig(servers=("a:1",), ca=b"ca", certificate=b"", key=b""))
    options = dict(secure_channel.call_args.kwargs["options"])
    assert options["grpc.initial_reconnect_backoff_ms"] <= options["grpc.max_reconnect_backoff_ms"] <= 500
