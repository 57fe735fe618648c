"""The table after any changes is the one that would be made at once; and what that takes."""

from __future__ import annotations

import asyncio
import os
import statistics
import time
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cluster.slowness import scaled
from h9s.network.nftables import Nftables
from h9s.network.nftables_batch import BatchSocket
from h9s.network.table_replacement import removal, replace_table
from h9s.proxy.nftables.backend import NftablesBackend
from h9s.proxy.nftables.desired_table import DesiredTable
from h9s.proxy.service_rules import (
    NO_RULES,
    AddressKind,
    Changes,
    EndpointAddress,
    EndpointGroup,
    Frontend,
    FrontendKey,
    Machine,
    ServiceRules,
)
from h9s.testing.namespaces import NetworkNamespace
from tests.integration.network.tables import base_chains, content

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

SERVICES = 1000
ENDPOINTS = 10


@pytest.fixture(scope="module")
def namespace() -> Iterator[NetworkNamespace]:
    made = NetworkNamespace(f"h9s-table-{os.getpid()}")
    yield made
    made.close()


endpoints = st.lists(
    st.builds(EndpointAddress, st.sampled_from(["1.1.1.1", "1.1.1.2", "1.1.1.3"]), st.just(8080)),
    max_size=3,
    unique=True,
)
routes = st.builds(lambda local, found: EndpointGroup(local, tuple(sorted(found))), st.booleans(), endpoints)


@st.composite
def service_rules(draw: Any, number: int) -> ServiceRules:
    if draw(st.booleans()) and draw(st.booleans()):
        return NO_RULES
    protocol = draw(st.sampled_from(["TCP", "UDP", "SCTP"]))
    affinity = draw(st.sampled_from([0, 0, 60, 90]))
    inside = EndpointGroup(False, draw(routes).endpoints)
    outside = (
        EndpointGroup(True, tuple(t for t in inside.endpoints if draw(st.booleans())))
        if draw(st.booleans())
        else inside
    )
    frontends = [
        Frontend(
            AddressKind.CLUSTER_IP,
            FrontendKey(f"10.96.0.{number}", protocol, 80),
            "http",
            inside,
            inside,
            affinity,
        )
    ]
    for kind, address, port in (
        (AddressKind.NODE_PORT, "", 30000 + number),
        (AddressKind.LOAD_BALANCER, f"203.0.113.{number}", 80),
    ):
        if draw(st.booleans()):
            frontends.append(
                Frontend(
                    kind,
                    FrontendKey(address, protocol, port),
                    "http",
                    outside,
                    inside,
                    affinity,
                    masquerades=not outside.only_local,
                    source_ranges=draw(
                        st.sampled_from([(), ("10.0.0.0/8",), ("10.0.0.0/8", "192.168.0.0/16")])
                    ),
                    drops_without_endpoint=outside.only_local,
                )
            )
    return ServiceRules(
        tuple(frontends), None, frozenset(t.address for t in inside.endpoints if draw(st.booleans()))
    )


machines = st.builds(
    Machine,
    node_addresses=st.frozensets(st.sampled_from(["192.168.0.1", "192.168.0.2", "127.0.0.1"])),
    own_pod_ranges=st.frozensets(st.sampled_from(["10.244.1.0/24", "10.244.2.0/24"])),
    pod_range=st.sampled_from(["", "10.244.0.0/16"]),
    service_range=st.sampled_from(["", "10.96.0.0/16"]),
)
changes = st.builds(
    Changes,
    st.integers(1, 3).flatmap(lambda n: st.fixed_dictionaries({("default", f"s{n}"): service_rules(n)})),
    st.none() | machines,
)


@given(st.lists(changes, min_size=1, max_size=8))
@settings(max_examples=40, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow])
def test_incremental_changes_lead_to_the_same_table_as_a_full_ruleset(namespace, history):
    nftables, batches = namespace.call(Nftables), namespace.call(BatchSocket)
    one_by_one, at_once = DesiredTable("one-by-one"), DesiredTable("at-once")
    replace_table(nftables, "one-by-one", one_by_one.full_ruleset({}))
    for change in history:
        transaction = one_by_one.update(change)
        batch = transaction.batch
        if batch is None:
            nftables.run(transaction.text)
        else:
            batches.run(batch)
        at_once.update(change)
    nftables.run(removal("at-once") + at_once.full_ruleset({}))
    assert content(nftables, "one-by-one") == content(nftables, "at-once")
    before = base_chains(nftables, "one-by-one")
    replace_table(nftables, "one-by-one", one_by_one.full_ruleset({}))
    assert content(nftables, "one-by-one") == content(nftables, "at-once")
    assert base_chains(nftables, "one-by-one") == before
    nftables.close()
    batches.close()


def test_hairpin_addresses_are_kept_until_the_next_change(namespace):
    own = frozenset({"1.1.1.1"})
    desired = DesiredTable("leaving")

    def have(*services: str) -> str:
        named = {("default", name): ServiceRules((), None, own) for name in services}
        return desired.update(Changes({("default", "a"): NO_RULES, ("default", "b"): NO_RULES} | named)).text

    assert have("a") == "add element ip leaving hairpin { 1.1.1.1 . 1.1.1.1 }\n"
    assert have() == ""
    assert have() == "delete element ip leaving hairpin { 1.1.1.1 . 1.1.1.1 }\n"
    have("a")
    assert [have(), have("b"), have("b")] == ["", "", ""]


def many(number: int, endpoints: int) -> ServiceRules:
    found = tuple(
        EndpointAddress(f"10.{1 + number // 250}.{number % 250}.{end + 1}", 8080) for end in range(endpoints)
    )
    route = EndpointGroup(False, found)
    key = FrontendKey(f"10.96.{number // 250}.{number % 250 + 1}", "TCP", 80)
    return ServiceRules(
        (Frontend(AddressKind.CLUSTER_IP, key, "http", route, route),), None, frozenset({found[0].address})
    )


def test_with_a_thousand_services_a_change_costs_a_fraction_of_the_whole_table(namespace):
    async def measure() -> tuple[float, float]:
        # In time of the processor, the kernel's included: others may keep it busy.
        backend = NftablesBackend("many")
        start = time.process_time()
        await backend.apply(Changes({("default", f"s{n}"): many(n, ENDPOINTS) for n in range(SERVICES)}))
        first = time.process_time() - start
        each = []
        for number in range(20):
            start = time.process_time()
            await backend.apply(Changes({("default", f"s{number}"): many(number, ENDPOINTS - 1)}))
            each.append(time.process_time() - start)
        assert backend.restores == 1
        await backend.close()
        return first, statistics.median(each)

    first, change = namespace.call(lambda: asyncio.run(measure()))
    assert first <= scaled(10)
    assert change <= min(first / 10, scaled(0.05))
