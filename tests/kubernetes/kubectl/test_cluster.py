"""The commands about nodes, the API, and kubectl itself."""

import re
from base64 import b64encode
from contextlib import contextmanager

import yaml

from h9s import pki
from h9s.api.access.certificate_requests import CLIENT_SIGNER
from tests.kubernetes.kubectl.cases import case
from tests.kubernetes.kubectl.manifests import config_map, manifest, pod_manifest
from tests.waiting import TIMEOUT_SECONDS, block_until


@contextmanager
def restored(kubectl):
    """Other tests need the nodes, also after a failure."""
    try:
        yield
    finally:
        kubectl("patch node n1 n2 -p 'spec: {unschedulable: false}'")


@case("cordon")
def test_cordon(kubectl):
    with restored(kubectl):
        kubectl("cordon -l kubernetes.io/hostname=n1")
        kubectl("cordon n2 --dry-run=server")
        assert re.findall(r"(\w+) +\S+SchedulingDisabled", kubectl("get nodes")) == ["n1"]


@case("uncordon")
def test_uncordon(kubectl):
    with restored(kubectl):
        kubectl("cordon n1")
        assert kubectl("uncordon n1") == "node/n1 uncordoned\n"
        assert "SchedulingDisabled" not in kubectl("get nodes")


@case("drain")
def test_drain(kubectl):
    kubectl("create -f -", pod_manifest())
    kubectl(f"label pod web drained={kubectl.namespace}")
    kubectl(f"wait pod web --for=condition=Ready --timeout={TIMEOUT_SECONDS:.0f}s")
    kubectl("create pdb web --selector=app=web --min-available=1")
    node = kubectl.field("pod web", ".spec.nodeName")
    drain = (
        f"drain {node} --pod-selector=drained={kubectl.namespace} --ignore-daemonsets --delete-emptydir-data"
    )
    with restored(kubectl):
        assert "--force" in kubectl.fails(drain)
        with kubectl.background(f"{drain} --force") as output:
            block_until(lambda: "disruption budget" in output())
        kubectl("delete pdb web")
        assert "pod/web evicted" in kubectl(
            f"{drain} --force --grace-period=1 --timeout={TIMEOUT_SECONDS:.0f}s"
        )
        assert (kubectl.names("pods"), kubectl.field(f"node {node}", ".spec.unschedulable")) == ([], "true")


@case("taint")
def test_taint(kubectl):
    value = '.spec.taints[?(@.key=="tier")].value'
    kubectl("taint node n1 tier=a:PreferNoSchedule")
    kubectl("taint node n1 tier=b:PreferNoSchedule --overwrite")
    assert kubectl.field("node n1", value) == "b"
    kubectl("taint node n1 tier-")
    assert kubectl.field("node n1", value) == ""


@case("certificate", "h9s signs only the client certificates of users.")
def test_certificate(kubectl):
    name = kubectl.namespace
    key, request = pki.make_csr(name)
    spec = {"request": b64encode(request).decode(), "signerName": CLIENT_SIGNER, "usages": ["client auth"]}
    for each in (name, f"{name}-no"):
        kubectl(
            "create -f -", manifest("certificates.k8s.io/v1", "CertificateSigningRequest", each, spec=spec)
        )
    kubectl(f"certificate deny {name}-no")
    kubectl(f"certificate approve {name}")
    block_until(lambda: "Approved,Issued" in kubectl(f"get csr {name}"))
    assert re.search("Status: +Denied", kubectl(f"describe csr {name}-no"))
    kubectl(f"create rolebinding a --clusterrole=view --user={name}")
    own = {
        "client-certificate-data": kubectl.field(f"csr {name}", ".status.certificate"),
        "client-key-data": b64encode(key).decode(),
    }
    config = yaml.safe_load((kubectl.home / "kubeconfig").read_text())
    config["users"].append({"name": "own", "user": own})
    kubectl.write("kubeconfig", yaml.safe_dump(config), mode=0o600)
    assert "serviceaccount/default" in kubectl("get serviceaccounts --user=own -o name")
    assert f'User "{name}" cannot list' in kubectl.fails("get secrets --user=own")
    kubectl(f"delete users/{name} csr/{name} csr/{name}-no")


def test_describe_node_shows_heartbeats(kubectls):
    for kubectl in kubectls:
        described = kubectl("describe node n1")
        assert re.search(r"HolderIdentity: +n1\n", described)
        assert not re.search(r"Failed to get lease|Jan 0001", described), described


@case("auth")
def test_auth(kubectl):
    assert kubectl("auth can-i create deployments -A") == "yes\n"
    assert "[*]" in kubectl("auth can-i --list")
    assert 'User "bob" cannot list resource "pods"' in kubectl.fails("get pods --as=bob")
    for verb in ("get", "list"):
        rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": [verb]}]
        metadata = {"name": "a", "namespace": kubectl.namespace}
        kubectl(
            "auth reconcile -f -",
            manifest("rbac.authorization.k8s.io/v1", "Role", "a", metadata=metadata, rules=rules),
        )
    assert kubectl.field("role a", ".rules[*].verbs[*]") == "get list"
    kubectl("create rolebinding a --role=a --user=bob")
    assert kubectl("auth can-i list pods --as=bob") == "yes\n"
    if kubectl.is_new:
        assert pki.ROLE_ADMIN in kubectl("auth whoami")


@case("explain", "Rarely used fields have a type, but no description.")
def test_explain(kubectl):
    assert "Starts Jobs on a schedule" in kubectl("explain cronjobs")
    containers = kubectl("explain deploy.spec.template.spec.containers")
    assert re.search(r"name\s+<string> -required-\s+A DNS label", containers)
    assert "fieldPath" in kubectl("explain pod.spec --recursive")
    assert "targetCPUUtilizationPercentage" in kubectl("explain hpa.spec --api-version=autoscaling/v1")
    assert "podCIDR" in kubectl("explain clusternetworks.spec")
    assert "does not exist" in kubectl.fails("explain pod.none")


@case("api-resources")
def test_api_resources(kubectl):
    apps = kubectl("api-resources --api-group=apps -o wide")
    assert re.search(r"deployments +deploy +apps/v1 +true +Deployment .*watch", apps)
    names = kubectl("api-resources --verbs=list --namespaced -o name").split()
    assert "nodes" not in names
    kubectl("create -f -", config_map())
    assert "configmap/settings" in kubectl(f"get {','.join(names)}")


@case("api-versions")
def test_api_versions(kubectl):
    assert {"v1", "apps/v1", "batch/v1beta1", "metrics.k8s.io/v1beta1"} < set(kubectl("api-versions").split())


@case("version")
def test_version(kubectl):
    assert kubectl.json("version")["serverVersion"]["gitVersion"].startswith("v1.37.0+h9s.")
    assert kubectl.json("version --client")["clientVersion"]["minor"] == ("37" if kubectl.is_new else "20")


@case("completion")
def test_completion(kubectl):
    assert "__start_kubectl" in kubectl("completion bash")
    if kubectl.is_new:
        assert "deployments.apps" in kubectl("__complete get depl").split()
        assert kubectl("__complete get node n").split()[:2] == ["n1", "n2"]


@case("config")
def test_config(kubectl):
    name = kubectl("config current-context").strip()
    assert kubectl("config get-contexts -o name").split() == [name]
    kubectl(f"config rename-context {name} other")
    kubectl("config use-context other")
    kubectl("config set-context --current --namespace=default")
    kubectl.write("flat", kubectl("config view --minify --flatten"))
    assert "kubernetes" in kubectl.names("services --kubeconfig=flat --context=other")


@case("kuberc")
def test_kuberc(kubectl):
    kubectl("kuberc set --section=defaults --command=get --option=output=name")
    assert "output" in kubectl("kuberc view")
    assert kubectl("get node n1") == "node/n1\n"


@case("plugin")
def test_plugin(kubectl):
    kubectl.write("bin/kubectl-first", f"#!/bin/sh\nexec '{kubectl.path}' get node n1 -o name\n", mode=0o755)
    kubectl.environment["PATH"] = str(kubectl.home / "bin")
    assert "kubectl-first" in kubectl("plugin list")
    assert kubectl("first") == "node/n1\n"
