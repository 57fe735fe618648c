"""Stacks with a Traefik of their own, against an apiserver: who gets labels, ports and the view, and what it
shows."""

from __future__ import annotations

import asyncio
import itertools
import json
import random

import pytest

from h9s._pb.docker_view_pb2 import ReadDockerViewRequest
from h9s._pb.networking_pb2 import Ingress
from h9s.api.objects import key_of
from h9s.api.stacks import docker_view
from h9s.api.stacks.held_routes import HELD_FOR, TRUSTED_PROTECTIONS
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.controllers.cluster import Cluster
from h9s.controllers.stacks.held_routes import HeldRouteController
from h9s.errors import NotFoundError, RefusedError
from tests.builders.stacks import USERS, traefik_stack

CLUSTER = "--docker-socket cluster"
LONG = "traefik.http.routers.a-name-that-no-label-of-kubernetes-can-hold.middlewares"
ALLOWED, DENIED = (f"nginx.ingress.kubernetes.io/{each}list-source-range" for each in ("allow", "deny"))
RUNNING = {"name": "web", "image": "web", "ready": True, "state": {"running": {}}}
_NUMBERS = itertools.count()


def wiki(more=None):
    labels = {"traefik.http.routers.wiki.rule": "Host(`wiki.test`)"} | (more or {})
    return {
        "web": {
            "image": "web",
            "command": "serve --hidden",
            "environment": ["KEY=hidden"],
            "expose": [80],
            "labels": labels,
        }
    }


class Stacks:
    """Each test has namespaces of its own, since no controller removes any."""

    def __init__(self, howbectl, run, config):
        self.howbectl, self.run, self.config = howbectl, run, config
        self.number, self.names = next(_NUMBERS), set()

    def namespace(self, stack):
        return f"{stack}-{self.number}"

    def at(self, stack, line, *words, **options):
        return self.run(line, *words, "-n", self.namespace(stack), **options)

    def deploy(self, stack, services, options="", *, code=0, **top):
        self.names.add(stack)
        line = f"stack deploy -d -c - -n {self.namespace(stack)} {options} {stack}"
        result = self.howbectl(line, stdin=json.dumps({"services": services, **top}))
        assert result.exit_code == code, result.stderr
        return result

    def ingress(self, stack):
        """The annotations of its Ingress, or None."""
        items = json.loads(self.at(stack, "get ingresses -o json"))["items"]
        return items[0]["metadata"].get("annotations", {}) if items else None

    def editor(self, stack):
        name = self.namespace(stack)
        self.howbectl(f"create namespace {name}")
        self.at(stack, f"user create {name}")
        self.at(stack, f"create rolebinding {name} --clusterrole=admin --user={name}")
        return f"--config {name}/howbectl.yaml"

    def start_pod(self, stack, service):
        pod = json.loads(self.at(stack, f"get deployment/{service} -o json"))["spec"]["template"]
        pod["metadata"]["name"], pod["spec"]["nodeName"] = service, "n1"
        self.at(stack, "create -f -", stdin=json.dumps({"apiVersion": "v1", "kind": "Pod", **pod}))

    def report(self, stack, **status):
        self.at(stack, "patch pod/web --subresource status --type merge -p", json.dumps({"status": status}))

    def view(self, stack="edge", pod="traefik", node="n1", known=()):
        async def read():
            async with Client(
                ClientConfig.load(self.config), clock=SystemClock(), rng=random.Random()
            ) as client:
                request = ReadDockerViewRequest(
                    node_name=node, namespace=self.namespace(stack), pod=pod, known=known
                )
                return await client.docker_view(request)

        return asyncio.run(read())

    def proxies(self, stack):
        async def read():
            async with Client(
                ClientConfig.load(self.config), clock=SystemClock(), rng=random.Random()
            ) as client:
                return (await client.find_proxies(self.namespace(stack), stack)).proxies

        return asyncio.run(read())

    def held(self):
        """Let the controller decide about every Ingress once. Return the protections by held stack."""

        async def decide_all():
            async with Client(
                ClientConfig.load(self.config), clock=SystemClock(), rng=random.Random()
            ) as client:
                cluster = Cluster(client)
                controller = HeldRouteController(cluster)
                watching = asyncio.create_task(cluster.cache.run())
                await cluster.cache.synced.wait()
                for ingress in cluster.cache.of(Ingress).items():
                    if operations := (await controller.decide(key_of(ingress))).operations:
                        await client.commit(operations)
                watching.cancel()
                await asyncio.gather(watching, return_exceptions=True)
                return (await client.list(Ingress)).items

        return {
            each.metadata.labels["h9s.io/stack"]: each.metadata.annotations[HELD_FOR]
            for each in asyncio.run(decide_all())
            if HELD_FOR in each.metadata.annotations
        }

    def shown(self, stack):
        services = (each for part in self.view().parts for each in part.services)
        return next((each for each in services if each.description.namespace == self.namespace(stack)), None)


@pytest.fixture
def stacks(howbectl, run, config):
    made = Stacks(howbectl, run, config)
    yield made
    for name in made.names:
        howbectl(f"stack rm -d -n {made.namespace(name)} {name}")


def is_unchanged(result):
    return all(line.endswith(" unchanged") for line in result.lines)


def test_new_stacks_go_to_the_proxy_and_deployed_ones_when_they_are_handed_over(stacks):
    stacks.deploy("old", wiki())
    check_deploying_the_proxy_names_the_stacks_to_hand_over(stacks)
    check_a_new_stack_goes_to_the_proxy(stacks)
    check_a_deployed_stack_keeps_its_ingresses_until_it_is_handed_over(stacks)
    check_the_loss_of_the_proxy_is_reported(stacks)
    check_a_stack_can_return_to_ingresses(stacks)


def check_deploying_the_proxy_names_the_stacks_to_hand_over(stacks):
    assert "with --routing proxy: old -n old-" in stacks.deploy("edge", traefik_stack(), CLUSTER).stderr
    assert is_unchanged(stacks.deploy("edge", traefik_stack()))


def check_a_new_stack_goes_to_the_proxy(stacks):
    assert stacks.deploy("new", wiki({LONG: "x@file"}), stacks.editor("new")).stderr == ""
    assert stacks.ingress("new") is None


def check_a_deployed_stack_keeps_its_ingresses_until_it_is_handed_over(stacks):
    kept = stacks.deploy("old", wiki())
    assert "keeps its Ingresses until --routing proxy" in kept.stderr
    assert "deployment.apps/web unchanged" in kept.lines
    assert stacks.ingress("old") is not None
    stacks.deploy("old", wiki(), "--routing proxy")
    assert stacks.ingress("old") is None


def check_the_loss_of_the_proxy_is_reported(stacks):
    assert (
        "have no routes" in stacks.deploy("edge", traefik_stack(), "--docker-socket machine --prune").stderr
    )
    assert "docker-socket" not in stacks.run("get clusterrolebindings,serviceaccounts -A")
    assert "LOST FUNCTION" in stacks.deploy("old", wiki()).stderr
    assert stacks.ingress("old") is None


def check_a_stack_can_return_to_ingresses(stacks):
    stacks.deploy("old", wiki(), "--routing ingress")
    assert stacks.ingress("old") is not None
    assert stacks.at("old", "get secrets -l h9s.io/stack -o name") == ""


def test_only_somebody_who_may_read_the_view_grants_it(stacks):
    editor = stacks.editor("edge")
    assert (
        "only somebody who may read"
        in stacks.deploy("edge", traefik_stack(), f"{CLUSTER} {editor}", code=1).stderr
    )
    stacks.run("create clusterrole binder --verb=get,create --resource=clusterrolebindings")
    stacks.run(f"create clusterrolebinding binder --clusterrole=binder --user={stacks.namespace('edge')}")
    assert "containers" in stacks.deploy("edge", traefik_stack(), f"{CLUSTER} {editor}", code=1).stderr
    assert stacks.at("edge", "get deployments -o name") == ""
    stacks.run("delete clusterrolebinding binder")

    stacks.deploy("edge", traefik_stack(), CLUSTER)
    stacks.deploy("edge", traefik_stack("office"), editor)
    stacks.start_pod("edge", "traefik")
    assert stacks.shown("edge")
    with pytest.raises(NotFoundError):
        stacks.view(node="n2")
    stacks.run(f"delete clusterrolebinding h9s:docker-socket:{stacks.namespace('edge')}:edge")
    with pytest.raises(RefusedError, match="may not list containers"):
        stacks.view()
    assert "grants that again" in stacks.deploy("edge", traefik_stack(), code=1).stderr
    stacks.deploy("wiki", wiki())
    assert stacks.ingress("wiki") is not None, "a record alone takes no stack's labels"


def test_the_view_has_all_labels_and_nothing_else_of_a_service(stacks):
    stacks.deploy("old", wiki({"team": "a b"}))
    stacks.deploy("edge", traefik_stack(), CLUSTER)
    stacks.start_pod("edge", "traefik")
    services = wiki({LONG: "staff", USERS: "bob:hash", "caddy": "wiki.test"})
    stacks.deploy("wiki", services)
    assert stacks.shown("wiki").description.labels == services["web"]["labels"]
    assert "bob:hash" not in stacks.at("wiki", "get deployments,configmaps -o yaml")
    assert stacks.shown("old").description.labels == {"team": "a b", "traefik.enable": "false"}
    assert "hidden" not in str(view := stacks.view())
    assert not any(each.services for each in stacks.view(known=[it.digest for it in view.parts]).parts)

    copied = stacks.at(
        "wiki", "stack deploy --print --routing proxy -c - wiki", stdin=json.dumps({"services": services})
    )
    stacks.run(f"create namespace {stacks.namespace('copy')}")
    stacks.run("apply -f -", stdin=copied.replace("namespace: wiki-", "namespace: copy-"))
    assert stacks.shown("copy").description.labels == {"traefik.enable": "false"}

    stacks.run(f"label namespace {stacks.namespace('wiki')} h9s.io/confined=true")
    assert stacks.shown("wiki") is None
    assert "confined" in stacks.deploy("wiki", services, code=1).stderr


def test_a_namespace_loses_the_view_when_it_is_confined_although_its_binding_stays(stacks):
    stacks.deploy("edge", traefik_stack(), CLUSTER)
    stacks.start_pod("edge", "traefik")
    stacks.deploy("wiki", wiki())
    assert stacks.shown("wiki") is not None

    warnings = stacks.howbectl(f"label namespace {stacks.namespace('edge')} h9s.io/confined=true").stderr
    with pytest.raises(RefusedError, match="is confined"):
        stacks.view()
    for kind in ("pod", "deployment"):
        assert f'{kind} "traefik" violates h9s.io/confined: annotation "h9s.io/docker-socket"' in warnings
    assert "cannot be used in one" in stacks.deploy("edge", traefik_stack(), code=1).stderr

    stacks.run(f"label namespace {stacks.namespace('edge')} h9s.io/confined-")
    assert stacks.shown("wiki") is not None


def test_an_editor_of_a_confined_namespace_joins_a_shared_network_once_it_is_listed(stacks):
    editor, name = stacks.editor("team"), stacks.namespace("team")
    stacks.run(f"label namespace {name} h9s.io/confined=true")
    services = {"web": {"image": "web", "networks": ["data_backend"]}}
    networks = {"data_backend": {"external": True}}

    refusal = stacks.deploy("team", services, editor, code=1, networks=networks).stderr
    assert not stacks.at("team", "get deployments,services,networkpolicies -o name")
    command = refusal.partition("`howbectl ")[2].partition("`")[0]
    assert command == f"annotate namespace {name} --overwrite h9s.io/shared-networks=data-backend"
    assert "forbidden" in stacks.howbectl(f"{command} {editor}").stderr

    stacks.run(command)
    stacks.deploy("team", services, editor, networks=networks)


def test_a_confined_namespace_does_not_learn_the_services_and_networks_of_a_proxy(stacks):
    stacks.deploy("edge", traefik_stack("office"), CLUSTER)
    stacks.run(f"create namespace {stacks.namespace('team')}")
    (proxy,) = stacks.proxies("team")
    assert all((proxy.services, proxy.networks, proxy.guards))

    stacks.run(f"label namespace {stacks.namespace('team')} h9s.io/confined=true")
    (seen,) = stacks.proxies("team")
    assert (seen.services, seen.networks, seen.guards) == ([], [], proxy.guards)


def test_the_view_follows_a_pod(stacks):
    stacks.deploy("edge", traefik_stack(), CLUSTER)
    stacks.start_pod("edge", "traefik")
    stacks.deploy("wiki", wiki())
    stacks.start_pod("wiki", "web")

    def seen(details="", reason="", **container):
        conditions = [
            {"type": docker_view.IMAGE_CONDITION, "status": "True", "message": details},
            {"type": "Ready", "status": "False", "reason": reason},
        ]
        stacks.report(
            "wiki",
            podIP="10.1.1.1",
            phase="Running",
            containerStatuses=[RUNNING | container],
            conditions=conditions,
        )
        return [
            (it.state, it.address, it.health, *it.exposed_ports) for it in stacks.shown("wiki").containers
        ]

    assert seen("web 81/tcp") == [("running", "10.1.1.1", "", "81/tcp")]
    assert seen("web starting", ready=False) == [("running", "10.1.1.1", "starting")]
    assert seen("web healthy") == [("running", "10.1.1.1", "healthy")]
    assert seen("web unhealthy", ready=False) == [("running", "10.1.1.1", "unhealthy")]
    assert seen(state={"terminated": {"exitCode": 1}}) == [("exited", "", "")]
    assert seen(reason="NodeNotReady") == []
    assert seen()
    stacks.at("wiki", "delete pod/web --wait=false")
    assert not stacks.shown("wiki").containers


def test_an_entry_point_guards_the_ingresses_of_other_stacks(stacks):
    stacks.deploy("wiki", wiki())
    assert "until you deploy them again: wiki" in stacks.deploy("edge", traefik_stack("office@docker")).stderr
    editor = stacks.editor("wiki")
    stacks.deploy("wiki", wiki(), editor)
    assert stacks.ingress("wiki")[ALLOWED] == "192.0.2.0/24"
    for guard in ("staff", "office,headers@file"):
        stacks.deploy("edge", traefik_stack(guard))
        assert "entry point web of stack edge" in stacks.deploy("wiki", wiki(), editor).stderr
        assert DENIED in stacks.ingress("wiki")
    stacks.deploy("edge", traefik_stack())
    stacks.deploy("wiki", wiki())
    assert not {ALLOWED, DENIED} & stacks.ingress("wiki").keys()
    stacks.deploy("edge", traefik_stack("office,headers@file"), "--harmless-middlewares headers@file")
    stacks.deploy("wiki", wiki())
    assert {ALLOWED, DENIED} & stacks.ingress("wiki").keys() == {ALLOWED}


def test_a_new_protection_closes_the_routes_that_lack_it_until_they_are_deployed(stacks):
    editor = stacks.editor("wiki")
    stacks.deploy("wiki", wiki(), editor)
    stacks.deploy("secure", wiki({"traefik.http.routers.wiki.entrypoints": "websecure"}))
    stacks.deploy("waived", wiki(), "--harmless-middlewares web@edge")
    stacks.deploy("own", wiki() | traefik_stack())
    assert stacks.held() == {}

    warnings = stacks.deploy("edge", traefik_stack("office")).stderr
    assert "answer 403 from now on" in warnings
    assert "howbectl stack redeploy --all" in warnings
    assert stacks.held() == {"wiki": "web@edge"}
    assert stacks.ingress("wiki")[DENIED] == "0.0.0.0/0,::/0"
    # The editor may not read the namespace of the proxy.
    said = stacks.howbectl(f"why ingress/web-wiki -n {stacks.namespace('wiki')} {editor}").stdout
    assert f"howbectl stack redeploy wiki -n {stacks.namespace('wiki')}" in " ".join(said.split())

    stacks.deploy("wiki", wiki(), editor)
    assert {ALLOWED, DENIED, HELD_FOR} & stacks.ingress("wiki").keys() == {ALLOWED}
    assert stacks.held() == {}
    assert is_unchanged(stacks.deploy("wiki", wiki(), editor))
    assert is_unchanged(stacks.deploy("edge", traefik_stack("office")))


def test_held_routes_open_again_when_the_protection_is_taken_back(stacks):
    stacks.deploy("wiki", wiki())
    before = stacks.ingress("wiki")
    stacks.run(f"create namespace {stacks.namespace('edge')}")
    for take_back in (
        lambda: stacks.deploy("edge", traefik_stack()),
        lambda: stacks.at("edge", "stack rm -d edge"),
        lambda: stacks.run(f"label namespace {stacks.namespace('edge')} h9s.io/confined=true"),
    ):
        stacks.deploy("edge", traefik_stack("staff"))
        assert stacks.held() == {"wiki": "web@edge"}
        take_back()
        assert stacks.held() == {}
        assert stacks.ingress("wiki") == before


def test_an_editor_of_one_namespace_closes_no_routes_of_others(stacks):
    stacks.deploy("wiki", wiki())
    editor = stacks.editor("edge")
    assert "stay open, because you may not" in stacks.deploy("edge", traefik_stack("staff"), editor).stderr
    assert stacks.held() == {}

    claim = json.dumps({"stack": "edge", "guards": [{"entryPoint": "web", "isDefault": True}]})
    annotate = f"annotate configmap edge-stack-options --overwrite {editor}"
    stacks.at("edge", annotate, f"{TRUSTED_PROTECTIONS}={claim}")
    stacks.at("edge", "label configmap edge-stack-options seen=true")
    assert stacks.held() == {}, "neither the editor's claim nor an administrator's label counts"

    stacks.deploy("edge", traefik_stack("office"))
    assert stacks.held() == {"wiki": "web@edge"}
    stacks.deploy("edge", traefik_stack("staff"), editor)
    assert stacks.held() == {"wiki": "web@edge"}, "it still lacks what the administrator has deployed"
    stacks.deploy("edge", traefik_stack("office"), editor)
    stacks.deploy("wiki", wiki())
    stacks.deploy("edge", traefik_stack("staff"), editor)
    assert stacks.held() == {}


def test_a_restored_record_is_trusted_as_far_as_it_was(stacks):
    def restore():
        record = json.loads(stacks.at("edge", "get configmap edge-stack-options -o json"))
        del record["metadata"]["resourceVersion"]
        stacks.at("edge", "delete configmap edge-stack-options")
        stacks.at("edge", "create -f -", stdin=json.dumps(record))

    stacks.deploy("wiki", wiki())
    stacks.deploy("edge", traefik_stack("staff"), stacks.editor("edge"))
    restore()
    assert stacks.held() == {}
    stacks.deploy("edge", traefik_stack("office"))
    restore()
    assert stacks.held() == {"wiki": "web@edge"}
    stacks.at("edge", "delete configmap edge-stack-options")


def test_printed_manifests_and_a_deploy_find_each_other_s_ingress_unchanged(stacks):
    services = wiki() | traefik_stack()
    printed = stacks.at("own", "stack deploy --print -c - own", stdin=json.dumps({"services": services}))
    assert "h9s.io/entry-points" not in printed
    stacks.run(f"create namespace {stacks.namespace('own')}")
    stacks.run("apply -f -", stdin=printed)
    assert is_unchanged(stacks.deploy("own", services))
    assert is_unchanged(stacks.howbectl("apply -f -", stdin=printed))
    stacks.deploy("edge", traefik_stack("office"))
    assert stacks.held() == {}, "the deploy has noted that the stack has its own Traefik"


def test_the_ports_of_the_web_have_one_owner(stacks):
    stacks.run(
        "create -f -",
        stdin=(
            "{apiVersion: v1, kind: Node, metadata: {name: door, annotations: {h9s.io/ingress-ports: '80'}}}"
        ),
    )
    refusal = stacks.deploy("edge", traefik_stack(), CLUSTER, code=1).stderr
    assert "cannot publish port 80/tcp on door" in refusal
    assert "--no-ingress" in refusal
    # Any other service answers at the remaining nodes.
    other = stacks.deploy("blog", {"web": {"image": "blog:1", "ports": ["80:80"]}}, "--dry-run")
    assert "cannot publish port 80/tcp on door" in other.stderr
    on_host = {"traefik": traefik_stack(ports=[])["traefik"] | {"network_mode": "host"}}
    for services in (traefik_stack(ports=["192.0.2.1:80:80"]), on_host):
        assert "port 80/tcp on door" in stacks.deploy("edge", services, CLUSTER, code=1).stderr
        services["traefik"]["deploy"] = {"placement": {"constraints": ["node.hostname == other"]}}
        stacks.deploy("edge", services, f"{CLUSTER} --dry-run")
    stacks.deploy("edge", traefik_stack(ports=["8080:80"]), CLUSTER)
    stacks.run("delete node door")
    stacks.deploy("edge", traefik_stack())
    assert "stack edge has it" in stacks.deploy("second", traefik_stack(), CLUSTER, code=1).stderr


def test_the_labels_of_a_service_stay_as_long_as_it_does(stacks):
    stacks.deploy("edge", traefik_stack(), CLUSTER)
    stacks.deploy("wiki", wiki())
    stacks.deploy("wiki", {"other": {"image": "other"}})
    assert "web-docker-labels" in stacks.at("wiki", "get secrets")
    stacks.deploy("wiki", {"other": {"image": "other"}}, "--prune")
    assert stacks.at("wiki", "get secrets -l h9s.io/stack -o name") == "secret/other-docker-labels\n"


def test_a_private_entry_point_closes_other_stacks_unless_they_say_otherwise(stacks):
    stacks.deploy("edge", traefik_stack(ports=["10.8.0.1:80:80"]))
    stacks.deploy("wiki", wiki())
    assert DENIED in stacks.ingress("wiki")
    stacks.deploy("wiki", wiki(), "--harmless-middlewares web@edge")
    assert DENIED not in stacks.ingress("wiki")


def test_a_proxy_counts_until_it_is_removed(stacks):
    services = {"traefik": traefik_stack()["traefik"] | {"profiles": ["edge"]}, "other": {"image": "other"}}
    stacks.deploy("edge", services, f"{CLUSTER} --profile edge")
    stacks.deploy("edge", services)
    stacks.deploy("wiki", wiki())
    assert stacks.ingress("wiki") is None
    second = stacks.howbectl(
        "stack deploy --dry-run -n staging -c - wiki", stdin=json.dumps({"services": wiki()})
    )
    assert "Traefik sends requests to both" in second.stderr
    assert "have no routes" in stacks.howbectl(f"stack rm -d -n {stacks.namespace('edge')} edge").stderr


def test_a_handover_names_what_it_could_break(stacks):
    stacks.deploy("edge", traefik_stack("office"))
    stacks.deploy("auth", {"web": {"image": "a", "labels": ["traefik.http.middlewares.a.compress=true"]}})
    services = {"web": wiki()["web"] | {"expose": []}}
    assert "allow-list of the entry point web of stack edge applies" in stacks.deploy("wiki", services).stderr
    assert "--routing proxy: auth -n" in stacks.deploy("second", traefik_stack(), CLUSTER).stderr
    said = stacks.deploy("wiki", services, "--routing proxy --dry-run").stderr
    assert "the entry points of stack edge protect only Ingresses" in said
    assert "does not assume port 80" in said
    assert "lose the protection" in stacks.deploy("edge", traefik_stack()).stderr


def test_guards_hold_for_a_user_who_may_only_change_what_exists(stacks):
    stacks.deploy("edge", traefik_stack("office"))
    stacks.deploy("wiki", wiki())
    name = stacks.namespace("wiki")
    stacks.at("wiki", f"user create {name}")
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list", "patch"]}]
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "change"}}
    stacks.at("wiki", "create -f -", stdin=json.dumps(role | {"rules": rules}))
    stacks.at("wiki", f"create rolebinding change --role=change --user={name}")
    assert (
        "cannot create"
        in stacks.howbectl(f"create deployment a --image a --config {name}/howbectl.yaml").stderr
    )
    changed = stacks.deploy("wiki", wiki({"team": "a"}), f"--config {name}/howbectl.yaml")
    assert "deployment.apps/web configured" in changed.lines
    assert stacks.ingress("wiki")[ALLOWED] == "192.0.2.0/24"


def test_both_stacks_are_warned_until_a_joined_network_is_shared(stacks):
    def deploy(stack, network, entry, options=""):
        services = {stack: {"image": "a", "networks": [network]}}
        return stacks.deploy(stack, services, options, networks={network: entry}).stderr

    owner, guest = ("db", "its_clients", None), ("app", "db_its_clients", {"external": True})
    assert deploy(*owner) == ""
    warning = deploy(*guest)
    assert "LOST FUNCTION" in warning
    assert f"deploy db -n {stacks.namespace('db')} with --share-networks its-clients" in warning
    assert deploy(*owner) == warning
    assert deploy(*owner, "--share-networks its-clients") == deploy(*guest) == ""


def test_a_claim_that_gave_way_to_its_share_does_not_come_back(stacks):
    def mounts_share(volume, options=""):
        services = {"web": {"image": "web", "volumes": ["media:/media"]}}
        stacks.deploy("films", services, options, volumes={"media": volume})
        return "//nas/media" in stacks.at("films", "get deployment/web -o json")

    share = {"driver_opts": {"type": "cifs", "device": "//nas/media"}}
    assert not mounts_share({})
    assert not mounts_share(share)
    assert mounts_share(share, "--unmount-volumes")
    assert stacks.howbectl(f"stack rm -d -n {stacks.namespace('films')} films").exit_code == 0
    assert mounts_share(share)
