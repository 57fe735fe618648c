"""Kubernetes' own scheduler places the pods that name it, with the roles that its manifests bind."""

import json
import subprocess

import yaml

from cluster.slowness import scaled
from tests.kubernetes import tools
from tests.kubernetes.kubectl.manifests import pod_manifest
from tests.kubernetes.programs import Kubectl
from tests.waiting import block_until


def test_kube_scheduler_binds_pods_and_reports(kubeconfig, namespace, tmp_path):
    kubectl = Kubectl(tools.kubectl(), tmp_path, kubeconfig, namespace)
    kubectl("create serviceaccount second")
    bindings = {f"{namespace}-{role}": f"system:{role}" for role in ("kube-scheduler", "volume-scheduler")}
    for name, role in bindings.items():
        kubectl(f"create clusterrolebinding {name} --clusterrole={role} --serviceaccount={namespace}:second")
    access = yaml.safe_load(kubeconfig.read_text())
    for user in access["users"]:
        user["user"] = {"token": kubectl("create token second").strip()}
    configuration = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": str(kubectl.write("access", json.dumps(access)))},
        "leaderElection": {"resourceNamespace": namespace},
        "profiles": [{"schedulerName": "second"}],
    }
    for name, node in (("fits", "n2"), ("waits", "none")):
        document = yaml.safe_load(pod_manifest())
        document["metadata"]["name"] = name
        document["spec"] |= {"schedulerName": "second", "nodeSelector": {"kubernetes.io/hostname": node}}
        kubectl("create -f -", json.dumps(document))
    path, log = kubectl.write("configuration", json.dumps(configuration)), tmp_path / "log"
    command = [str(tools.control_plane() / "kube-scheduler"), f"--config={path}", "--secure-port=0"]

    def reasons() -> set[str]:
        return {each["reason"] for each in kubectl.json("get events --field-selector=source=second")["items"]}

    with log.open("w") as output, subprocess.Popen(command, stderr=output) as scheduler:
        try:
            block_until(
                lambda: scheduler.poll() is not None or reasons() >= {"Scheduled", "FailedScheduling"}
            )
            assert scheduler.poll() is None, log.read_text()
            kubectl("wait pod waits --for=condition=PodScheduled=false")
            assert "didn't match Pod's node affinity" in kubectl.field("pod waits", ".status.conditions[*]")
            kubectl(f"wait pod fits --for=condition=Ready --timeout={scaled(120):.0f}s")
            assert kubectl.field("pod fits", ".spec.nodeName") == "n2"
            times = ("lease kube-scheduler", ".spec.renewTime")
            first = kubectl.field(*times)
            block_until(lambda: kubectl.field(*times) > first)
            assert not [line for line in log.read_text().splitlines() if "Failed to watch" in line]
        finally:
            scheduler.kill()
            kubectl(f"delete clusterrolebinding {' '.join(bindings)}")
