"""Pod Security admission and confined namespaces. The messages for Kubernetes' fields are those of 1.34."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from aiohttp import web
from google.protobuf.json_format import ParseDict

from h9s._pb import core_pb2, network_pb2, networking_pb2, rbac_pb2, services_pb2
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.client import operations
from h9s.errors import ForbiddenError, InvalidError
from h9s.gateway.responses import add_warnings
from h9s.kubelet.containers.security_context import non_root_problem
from h9s.kubelet.runtime.configs import Security
from h9s.machine.checks.editors import Access, editor_findings
from tests.builders.metadata import meta, namespace
from tests.builders.pods import pod
from tests.builders.workloads import replica_set
from tests.unit.apiserver.support import Cluster, CommitPath, virtual

ENFORCE = "pod-security.kubernetes.io/enforce"
CONFINED = {"h9s.io/confined": "true"}
PRIVILEGED = (
    'PodSecurity "baseline:latest": privileged (container "main" must not set '
    "securityContext.privileged=true)"
)


def world_with(labels, **fields):
    world = CommitPath("bank")
    world.commit(operations.create(namespace("default", labels=labels, **fields)))
    return world


def privileged(name="web"):
    made = pod(name)
    made.spec.containers[0].security_context.privileged = True
    return made


def refusal(world, operation):
    with pytest.raises(ForbiddenError) as raised:
        world.commit(operation)
    return raised.value.message


def ingress(host, ns="default"):
    return ParseDict({"spec": {"rules": [{"host": host}]}}, networking_pb2.Ingress(metadata=meta("web", ns)))


def balancer(port, ns="default", **spec):
    spec = {"type": "LoadBalancer", "ports": [{"port": port}], **spec}
    return ParseDict({"spec": spec}, services_pb2.Service(metadata=meta("web", ns)))


@pytest.mark.parametrize("labels", [{ENFORCE: "baseline"}, CONFINED, {ENFORCE: "privileged", **CONFINED}])
def test_a_pod_is_refused_and_a_template_gets_a_warning(labels):
    world = world_with(labels)
    assert (
        refusal(world, operations.create(privileged())) == f'pods "web" is forbidden: violates {PRIVILEGED}'
    )
    workload = replica_set()
    workload.spec.template.spec.CopyFrom(privileged().spec)
    (warning,) = world.decide(operations.create(workload)).warnings
    assert warning.message == f"would violate {PRIVILEGED}"


def test_a_version_has_the_rules_of_its_time():
    world = world_with({ENFORCE: "restricted", f"{ENFORCE}-version": "v1.7"})
    assert refusal(world, operations.create(pod())).endswith(
        '"restricted:v1.7": runAsNonRoot != true (pod or container "main" must set '
        "securityContext.runAsNonRoot=true)"
    )


@pytest.mark.parametrize(
    "labels", [{ENFORCE: "strikt"}, {f"{ENFORCE}-version": "1.2"}, {"h9s.io/confined": "1"}]
)
def test_a_misspelt_label_is_refused(labels):
    with pytest.raises(InvalidError, match="Invalid value"):
        world_with(labels)


def test_older_pods_are_named_and_can_be_labelled_but_get_no_other_image():
    world = CommitPath()
    old, _ = world.commit(operations.create(privileged("a")), operations.create(privileged("b")))
    stricter = operations.update(namespace("default", labels={ENFORCE: "baseline"}))
    decided: Any = world.decide(stricter)
    assert [each.message for each in decided.warnings] == [
        'existing pods in namespace "default" violate the new PodSecurity enforce level "baseline:latest"',
        "a (and 1 other pod): privileged",
    ]
    world.commit(stricter)
    old.metadata.labels["a"] = "b"
    old = world.commit_one(operations.update(old))
    old.spec.containers[0].image = "other:1"
    assert PRIVILEGED in refusal(world, operations.update(old))


@pytest.mark.parametrize("prefix", ["", "main.container."])
@pytest.mark.parametrize(
    ("name", "fine", "wrong"),
    [
        ("devices", "", "/dev/null:/dev/x:r"),
        ("ulimits", "nofile=1024:2048,core=-1", "nofile=1:2,memlock=0:-1"),
        ("tmpfs", "/run:size=64m,noexec\n/tmp", "/run:rshared"),
        ("user", "1000:root", "root"),
        ("user", "1000", "00:5"),
    ],
)
def test_own_annotations_are_judged_on_a_running_pod_too(prefix, name, fine, wrong):
    world = world_with({ENFORCE: "restricted", f"{ENFORCE}-version": "v1.0"})
    key = f"{prefix}h9s.io/{name}"
    made = pod(annotations={key: fine})
    made.spec.security_context.run_as_non_root = True
    made = world.commit_one(operations.create(made))
    made.metadata.annotations[key] = wrong
    assert f'annotation "{key}" must not' in refusal(world, operations.update(made))


@pytest.mark.parametrize("key", ["h9s.io/dns", "main.container.h9s.io/dns"])
def test_only_a_confined_namespace_keeps_the_node_from_asking_a_pods_name_servers(key):
    asking = operations.create(pod(annotations={key: "192.0.2.1"}))
    world_with({ENFORCE: "baseline"}).commit(asking)
    world = world_with(CONFINED)
    assert f'annotation "{key}" must not be set' in refusal(world, asking)
    made = world.commit_one(operations.create(pod()))
    made.metadata.annotations[key] = "192.0.2.1"
    assert f'annotation "{key}" must not be set' in refusal(world, operations.update(made))


@pytest.mark.parametrize("user", ["root", "0", "app", "+0", str(2**32), "9" * 30])
def test_a_node_starts_no_user_that_may_be_root(user):
    assert "runAsNonRoot is set" in non_root_problem(Security(non_root=True), user)


@pytest.mark.parametrize(("count", "length"), [(1, 600), (7, 256)])
def test_warnings_are_cut_only_if_they_are_long_together(count, length):
    response = web.Response()
    add_warnings(response, [str(number) * 600 for number in range(count)])
    assert response.headers["Warning"] == f'299 - "{"0" * length}"'


def test_an_ephemeral_container_is_judged():
    world = world_with(CONFINED)
    made = world.commit_one(operations.create(pod()))
    made.spec.ephemeral_containers.add(name="main2", image="a:1", security_context={"privileged": True})
    assert 'privileged (container "main2"' in refusal(world, operations.update(made))


@virtual
async def test_the_audit_log_gets_the_violations_of_each_operation():
    cluster, recorded = Cluster(), []
    await cluster.commit(
        operations.create(namespace("default", labels={"pod-security.kubernetes.io/audit": "baseline"}))
    )

    class Log:
        def record_commit(self, caller, request, result, of_operations, annotations):
            recorded.append(of_operations)

    cluster.committer._audit = Log()  # type: ignore[assignment]
    await cluster.commit(operations.create(pod("a")), operations.create(privileged()))
    assert recorded == [{1: {"pod-security.kubernetes.io/audit-violations": f"would violate {PRIVILEGED}"}}]


def test_a_confined_namespace_takes_no_traffic_of_others():
    world = world_with(CONFINED)
    world.commit(operations.create(ingress("bank.example.com", "bank")))
    for made, why in (
        (ingress("bank.example.com"), "belongs to another namespace"),
        (ingress("*.example.com"), "is not reserved"),
        (ingress(""), "must name its host"),
    ):
        assert why in refusal(world, operations.create(made))
    world.commit(operations.create(ingress("shop.example.com")))


def test_hosts_that_are_set_aside_are_the_only_ones():
    world = world_with(CONFINED, annotations={"h9s.io/ingress-hosts": "*.shop.example.com"})
    assert "is not reserved" in refusal(world, operations.create(ingress("a.example.com")))
    world.commit(operations.create(ingress("a.shop.example.com")))


def test_a_confined_namespace_has_only_its_own_and_the_listed_sign_in_services_asked():
    shared = "http://authelia.auth.svc.cluster.local/api/authz/auth-request"
    world = world_with(CONFINED, annotations={"h9s.io/auth-urls": f"https://sso.example/check, {shared}"})

    def asking(url, number=0):
        made = ingress("shop.example.com")
        made.metadata.name = f"site-{number}"
        made.metadata.annotations["nginx.ingress.kubernetes.io/auth-url"] = url
        return operations.create(made)

    for url in (f"{shared}/x", "http://db.bank.svc/", "http://127.0.0.1:9/", "https://other.example/check"):
        assert "h9s.io/auth-urls" in refusal(world, asking(url))
    assert "h9s.io/auth-urls" in refusal(world, asking("http://sso.default.svc.corp.example/"))
    assert "expected an HTTP or HTTPS URL" in refusal(world, asking("http://a.default.svc@db.bank.svc/"))
    own = ("http://sso.default.svc:4180/x", "https://$host/oauth2/auth", "https://shop.example.com/x")
    for number, url in enumerate([shared, *own]):
        world.commit(asking(url, number))


def test_annotations_that_are_added_later_do_not_aim_the_question_elsewhere():
    shared = "https://sso.example/check"
    world = world_with(CONFINED, annotations={"h9s.io/auth-urls": shared})
    world.commit(operations.create(ingress("shop.example.com")))

    def annotate(**values):
        made = ingress("shop.example.com")
        for name, value in values.items():
            made.metadata.annotations[f"nginx.ingress.kubernetes.io/auth-{name}"] = value
        return operations.update(made)

    assert "h9s.io/auth-urls" in refusal(world, annotate(url="http://db.bank.svc/"))
    world.commit(annotate(url=shared))
    assert "GET or HEAD" in refusal(world, annotate(url=shared, method="DELETE"))
    recipe = '# Authentik\nproxy_set_header X-Forwarded-Host $http_host;\nproxy_set_header Content-Length "";'
    for header in ("Host $host", "X-Forwarded-For 10.0.0.1", "X-Forwarded-Host $host.example", "X-Other a"):
        snippet = f"{recipe} proxy_set_header {header};"
        assert "auth-snippet may" in refusal(world, annotate(url=shared, snippet=snippet))
        world.commit(annotate(url="http://sso.default.svc/", snippet=snippet, method="POST"))
    world.commit(annotate(url=shared, snippet=recipe, method="GET"))


def test_of_two_claims_at_once_only_one_is_applied():
    world = world_with(CONFINED)
    world.commit(operations.create(namespace("shop", labels=CONFINED)))
    first, second = (
        world.decided(operations.create(ingress("a.example.com", ns))) for ns in ("default", "shop")
    )
    assert world.apply(first).failure is None
    assert world.apply(second).failure is not None


def test_a_confined_namespace_takes_no_addresses_or_ports_of_others():
    world = world_with(CONFINED)
    network = network_pb2.ClusterNetwork(metadata=meta("cluster"))
    world.commit(operations.create(network), caller=SYSTEM)
    world.commit(operations.create(balancer(8080, "bank")))
    for made, why in (
        (balancer(9000, external_ips=["203.0.113.1"]), "externalIPs"),
        (balancer(443), "is not for load balancers"),
        (balancer(30080), "is not for load balancers"),
        (balancer(8080), "belongs to another namespace"),
    ):
        assert why in refusal(world, operations.create(made))
    at_nodes = world.commit_one(operations.create(balancer(9000)))
    network.spec.load_balancer_addresses.append("192.0.2.0/28")
    world.commit(operations.update(network))
    at_nodes.spec.ports[0].port = 443
    assert "is not for load balancers" in refusal(world, operations.update(at_nodes))
    at_nodes.spec.load_balancer_ip = "192.0.2.1"
    world.commit(operations.update(at_nodes))


def test_doctor_names_editors_who_are_root_on_the_nodes():
    def binding(ns, kind, name, **subject):
        role: Any = {"kind": "ClusterRole", "name": "edit"}
        subjects: Any = [{"kind": kind, "name": name, **subject}]
        return rbac_pb2.RoleBinding(metadata=meta(name, ns), role_ref=role, subjects=subjects)

    rule: Any = {"verbs": ["create"], "api_groups": ["apps"], "resources": ["deployments"]}
    access = Access(
        [namespace("open"), namespace("safe", labels=CONFINED), namespace("ci", labels=CONFINED)],
        [rbac_pb2.ClusterRole(metadata=meta("edit"), rules=[rule])],
        [
            binding("open", "ServiceAccount", "robot", namespace="ci"),
            binding("safe", "User", "alice"),
            binding("ci", "Group", "builders"),
        ],
    )
    assert [finding.cause.partition(": ")[2] for finding in editor_findings(access, [core_pb2.Node()])] == [
        "Group builders, who can act as a service account with such permissions in the namespace ci",
        "ServiceAccount ci/robot, who can run privileged pods in the namespace open",
    ]
    for group in ("system:serviceaccounts", "system:authenticated"):
        wide = replace(access, bindings=[binding("open", "Group", group), binding("safe", "User", "alice")])
        assert "User alice, who can act as a service account" in str(list(editor_findings(wide, [])))


@pytest.mark.parametrize(
    ("signer", "resource", "ns", "is_named"),
    [
        ("kubernetes.io/kube-apiserver-client", "certificatesigningrequests/approval", "", True),
        ("kubernetes.io/*", "*", "", True),
        ("example.com/*", "*", "", False),
        ("kubernetes.io/*", "certificatesigningrequests", "", False),
        ("kubernetes.io/*", "*", "shop", False),
    ],
)
def test_doctor_names_who_may_approve_the_certificates_of_users(signer, resource, ns, is_named):
    group = {"api_groups": ["certificates.k8s.io"]}
    rules: Any = [
        group | {"verbs": ["patch"], "resources": [resource]},
        group | {"verbs": ["approve"], "resources": ["signers"], "resource_names": [signer]},
    ]
    bound: Any = {
        "role_ref": {"kind": "ClusterRole", "name": "approver"},
        "subjects": [{"kind": "User", "name": "alice"}, {"kind": "Group", "name": "system:masters"}],
    }
    binding = (rbac_pb2.RoleBinding if ns else rbac_pb2.ClusterRoleBinding)(metadata=meta("a", ns), **bound)
    access = Access([], [rbac_pb2.ClusterRole(metadata=meta("approver"), rules=rules)], [binding])
    named = "effectively able to act as any user: User alice, who can approve CertificateSigningRequests"
    assert [finding.cause for finding in editor_findings(access, [])] == [named] * is_named
