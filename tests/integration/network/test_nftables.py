from __future__ import annotations

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from ipaddress import IPv4Address, IPv4Network

import pytest

from h9s.kubelet.network import addresses
from h9s.kubelet.network.nftables_rules import EVERY_ADDRESS, HostPort, ruleset
from h9s.kubelet.network.peer_routes import ClusterRanges, NodeRange
from h9s.network.nftables import Nftables, NftablesError
from h9s.network.table_replacement import replace_table
from h9s.testing.namespaces import NetworkNamespace
from tests.integration.network.tables import base_chains

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

TABLE = """
add table ip h9s-test
add map ip h9s-test known { type ipv4_addr : inet_service; flags timeout; }
"""
DEFINITION = """
table ip own {
  map verdicts { type ipv4_addr : verdict; }
  set ranges { type ipv4_addr; flags interval; elements = { 10.0.0.0/24 }; }
  chain refuse { drop; }
  chain check {
    type filter hook forward priority 10; policy accept;
    ip saddr @ranges ip daddr vmap @verdicts
  }
}
add element ip own verdicts { 10.0.1.1 : jump refuse }
"""
#: What another program or an earlier version may have made of that table.
OTHER_CONTENTS = {
    "nothing": "add table ip own",
    "rule": "insert rule ip own check accept",
    "policy": "add chain ip own check { policy drop; }",
    "range": "flush set ip own ranges; add element ip own ranges { 10.0.0.0/8 }",
    "chain": "add chain ip own more; add element ip own verdicts { 10.0.1.2 : jump more }",
    "base chain": "add chain ip own more { type filter hook input priority 0; policy drop; }",
    "type of a set": "flush table ip own; delete set ip own ranges; add set ip own ranges { type mark; }",
}
OTHER_HOOKS = {
    "priority": "delete chain ip own check; add chain ip own check { type filter hook forward priority 0; }",
    "no hook": "delete chain ip own check; add chain ip own check",
    "dormant": "add table ip own { flags dormant; }",
    "no table": "delete table ip own",
}


@pytest.fixture
def namespace() -> Iterator[NetworkNamespace]:
    made = NetworkNamespace(f"h9s-nft-{os.getpid()}")
    yield made
    made.close()


@pytest.fixture
def nftables(namespace: NetworkNamespace) -> Iterator[Nftables]:
    made = namespace.call(Nftables)
    yield made
    made.close()


def test_commands_run_in_the_namespace_in_which_the_context_was_created(nftables, namespace):
    nftables.run(TABLE)
    assert "h9s-test" in namespace.run("nft", "list", "tables")


def test_a_transaction_of_which_a_part_fails_does_nothing(nftables, namespace):
    with pytest.raises(NftablesError, match="missing"):
        nftables.run(f"{TABLE}add element ip h9s-test missing {{ 10.0.0.1 : 80 }}\n")
    assert namespace.run("nft", "list", "tables") == ""


def test_what_is_only_checked_is_not_done(nftables, namespace):
    nftables.check(TABLE)
    with pytest.raises(NftablesError, match="nonsense"):
        nftables.check("add rule ip h9s-test nonsense accept\n")
    assert namespace.run("nft", "list", "tables") == ""
    nftables.run(TABLE)
    assert "h9s-test" in namespace.run("nft", "list", "tables")


def test_a_context_works_after_an_error_and_from_any_thread(nftables):
    with pytest.raises(NftablesError):
        nftables.run("list table ip h9s-test")
    with ThreadPoolExecutor(1) as executor:
        executor.submit(nftables.run, TABLE).result()
        assert "h9s-test" in executor.submit(nftables.run, "list tables").result()


def test_two_contexts_work_at_the_same_time(nftables, namespace):
    """As in a proxy that restarts, and finds its two tables."""
    kind = ["ipv4_addr", "inet_proto", "inet_service", "mark"]
    nftables.run("add table ip own")
    for number in range(100):
        nftables.run(f"add set ip own set{number} {{ type {' . '.join(kind)}; }}")

    def list_kinds(context: Nftables) -> list[list[str]]:
        return [each["set"]["type"] for _ in range(50) for each in context.list_json("list sets ip")[1:]]

    with closing(namespace.call(Nftables)) as other, ThreadPoolExecutor(2) as executor:
        assert list(executor.map(list_kinds, (nftables, other))) == [[kind] * 5000] * 2


def test_lists_are_returned_as_objects(nftables):
    nftables.run(f"{TABLE}add element ip h9s-test known {{ 10.0.0.1 timeout 1h : 80 }}\n")
    found = [entry["map"] for entry in nftables.list_json("list map ip h9s-test known") if "map" in entry]
    assert [element[0]["elem"]["val"] for element in found[0]["elem"]] == ["10.0.0.1"]


def test_a_closed_context_raises_an_error(namespace):
    nftables = namespace.call(Nftables)
    nftables.close()
    with pytest.raises(NftablesError, match="closed"):
        nftables.run("list tables")


@pytest.mark.parametrize("name", OTHER_CONTENTS | OTHER_HOOKS)
def test_a_replaced_table_has_only_what_is_defined(nftables, name):
    def listing() -> list[str]:
        return sorted(nftables.run("list ruleset").splitlines())

    nftables.run(TABLE + DEFINITION)
    wanted, before = listing(), base_chains(nftables, "own")
    nftables.run((OTHER_CONTENTS | OTHER_HOOKS)[name])
    replace_table(nftables, "own", DEFINITION)
    assert listing() == wanted
    assert base_chains(nftables, "own") == before or name in OTHER_HOOKS


def test_a_howbelets_table_keeps_its_base_chains_when_a_host_port_moves(nftables):
    def forward_to(pod: str) -> None:
        ranges = ClusterRanges(IPv4Network("10.244.0.0/16"), IPv4Network("10.96.0.0/16"), 1)
        port = HostPort(EVERY_ADDRESS, "tcp", 8080, IPv4Address(pod), 80)
        own = NodeRange(IPv4Network("10.244.0.0/24"), ranges, None)
        replace_table(nftables, table, ruleset(cluster="c", node="n", own=own, peers=(), host_ports=[port]))

    table = addresses.table_name("c", "n")
    forward_to("10.244.0.2")
    listing, before = nftables.run("list ruleset"), base_chains(nftables, table)
    forward_to("10.244.0.3")
    assert base_chains(nftables, table) == before
    wanted = listing.replace("10.244.0.2", "10.244.0.3")
    assert sorted(nftables.run("list ruleset").splitlines()) == sorted(wanted.splitlines())


def test_a_table_stays_as_it_is_if_its_replacement_is_refused(nftables):
    nftables.run(DEFINITION)
    before = nftables.run("list ruleset")
    with pytest.raises(NftablesError, match="missing"):
        replace_table(nftables, "own", DEFINITION + "add rule ip own missing drop\n")
    assert nftables.run("list ruleset") == before
