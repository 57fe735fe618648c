"""The names that converted stacks find, asked as the resolver of a pod asks."""

from __future__ import annotations

import asyncio
import copy
import itertools
import random

import dns.message
import dns.rcode
import dns.rrset
import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.cluster_backups_pb2 import BackupRestoreSpec
from h9s._pb.core_pb2 import Namespace, Pod, PodSpec
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.services_pb2 import Endpoints, Service
from h9s.backups.isolation import policy_of
from h9s.backups.objects import renewed
from h9s.clock import SystemClock
from h9s.compose import convert
from h9s.proxy.dns.resolver import Resolver
from h9s.proxy.dns.server import DnsServer
from h9s.proxy.dns.stack_networks import SharedNames
from h9s.proxy.dns.upstream import Server, Upstream
from h9s.proxy.dns.zone import Zone
from h9s.proxy.policy.pods import reduce_pod
from tests.builders.services import endpoint, endpoint_slice
from tests.unit.compose.projects import pasted
from tests.unit.proxy.dns.objects import all_records

ON = "networks: [t2_proxy]"
NETWORKS = "{t2_proxy: {external: true}, other: {name: other}, infra_default: {external: true}}"


class SharedNameResolver:
    """A resolver of shared names, whose upstream server knows the names that end with .com."""

    def __init__(self):
        self.shared = SharedNames(["n1"])
        self.shared.pod_range = "10.244.0.0/16"
        self.zone = Zone(domain="cluster.local", dns_address="10.96.0.10")
        self.pods, self.services, self.owners = {}, {}, {"198.51.100.7": "outside"}
        self.is_offline = False
        self._numbers = itertools.count(20)
        upstream = Upstream(
            lambda: [Server("192.0.2.1")], clock=SystemClock(), rng=random.Random(1), exchange=self._exchange
        )
        resolver = Resolver(self.zone, upstream, shared=self.shared)
        resolver.is_ready = True
        self._server = DnsServer(resolver, clock=SystemClock())

    async def _exchange(self, query, server, *, timeout):
        if self.is_offline:
            raise ConnectionRefusedError
        reply, name = dns.message.make_response(query), query.question[0].name
        if name.to_text().endswith(".com."):
            reply.answer.append(dns.rrset.from_text(name, 0, "IN", "A", "198.51.100.7"))
        else:
            reply.set_rcode(dns.rcode.NXDOMAIN)
        return reply

    def deploy(self, stack, namespace="", change=lambda each: each, **services):
        namespace = namespace or stack
        self.shared.namespace_changed(None, Namespace(metadata=ObjectMeta(name=namespace)))
        lines = "".join(f"  {name}: {{image: a, {keys}}}\n" for name, keys in services.items())
        project = pasted(f"services:\n{lines}networks: {NETWORKS}", name=stack)
        for each in map(change, convert(project, stack=stack, namespace=namespace).objects):
            name, number = f"{each.metadata.name}.{namespace}", next(self._numbers)
            if isinstance(each, Deployment):
                pod = Pod(metadata=each.spec.template.metadata, spec=PodSpec(node_name="n1"))
                pod.metadata.name, pod.metadata.namespace = each.metadata.name, namespace
                pod.status.pod_ip = f"10.244.0.{number}"
                self.pods[name] = reduce_pod(pod)
                self.shared.pod_changed(None, self.pods[name])
            elif isinstance(each, Service):
                slices = [] if each.spec.cluster_ip else [endpoint_slice(endpoint(f"10.244.1.{number}"))]
                each.spec.cluster_ip = each.spec.cluster_ip or f"10.96.0.{number}"
                self.owners |= {each.spec.cluster_ip: name, f"10.244.1.{number}": f"pod of {name}"}
                self.services[name] = each
                self.shared.service_changed(None, each)
                self.zone.replace(
                    (namespace, each.metadata.name), all_records(each, slices, domain=self.zone.domain)
                )

    async def ask(self, name, client, kind="A"):
        answered = asyncio.get_running_loop().create_future()
        self._server.answer_datagram(
            dns.message.make_query(name, kind).to_wire(), answered.set_result, client
        )
        return dns.message.from_wire(await answered)

    async def find(self, name, asker="web.site", address=""):
        """Like musl, it goes on to the next search domain only after NXDOMAIN."""
        pod = self.pods[asker]
        domains = (f".{pod.metadata.namespace}.svc.cluster.local", ".svc.cluster.local", ".cluster.local", "")
        for domain in ("",) if name.endswith(".") else domains:
            reply = await self.ask(name + domain, address or pod.status.pod_ip)
            if reply.rcode() != dns.rcode.NXDOMAIN:
                break
        return ", ".join(sorted(self.owners[one.address] for each in reply.answer for one in each))


@pytest.fixture
def world():
    made = SharedNameResolver()
    made.deploy("site", web=ON, inner="")
    aliases = "networks: {t2_proxy: {aliases: [sql, db.lan, example.com, hidden.infra, localhost]}}"
    made.deploy(
        "infra", db=f"container_name: Main_DB, {aliases}", side="network_mode: 'service:db'", hidden=""
    )
    return made


@pytest.mark.parametrize(
    ("name", "found"),
    [
        *((name, "db.infra") for name in ("db", "DB", "db.", "main_db", "sql", "infra_db", "infra-db-1")),
        *((name, "db.infra") for name in ("infra_db_1", "db.t2_proxy", "main_db.t2_proxy", "db.lan")),
        ("tasks.db", "pod of db.infra"),
        ("side", "side.infra"),
    ],
)
async def test_only_pods_on_the_network_get_a_name_whoever_asked_before(world, name, found):
    for _ in range(2):
        assert await world.find(name, "inner.site") == ""
        assert await world.find(name) == found


@pytest.mark.parametrize("name", ["hidden", "db.other", "inner.infra", "localhost"])
async def test_other_names_do_not_resolve(world, name):
    assert await world.find(name) == ""


@pytest.mark.parametrize("name", ["db.site.svc.cluster.local", "db", "db.t2_proxy"])
async def test_a_name_exists_for_ipv6_too(world, name):
    reply = await world.ask(name, world.pods["web.site"].status.pod_ip, "AAAA")
    assert (reply.rcode(), reply.answer) == (dns.rcode.NOERROR, [])


async def test_no_stack_takes_names_of_the_cluster_or_the_world(world):
    world.deploy("third", com=ON)
    assert await world.find("hidden.infra") == "hidden.infra"
    assert await world.find("example.com") == await world.find("tasks.com") == "outside"
    world.is_offline = True
    assert await world.find("example.com") == ""
    assert await world.find("tasks.db") == "pod of db.infra"


@pytest.mark.parametrize(("keys", "found"), [(ON, "db.shop"), ("deploy: {endpoint_mode: dnsrr}", "")])
async def test_own_names_win_even_without_an_address(world, keys, found):
    world.deploy("shop", web=ON, db=keys)
    for name in ("db", "db.", "shop-db-1"):
        assert await world.find(name, "web.shop") == found


async def test_a_name_is_ambiguous_only_on_the_askers_networks(world):
    world.deploy("far", db="networks: [other]")
    assert await world.find("db") == "db.infra"
    world.deploy("near", db=ON)
    assert await world.find("db") == ""
    assert await world.find("sql") == "db.infra"
    world.shared.service_changed(world.services["db.near"], None)
    assert await world.find("db") == "db.infra"


async def test_a_stacks_own_network_is_joined_by_its_full_name(world):
    world.deploy("guest", web="networks: [infra_default]")
    world.deploy("infra", "staging", lone="")
    assert await world.find("hidden", "web.guest") == "hidden.infra"
    assert await world.find("web", "hidden.infra") == "web.guest"
    assert await world.find("hidden", "lone.staging") == ""


async def test_names_of_a_confined_namespace_do_not_count(world):
    world.deploy("tenant", db=ON, own=ON)
    labels = {"h9s.io/confined": "true"}
    world.shared.namespace_changed(None, Namespace(metadata=ObjectMeta(name="tenant", labels=labels)))
    assert (await world.find("db"), await world.find("own")) == ("db.infra", "")


async def test_services_of_earlier_versions_keep_their_names_while_pods_are_replaced(world):
    def unlabelled(each):
        each.metadata.labels.pop("shared-network.h9s.io/t2-proxy", "")
        return each

    world.deploy("old", change=unlabelled, db=ON, cache=ON)
    for name in ("db.old", "cache.old"):
        world.shared.pod_changed(world.pods[name], None)
    assert (await world.find("db"), await world.find("cache")) == ("", "cache.old")
    world.shared.pod_changed(None, unlabelled(world.pods["cache.old"]))
    assert await world.find("cache") == ""


async def test_a_service_has_its_name_before_any_pod(world):
    assert await world.find("cache") == ""
    world.deploy("new", change=lambda each: each if isinstance(each, Service) else Namespace(), cache=ON)
    assert await world.find("cache") == "cache.new"


@pytest.mark.parametrize("is_old", [False, True])
async def test_a_copy_neither_rivals_its_original_nor_finds_it(world, is_old):
    spec = BackupRestoreSpec(namespace="infra", copy_to="rehearsal", stack="infra")
    world.deploy("infra", "rehearsal", lambda each: each if is_old else renewed(each, spec, []), db=ON)
    if is_old:
        world.shared.policy_changed(None, policy_of(spec, Endpoints()))
    assert await world.find("db") == "db.infra"
    found = [await world.find(name, "db.rehearsal") for name in ("db", "infra-db-1", "db.t2_proxy", "side")]
    assert found == [*["db.rehearsal"] * 3, ""]


@pytest.mark.parametrize(("asker", "found"), [("web.site", "db.infra"), ("inner.site", "")])
async def test_a_pod_asks_before_its_address_is_known(world, asker, found):
    starting = copy.deepcopy(world.pods[asker])
    starting.status.pod_ip = ""
    world.shared.pod_changed(world.pods[asker], starting)
    assert await world.find("db", asker, "10.244.0.200") == found
    assert await world.find("db", asker, "192.0.2.9") == ""


async def test_an_unknown_address_gets_no_name_that_only_another_stack_has(world):
    assert await world.find("db", address="10.244.0.200") == "db.infra"
    assert await world.find("hidden", address="10.244.0.200") == ""


async def test_no_name_is_denied_until_the_pods_are_known(world):
    world.shared.is_ready = False
    assert (await world.ask("db.site.svc.cluster.local", "10.244.0.200")).rcode() == dns.rcode.SERVFAIL
    assert await world.find("inner") == "inner.site"


@pytest.mark.parametrize(("listed", "found"), [("", ""), ("other", ""), ("other,t2_proxy", "db.infra")])
async def test_a_confined_pod_gets_names_only_on_the_networks_that_are_listed(world, listed, found):
    metadata = ObjectMeta(
        name="site", labels={"h9s.io/confined": "true"}, annotations={"h9s.io/shared-networks": listed}
    )
    world.shared.namespace_changed(None, Namespace(metadata=metadata))
    assert await world.find("db") == found
    assert await world.find("inner") == "inner.site"


async def test_a_rehearsal_learns_only_its_own_names_and_nobody_learns_them(world):
    space = "shop--rehearsal-00abcd"
    world.deploy("shop", space, app=ON, store="networks: {t2_proxy: {aliases: [store.lan]}}")
    asker = f"app.{space}"
    assert await world.find("store", asker) == f"store.{space}"
    assert await world.find("store.lan", asker) == f"store.{space}"
    for name in ("example.com", "web.site", "web"):
        # Another pod asks first, so that the caches have the answer.
        assert await world.find(name)
        assert await world.find(name, asker) == ""
    assert await world.find("store") == ""


async def test_nothing_is_forwarded_for_what_may_be_a_new_pod_of_a_rehearsal(world):
    space = "shop--rehearsal-00abcd"
    world.deploy("shop", space, app="")
    known = world.pods[f"app.{space}"]
    new = copy.deepcopy(known)
    new.status.pod_ip = ""
    world.shared.pod_changed(known, new)
    assert (await world.ask("example.com", "10.244.0.250")).rcode() == dns.rcode.SERVFAIL
    assert await world.find("example.com") == "outside"


@pytest.mark.parametrize("is_offline", [False, True])
async def test_an_alias_with_a_dot_needs_no_search_list_in_its_own_stack(is_offline):
    world = SharedNameResolver()
    world.deploy("site", web=ON)
    world.deploy("shop", app=ON, auth="networks: {t2_proxy: {aliases: [auth.example.com]}}")
    world.is_offline = is_offline
    assert await world.find("auth.example.com.", "app.shop") == "auth.shop"
    assert await world.find("auth.example.com.", "web.site") == ("" if is_offline else "outside")
    text = await world.ask("auth.example.com.", world.pods["app.shop"].status.pod_ip, "TXT")
    assert text.rcode() == (dns.rcode.SERVFAIL if is_offline else dns.rcode.NOERROR)
