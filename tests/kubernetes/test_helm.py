"""Helm 4 takes a release through its whole life."""

import shutil
from pathlib import Path

import pytest

from tests.kubernetes import tools
from tests.kubernetes.kubectl.manifests import IMAGE
from tests.kubernetes.programs import Kubectl, Program
from tests.waiting import block_until


@pytest.fixture
def helm(kubeconfig, namespace, tmp_path):
    shutil.copytree(Path(__file__).with_name("chart"), tmp_path / "chart")
    return Program(tools.helm(), tmp_path, kubeconfig, namespace)


@pytest.fixture
def kubectl(kubeconfig, namespace, tmp_path):
    return Kubectl(tools.kubectl(), tmp_path, kubeconfig, namespace)


def served(kubectl):
    return kubectl.run(f"get --raw /api/v1/namespaces/{kubectl.namespace}/services/web:80/proxy/").stdout


@pytest.mark.parametrize(
    "flags", ["--server-side=true --wait", "--server-side=false --wait=legacy"], ids=["helm 4", "as helm 3"]
)
def test_install_upgrade_rollback_test_and_uninstall(helm, kubectl, flags):
    release = f"shop ./chart --set image={IMAGE} {flags}"
    roles = f"role,rolebinding,clusterrole,clusterrolebinding --field-selector=metadata.name={helm.namespace}"
    check_a_dry_run_installs_nothing(helm, release)
    address = check_install_runs_the_hook_and_serves(helm, kubectl, flags, release, roles)
    check_upgrade_changes_the_release_and_keeps_its_address(helm, kubectl, release, address)
    check_rollback_after_a_failed_upgrade_restores_the_first_release(helm, kubectl, flags, release)
    check_uninstall_removes_the_release_and_runs_its_hook(helm, kubectl, roles)


def check_a_dry_run_installs_nothing(helm, release):
    assert 'nodes: "2"' in helm(f"install {release} --dry-run=server")
    assert helm.json("list") == []


def check_install_runs_the_hook_and_serves(helm, kubectl, flags, release, roles):
    helm(f"install {release}")
    # Helm 3 waits for the ReplicaSet. The Deployment's status follows in a later commit.
    assert kubectl.field("rs" if "legacy" in flags else "deploy", ".items[*].status.readyReplicas") == "1"
    block_until(lambda: kubectl.field("deploy web", ".status.readyReplicas") == "1")
    assert kubectl("logs job/migrate") == "revision 1\n"
    assert (len(kubectl.names(roles)), kubectl.names("pdb")) == (4, ["web"])
    block_until(lambda: served(kubectl) == "hello")
    return kubectl.field("service web", ".spec.clusterIP")


def check_upgrade_changes_the_release_and_keeps_its_address(helm, kubectl, release, address):
    helm(f"upgrade --install {release} --set greeting=welcome,budget=false")
    assert kubectl("logs job/migrate") == "revision 2\n"
    assert (kubectl.names("pdb"), kubectl.field("service web", ".spec.clusterIP")) == ([], address)
    block_until(lambda: served(kubectl) == "welcome")
    assert "page: welcome" in helm("test shop --logs")


def check_rollback_after_a_failed_upgrade_restores_the_first_release(helm, kubectl, flags, release):
    assert "pre-upgrade hooks failed" in helm.fails(f"upgrade {release} --set-string migration=false")
    helm(f"rollback shop 1 {flags}")
    block_until(lambda: served(kubectl) == "hello")
    assert kubectl.names("pdb") == ["web"]
    assert [each["status"] for each in helm.json("history shop")] == [
        "superseded",
        "superseded",
        "failed",
        "deployed",
    ]
    assert helm.json("get values shop") == {"image": IMAGE}
    assert "UP-TO-DATE" in helm("status shop")


def check_uninstall_removes_the_release_and_runs_its_hook(helm, kubectl, roles):
    helm("uninstall shop --wait")
    assert kubectl.names(roles) == kubectl.names("deploy,service,pdb,secret") == []
    assert "uninstalled" in kubectl.names("cm")


def test_the_chart_of_helm_create_installs_and_meets_other_managers(helm, kubectl):
    helm("create starter")
    release = "starter ./starter --set replicaCount=0,ingress.enabled=true"
    helm(f"install {release}")
    assert kubectl.names("deploy,service,ingress") == ["starter"] * 3
    kubectl("set image deploy/starter starter=other")
    assert 'conflict with "kubectl-set"' in helm.fails(f"upgrade {release}")
    helm(f"upgrade {release} --force-conflicts")
    assert kubectl.field("deploy starter", ".spec.template.spec.containers[0].image").startswith("nginx")


def test_a_chart_for_a_later_kubernetes_is_refused(helm):
    helm.write("later/Chart.yaml", "{apiVersion: v2, name: later, version: 1.0.0, kubeVersion: '>=1.38.0'}")
    assert "incompatible with Kubernetes v1.37.0" in helm.fails("install later ./later")
