"""NetworkPolicies in a real kernel: who reaches whom, and what becomes of it when something changes."""

from __future__ import annotations

import asyncio
import os
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cluster.slowness import scaled
from h9s._pb import core_pb2
from h9s._pb.cluster_backups_pb2 import BackupRestoreSpec
from h9s._pb.services_pb2 import Endpoints
from h9s.backups.isolation import policy_of
from h9s.clock import SystemClock
from h9s.network.managed_table import ManagedTable
from h9s.network.nftables import Nftables
from h9s.network.nftables_batch import Batch
from h9s.network.table_replacement import removal, replace_table
from h9s.proxy.nftables.backend import NftablesBackend
from h9s.proxy.policy.enforcement import remove_table
from h9s.proxy.policy.state import PolicyState
from h9s.proxy.state import ProxyState
from h9s.testing.namespaces import NetworkNamespace
from tests.integration.network.tables import content
from tests.integration.proxy.hosts import (
    OUTSIDE_ADDRESS,
    Machine,
    crowds,
    datagrams,
    endpoint_slice,
    network,
    own_node,
    pod_address,
    service,
)
from tests.integration.proxy.policies import (
    TABLE,
    Policies,
    check_pods,
    is_refused,
    is_refused_udp,
    namespace,
    numbered_pod,
    policy,
    reaches,
    reaches_udp,
)
from tests.unit.proxy.policy.worlds import NODE, PolicyCluster, objects
from tests.waiting import TIMEOUT_SECONDS, block_until, until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

WHOLE_TABLE = "table ip raced {\nset names { type ipv4_addr; }\n}\n"
DENY_ALL = "{podSelector: {}, policyTypes: [Ingress, Egress]}"


@pytest.fixture
def machine() -> Iterator[Machine]:
    made = Machine()
    try:
        for number in range(len(made.pods)):
            made.serve(number)
            made.serve(number, port=9090)
        yield made
    finally:
        made.close()


@pytest.fixture
def policies(machine: Machine) -> Iterator[Policies]:
    with machine.host.loop() as run:
        made = Policies(run)
        made.set(namespace("default", team="x"), namespace("other", team="y"))
        made.set(
            numbered_pod(0, app="web"),
            numbered_pod(1, app="client"),
            numbered_pod(2, namespace="other", app="client"),
        )
        yield made
        made.stop()


def test_without_policies_all_connections_are_allowed(policies, machine):
    for source in (*machine.pods[1:], machine.external, machine.host):
        assert reaches(source, pod_address(0))
    assert reaches_udp(machine.external, pod_address(0))


def test_a_policy_without_rules_blocks_everything_but_the_machine_itself(policies, machine):
    policies.set(policy(DENY_ALL))
    for reach, refused in ((reaches, is_refused), (reaches_udp, is_refused_udp)):
        assert refused(machine.pods[2], pod_address(0))
        assert refused(machine.external, pod_address(0))
        assert refused(machine.pods[0], pod_address(2))
        assert refused(machine.pods[0], pod_address(1))
        assert reach(machine.host, pod_address(0))
        assert reach(machine.external, pod_address(2))
    policies.delete(policy(DENY_ALL))
    for reach in (reaches, reaches_udp):
        assert reach(machine.pods[2], pod_address(0))
        assert reach(machine.pods[0], pod_address(2))


def test_a_restored_copy_reaches_only_the_dns_and_the_api_on_its_machine(policies, machine):
    for port in (53, 80, 6443):
        machine.serve(9, port=port, on_host=True)
    own, api = "10.244.1.1", Endpoints()
    subset = api.subsets.add()
    subset.addresses.add(ip=own)
    subset.ports.add(port=6443)
    guard = policy_of(BackupRestoreSpec(copy_to="default"), api)
    policies.set(guard, policy(DENY_ALL, namespace="other"))
    copy = machine.pods[0]
    assert is_refused(copy, own, 80)
    assert is_refused_udp(copy, own, 80)
    assert reaches_udp(copy, own, 53)
    assert reaches(copy, own, 53)
    assert reaches(copy, own, 6443)
    assert reaches(copy, pod_address(1))
    assert reaches(machine.host, pod_address(0))
    assert reaches(machine.pods[2], own, 80), "other policies leave the machine open"

    starting = numbered_pod(0)
    starting.status.ClearField("pod_ip")
    policies.set(starting)
    assert is_refused(copy, own, 80)
    assert reaches(machine.host, own, 80)
    policies.set(numbered_pod(0))
    policies.delete(guard)
    assert reaches(copy, own, 80)


@pytest.mark.parametrize(
    ("peer", "allowed"),
    [
        ("{podSelector: {matchLabels: {app: client}}}", {1}),
        ("{namespaceSelector: {matchLabels: {team: y}}}", {2}),
        ("{namespaceSelector: {}}", {1, 2}),
        ("{namespaceSelector: {}, podSelector: {matchLabels: {app: web}}}", set()),
        ("{ipBlock: {cidr: 10.244.0.0/16, except: [10.244.1.4/30]}}", {2}),
        ("{ipBlock: {cidr: 192.168.50.0/24}}", {"outside"}),
        ("{ipBlock: {cidr: 0.0.0.0/0}}", {1, 2, "outside"}),
    ],
)
def test_only_the_peers_of_a_policy_are_allowed(policies, machine, peer, allowed):
    policies.set(policy(f"{{podSelector: {{matchLabels: {{app: web}}}}, ingress: [{{from: [{peer}]}}]}}"))
    sources = {1: machine.pods[1], 2: machine.pods[2], "outside": machine.external}
    for reach in (reaches, reaches_udp):
        let_in = {
            name
            for name, source in sources.items()
            if reach(source, pod_address(0), expected=name in allowed)
        }
        assert let_in == allowed
    # Answers come back, and who is not selected is asked by anybody.
    assert reaches(machine.pods[0], pod_address(2))


@pytest.mark.parametrize(
    ("ports", "tcp", "udp"),
    [
        ("[{port: 8080}]", {8080}, set()),
        ("[{port: 8000, endPort: 8100}, {port: 8090, endPort: 9090}]", {8080, 9090}, set()),
        ("[{port: http}]", {8080}, set()),
        ("[{protocol: UDP}]", set(), {8080, 9090}),
        ("[{protocol: UDP, port: 9090}, {protocol: TCP, port: 8080}]", {8080}, {9090}),
    ],
)
@pytest.mark.parametrize("direction", ["ingress", "egress"])
def test_only_the_ports_of_a_policy_are_allowed(policies, machine, direction, ports, tcp, udp):
    selected = "web" if direction == "ingress" else "client"
    kind = direction.capitalize()
    policies.set(
        policy(
            f"{{podSelector: {{matchLabels: {{app: {selected}}}}}, policyTypes: [{kind}], "
            f"{direction}: [{{ports: {ports}}}]}}"
        )
    )
    for reach, allowed in ((reaches, tcp), (reaches_udp, udp)):
        open_ports = {
            port
            for port in (8080, 9090)
            if reach(machine.pods[1], pod_address(0), port, expected=port in allowed)
        }
        assert open_ports == allowed


def test_egress_rules_check_the_destination(policies, machine):
    policies.set(
        policy(
            "{podSelector: {matchLabels: {app: client}}, policyTypes: [Egress], "
            "egress: [{to: [{podSelector: {matchLabels: {app: web}}}]}]}"
        )
    )
    assert reaches(machine.pods[1], pod_address(0))
    assert is_refused(machine.pods[1], pod_address(2))
    assert is_refused(machine.pods[1], OUTSIDE_ADDRESS)
    assert reaches(machine.pods[2], pod_address(1))


def test_several_policies_are_additive(policies, machine):
    def only(app: str) -> str:
        return (
            "{podSelector: {matchLabels: {app: web}}, ingress: [{from: [{namespaceSelector: {}, "
            f"podSelector: {{matchLabels: {{who: {app}}}}}}}]}}]}}"
        )

    policies.set(numbered_pod(1, app="client", who="a"), numbered_pod(2, namespace="other", who="b"))
    policies.set(policy(only("a"), "a"))
    check_pods(machine, {1: True, 2: False})
    policies.set(policy(only("b"), "b"))
    check_pods(machine, {1: True, 2: True})
    policies.delete(policy(only("a"), "a"))
    check_pods(machine, {1: False, 2: True})


def test_policies_apply_to_the_endpoints_of_a_service(policies, machine):
    async def lead() -> NftablesBackend:
        state = ProxyState([NODE], SystemClock())
        state.node_changed(None, own_node())
        state.network_changed(None, network())
        state.service_changed(None, service(type="ClusterIP"))
        state.slice_changed(None, endpoint_slice([0]))
        backend = NftablesBackend("h9s-services-test")
        await backend.apply(state.take_changes())
        return backend

    backend = policies._run(lead())
    policies.set(
        policy("{podSelector: {}, ingress: [{ports: [{port: http}], from: [{podSelector: {}}]}]}", "in"),
        policy(
            "{podSelector: {}, policyTypes: [Egress], egress: [{to: [{podSelector: {matchLabels: "
            "{app: web}}}]}]}",
            "out",
        ),
    )
    assert reaches(machine.pods[1], "10.96.1.1", 80)
    assert is_refused_udp(machine.pods[1], "10.96.1.1", 53)
    assert is_refused(machine.pods[2], "10.96.1.1", 80)
    assert is_refused(machine.external, "10.96.1.1", 80)
    # A pod is allowed to ask itself, whatever its policies say.
    policies.set(policy(DENY_ALL, "in"), policy(DENY_ALL, "out"))
    assert is_refused(machine.pods[1], "10.96.1.1", 80)
    assert reaches(machine.pods[0], "10.96.1.1", 80)
    policies._run(backend.close())


def test_existing_connections_continue_and_new_ones_are_blocked(policies, machine):
    flow = datagrams(machine.pods[2], pod_address(0), 8080)
    assert flow.ask()[0] == 0
    policies.set(policy(DENY_ALL))
    assert flow.ask()[0] == 0
    flow.close()
    assert is_refused_udp(machine.pods[2], pod_address(0))


def test_a_changed_pod_changes_only_a_few_elements(policies, machine):
    policies.set(policy("{podSelector: {matchLabels: {app: web}}, ingress: [{from: [{podSelector: {}}]}]}"))
    assert is_refused(machine.pods[2], pod_address(0))
    made = policies.table.restores
    # The address now is another pod's.
    policies.delete(numbered_pod(2, namespace="other"))
    policies.set(numbered_pod(2, app="new"))
    assert reaches(machine.pods[2], pod_address(0))
    ended = numbered_pod(2, app="new")
    ended.status.phase = "Succeeded"
    policies.set(ended)
    assert is_refused(machine.pods[2], pod_address(0))
    assert policies.table.restores == made


def test_a_pod_with_an_unknown_address_is_protected(policies, machine):
    policies.set(policy("{podSelector: {matchLabels: {app: new}}, policyTypes: [Ingress, Egress]}"))
    policies.delete(numbered_pod(2, namespace="other"))
    # Nobody is waited for.
    assert reaches(machine.pods[1], pod_address(2))
    starting = numbered_pod(2, app="new")
    starting.status.ClearField("pod_ip")
    policies.set(starting)
    assert is_refused(machine.pods[1], pod_address(2))
    assert is_refused(machine.pods[2], pod_address(1))
    assert reaches(machine.host, pod_address(2))
    assert reaches(machine.external, pod_address(1))
    policies.set(numbered_pod(2, app="another"))
    policies.delete(starting)
    policies.set(numbered_pod(2, app="another"))
    assert reaches(machine.pods[1], pod_address(2))


@pytest.mark.parametrize("damage", [f"flush table ip {TABLE}", f"delete table ip {TABLE}"])
def test_a_damaged_table_is_restored(policies, machine, damage):
    policies.set(policy(DENY_ALL))
    made = policies.table.restores
    machine.host.run("nft", damage)
    block_until(lambda: policies.table.restores > made)
    assert is_refused(machine.pods[2], pod_address(0))


class Raced(ManagedTable):
    """Somebody else is at work right after a change of ours, before we have heard that it is done."""

    def __init__(self, table: str, whole: Callable[[], str]) -> None:
        super().__init__(table, whole)
        self.loop = asyncio.get_running_loop()
        self.foreign = Nftables()
        self.harm = ""

    def _do(self, change: str | Batch, nftables: Nftables) -> None:
        super()._do(change, nftables)
        self._do_harm()

    def _do_replace(self, definition: str, nftables: Nftables) -> None:
        super()._do_replace(definition, nftables)
        self._do_harm()

    def _do_harm(self) -> None:
        if self.harm:
            harm, self.harm = self.harm, ""
            self.foreign.run(harm)
            # What the kernel tells is heard meanwhile.
            heard = threading.Event()
            self.loop.call_soon_threadsafe(self.loop.call_later, 0, heard.set)
            heard.wait(TIMEOUT_SECONDS)


@pytest.mark.parametrize("is_first", [True, False])
def test_damage_during_a_change_is_detected(alone, is_first):
    async def harm() -> None:
        table = Raced("raced", lambda: WHOLE_TABLE)
        task = asyncio.create_task(table.run())
        await asyncio.sleep(0)
        if not is_first:
            await table.change(lambda: "")
        made, table.harm = table.restores, "delete table ip raced"
        await table.change(lambda: "add element ip raced names { 1.2.3.4 }")
        await until(lambda: table.restores >= made + 1 + is_first)
        assert "table ip raced" in table.foreign.run("list table ip raced")
        table.foreign.run("delete table ip raced")
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await table.close()
        table.foreign.close()

    alone.call(lambda: asyncio.run(harm()))


def test_rules_stay_without_the_process_until_cleanup(policies, machine):
    policies.set(policy(DENY_ALL))
    policies.stop()
    assert is_refused(machine.pods[2], pod_address(0))
    machine.host.call(lambda: remove_table(TABLE))
    assert reaches(machine.pods[2], pod_address(0))
    policies.restart()
    assert is_refused(machine.pods[2], pod_address(0))


@pytest.fixture(scope="module")
def alone() -> Iterator[NetworkNamespace]:
    made = NetworkNamespace(f"h9s-policy-{os.getpid()}")
    yield made
    made.close()


@given(st.lists(st.tuples(objects, st.booleans()), min_size=1, max_size=15))
@settings(max_examples=40, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow])
def test_incremental_changes_lead_to_the_same_table_as_a_full_ruleset(alone, history):
    nftables = alone.call(Nftables)
    world, state = PolicyCluster(), PolicyState([NODE])
    replace_table(nftables, "one-by-one", state.table.full_ruleset("one-by-one"))
    state.ranges_changed(frozenset(["10.0.1.0/24"]))
    for obj, stays in history:
        (world.set if stays else world.delete)(obj, state)
        nftables.run(state.take_changes("one-by-one"))
    at_once = world.state()
    at_once.take_changes("at-once")
    nftables.run(removal("at-once") + at_once.table.full_ruleset("at-once"))
    assert content(nftables, "one-by-one") == content(nftables, "at-once")
    nftables.close()


def test_with_many_pods_a_change_costs_a_fraction_of_the_whole_table(alone):
    def far(number: int) -> core_pb2.Pod:
        made = numbered_pod(0, app="client")
        made.metadata.name, made.spec.node_name = f"far-{number}", "n2"
        made.status.pod_ip = f"10.{10 + number // 65536}.{number // 256 % 256}.{number % 256}"
        return made

    async def measure() -> tuple[float, float]:
        # In time of the processor, the kernel's included: others may keep it busy.
        state = PolicyState([NODE])
        table = ManagedTable("many", whole=lambda: state.table.full_ruleset("many"))
        state.namespace_changed(None, namespace("default"))
        for number in range(60):
            local = numbered_pod(number, app="web")
            local.metadata.name = f"near-{number}"
            state.pod_changed(None, local)
        for number in range(10_000):
            state.pod_changed(None, far(number))
        for number in range(50):
            spec = f"{{podSelector: {{}}, ingress: [{{from: [{{podSelector: {{matchLabels: {{app: client}}}}}}], ports: [{{port: {number + 1}}}]}}]}}"  # noqa: E501
            state.policy_changed(None, policy(spec, f"p{number}"))
        start = time.process_time()
        await table.change(lambda: state.take_changes("many"))
        first = time.process_time() - start
        each = []
        for number in range(20):
            start = time.process_time()
            state.pod_changed(far(number), None)
            await table.change(lambda: state.take_changes("many"))
            each.append(time.process_time() - start)
        assert table.restores == 1
        await table.close()
        return first, statistics.median(each)

    first, change = alone.call(lambda: asyncio.run(measure()))
    assert first <= scaled(10)
    assert change <= min(first / 10, scaled(0.05))


@pytest.mark.parametrize("as_a_whole", [False, True])
def test_no_connection_gets_through_while_rules_are_replaced(policies, machine, as_a_whole):
    policies.set(policy(DENY_ALL, "first"))
    second = policy(DENY_ALL, "second")
    changes: list[Callable[[Nftables], object]]
    changes = [partial(replace_table, table=TABLE, definition=policies.state.table.full_ruleset(TABLE))]
    if not as_a_whole:
        policies.world.set(second, policies.state)
        changes = [partial(Nftables.run, commands=policies.state.take_changes(TABLE))]
        policies.world.delete(second, policies.state)
        changes.append(partial(Nftables.run, commands=policies.state.take_changes(TABLE)))
    with crowds(machine.pods[2], pod_address(0), 8080, seconds=0.003) as found:
        policies.repeat(changes, seconds=1.5)
    assert found.keys() == {"silent"}


def test_no_connection_gets_through_a_restart_while_another_firewall_holds_it_up(policies, machine):
    policies.set(policy(DENY_ALL))
    # A packet takes longer for these rules than the kernel takes for a transaction.
    rules = "ip saddr 192.0.2.1 drop\n" * 60_000
    slow = f"table ip slow {{\nchain first {{\ntype filter hook forward priority 0\n{rules}}}\n}}\n"
    with closing(machine.host.call(Nftables)) as nftables:
        nftables.run(slow)
    with crowds(machine.pods[2], pod_address(0), 8080, seconds=0.003) as found:
        deadline = time.monotonic() + 1.5
        while time.monotonic() < deadline:
            policies.stop()
            policies.restart()
    assert found.keys() == {"silent"}
