"""The node proxy in front of a howbelet of an earlier version."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb import api_pb2, core_pb2
from h9s.gateway.status import StatusError
from h9s.gateway.streams.proxy import nodes


async def test_a_howbelet_that_does_not_know_paths_is_not_taken_for_an_idle_one():
    client = Mock(
        get=AsyncMock(return_value=core_pb2.Node()),
        inspect_node=AsyncMock(return_value=api_pb2.InspectNodeResponse()),
    )
    request = Mock(client=client, rest="metrics/cadvisor", http=Mock(method="GET"))
    request.name = "n1"
    with pytest.raises(StatusError, match='node "n1" is too old to have /metrics/cadvisor'):
        await nodes.serve(request)
