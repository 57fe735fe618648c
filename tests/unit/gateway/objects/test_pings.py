"""A gateway's watches have rare bookmarks, so only its pings show soon that an apiserver is frozen."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from h9s.client.connection.grpc_transport import CHANNEL_OPTIONS
from h9s.gateway import __main__ as program
from h9s.gateway.objects.watches import BOOKMARK_SECONDS


async def test_an_unanswered_ping_ends_a_connection_long_before_a_bookmark_is_missed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    transport = Mock(side_effect=InterruptedError)
    monkeypatch.setattr(program, "GrpcTransport", transport)
    with pytest.raises(InterruptedError):
        await program._serve(Mock(), Mock())
    options = dict(CHANNEL_OPTIONS) | dict(transport.call_args.kwargs["changed_options"])
    noticed_ms = options["grpc.keepalive_time_ms"] + options["grpc.http2.ping_timeout_ms"]
    assert noticed_ms / 1000 < BOOKMARK_SECONDS / 4
