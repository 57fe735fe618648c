"""Which endpoint a client of the userspace proxy gets."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from dataclasses import replace

from h9s.clock import LoopClock
from h9s.proxy.service_rules import (
    AddressKind,
    EndpointAddress,
    EndpointGroup,
    Frontend,
    FrontendKey,
    Machine,
)
from h9s.proxy.userspace.load_balancer import LoadBalancer
from tests.unit.client.virtual import virtual

A, B, C = (EndpointAddress(f"10.244.1.{number}", 8080) for number in (1, 2, 3))
MACHINE = Machine(node_addresses=frozenset({"192.168.0.1"}), pod_range="10.244.0.0/16")
KEY = FrontendKey("10.96.0.1", "TCP", 80)


def frontend(
    *endpoints: EndpointAddress,
    affinity: int = 0,
    local: tuple[EndpointAddress, ...] | None = None,
    ranges=(),
) -> Frontend:
    inside = EndpointGroup(False, endpoints)
    outside = inside if local is None else EndpointGroup(True, local)
    return Frontend(AddressKind.NODE_PORT, KEY, "", outside, inside, affinity, source_ranges=ranges)


def load_balancer(found: Frontend) -> LoadBalancer:
    return LoadBalancer(found, MACHINE, clock=LoopClock(asyncio.get_running_loop()), rng=random.Random(1))


@virtual
async def test_a_client_whose_address_must_be_kept_gets_no_target():
    made = load_balancer(replace(frontend(A), keeps_client_address=True))
    assert made.endpoints_for("203.0.113.7") == []
    assert made.endpoints_for("192.168.0.1") == made.endpoints_for("10.244.3.3") == [A]


@virtual
async def test_a_client_whose_address_may_be_hidden_is_forwarded():
    made = load_balancer(replace(frontend(A), keeps_client_address=True, may_hide_client_address=True))
    assert made.endpoints_for("203.0.113.7") == [A]


@virtual
async def test_all_targets_are_chosen_equally_often():
    made = load_balancer(frontend(A, B, C))
    orders = [made.endpoints_for("10.0.0.1") for _ in range(300)]
    assert all(sorted(order) == [A, B, C] for order in orders)
    assert min(Counter(order[0] for order in orders).values()) > 70


@virtual
async def test_session_affinity_lasts_after_the_last_connection():
    made = load_balancer(frontend(A, B, C, affinity=60))
    made.record("10.0.0.1", B)
    for _ in range(5):
        await asyncio.sleep(50)
        assert made.endpoints_for("10.0.0.1")[0] == B
        made.record("10.0.0.1", B)
    await asyncio.sleep(61)
    assert {made.endpoints_for("10.0.0.1")[0] for _ in range(50)} == {A, B, C}


@virtual
async def test_only_a_few_targets_are_tried_and_the_clients_own_first():
    many = [EndpointAddress(f"10.244.2.{number}", 8080) for number in range(100)]
    made = load_balancer(frontend(*many, affinity=60))
    made.record("10.0.0.1", many[7])
    for client, first in (("10.0.0.1", {many[7]}), ("10.0.0.2", set(many))):
        order = made.endpoints_for(client)
        assert len(order) == len(set(order)) == 5
        assert order[0] in first


@virtual
async def test_a_removed_target_is_not_used():
    made = load_balancer(frontend(A, B, affinity=60))
    made.record("10.0.0.1", B)
    made.update(frontend(A, C, affinity=60), MACHINE)
    assert sorted(made.endpoints_for("10.0.0.1")) == [A, C]
    assert made.has_endpoint(C)
    assert not made.has_endpoint(B)


@virtual
async def test_the_external_policy_applies_only_to_external_clients():
    made = load_balancer(frontend(A, B, local=(A,)))
    assert made.endpoints_for("203.0.113.1") == [A]
    for inside in ("10.244.7.7", "192.168.0.1", "127.0.0.1"):
        assert sorted(made.endpoints_for(inside)) == [A, B]


@virtual
async def test_clients_outside_the_source_ranges_are_refused():
    made = load_balancer(frontend(A, ranges=("198.51.100.0/24",)))
    assert made.endpoints_for("203.0.113.1") == []
    assert made.endpoints_for("198.51.100.9") == [A]
