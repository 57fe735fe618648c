"""For which nodes howbe-ingress aborts its connections."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Address
from unittest.mock import AsyncMock, Mock

from h9s._pb.core_pb2 import Node
from h9s.api.cluster import components
from h9s.concurrency.tasks import cancel_and_wait
from h9s.ingress.lost_nodes import LostNodes
from tests.waiting import until


def node_with_reason(number, reason):
    made = Node()
    made.metadata.name, made.spec.pod_cidr = f"n{number}", f"10.244.{number}.0/24"
    made.status.conditions.add(type=components.READY, reason=reason)
    return made


async def test_connections_are_aborted_only_to_the_withdrawn_pods_of_another_node_that_is_lost():
    aborted: list[str] = []

    async def describe_requests():
        return ""

    def abort(_ports, is_gone):
        peers = [*(f"10.244.{number}.2" for number in range(6)), "10.244.5.3"]
        aborted.extend(peer for peer in peers if is_gone(IPv4Address(peer)))
        return 1

    ready, silent = components.HOWBELET_READY, components.NODE_SILENT
    changes = [
        (ready, silent),
        (ready, components.NODE_SHUTDOWN),
        (ready, components.HOWBELET_UNRESPONSIVE),
        (silent, silent),
        (ready, silent),
        (components.NODE_SHUTDOWN, components.BAD_NETWORK),
    ]
    lost = LostNodes("n0", describe_requests, lambda: {"10.244.5.3"}, abort)
    for number, (before, after) in enumerate(changes):
        lost.node_changed(node_with_reason(number, before), node_with_reason(number, after))
    # The first of the lost nodes is back.
    lost.node_changed(node_with_reason(4, silent), node_with_reason(4, ready))
    task = asyncio.create_task(lost.run())
    await until(lambda: len(aborted) >= 2)
    await cancel_and_wait(task)
    assert aborted == ["10.244.5.2"] * 2


async def test_nothing_is_aborted_while_it_is_not_known_which_pods_get_requests():
    hosts_in_service, describe_requests, abort = Mock(return_value=None), AsyncMock(return_value=""), Mock()
    lost = LostNodes("n0", describe_requests, hosts_in_service, abort)
    lost.node_changed(
        node_with_reason(1, components.HOWBELET_READY), node_with_reason(1, components.BAD_NETWORK)
    )
    task = asyncio.create_task(lost.run())
    await until(lambda: hosts_in_service.called)
    await cancel_and_wait(task)
    assert not describe_requests.called
    assert not abort.called
