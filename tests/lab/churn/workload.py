"""Three servers with short limits, and the round of work that they repeat."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from cluster.lab.bare.four_machines import SERVERS, join_commands, open_client
from cluster.lab.bare.laboratory import BareLaboratory
from h9s._pb.core_pb2 import Pod
from h9s.client import operations
from h9s.machine_parts.layout import Layout
from tests.backup_programs import conda_program
from tests.backup_targets import PASSWORD, quick_target
from tests.kubernetes import tools
from tests.waiting import TIMEOUT_SECONDS, block_until

#: These limits are reached within the first third of the run.
EVENT_SECONDS, HISTORY_KIB, RECENT_HISTORY_KIB, AUDIT_KIB, SYSTEM_JOURNAL_KIB = 120, 512, 256, 32, 4096
_APISERVER = f"""
historyMaxBytes: {HISTORY_KIB << 10}
historyInMemoryBytes: {RECENT_HISTORY_KIB << 10}
audit: {{maxBytes: {(AUDIT_KIB << 10) // 2}, maxFiles: 2}}
"""
_COMPOSE = """
services:
  app:
    image: busybox
    pull_policy: never
    stop_grace_period: 0s
    command: [sh, -c, "head -c 200000 /dev/urandom >/data/file; exec sleep 1d"]
    ports: ["%(port)d:80"]
    volumes: ["data:/data"]
    configs: [edition]
volumes: {data: }
configs: {edition: {content: "%(number)d"}}
"""
_WAIT = f"--timeout={TIMEOUT_SECONDS:.0f}s"


def _run(lab: BareLaboratory, host: str, script: str, text: str = "") -> str:
    return lab.run(host, "sh", "-ec", script, text=text, timeout=2 * TIMEOUT_SECONDS)


def form_cluster(lab: BareLaboratory) -> None:
    """Start three servers with the Ingress, and shorten their limits as a user would."""
    layout, command = Layout(), "h9s server --install --ingress"
    for host in SERVERS:
        shutil.copy(tools.kubectl(), lab.machine(host).path("/usr/local/bin/kubectl"))
        journal = f"[Journal]\nSystemMaxUse={SYSTEM_JOURNAL_KIB}K\n"
        _run(lab, host, "cat >/etc/systemd/journald.conf; systemctl restart systemd-journald", journal)
        _run(lab, host, "journalctl --rotate --vacuum-size=1")
        said = _run(lab, host, command)
        if host == SERVERS[0]:
            command, _ = join_commands(said)
        _run(lab, host, f"cat >>{layout.apiserver_config}", _APISERVER)
        _run(lab, host, f"cat >>{layout.environment}", f"H9S_EVENT_TTL={EVENT_SECONDS}s\n")
        _run(lab, host, "systemctl restart h9s; h9s server --install")


def add_backup_target(lab: BareLaboratory, folder: Path) -> None:
    """Let the neighbour serve this folder, and make it the cluster's target."""
    address = f"{lab.topology.neighbour_address}:8000"
    command = [
        conda_program("rclone"),
        "serve",
        "restic",
        quick_target(folder),
        "--config=",
        "--addr",
        address,
    ]
    lab.neighbour.start_process(list(map(str, command)), log=folder.with_suffix(".log"), environment={})
    block_until(lambda: address in lab.neighbour.run(["ss", "-ltn"]))
    add = f"howbectl backup target add nas rest:http://{address}/ --schedule never --trial-days 0"
    _run(lab, SERVERS[0], f"cat >/root/password; {add} --password-file /root/password", PASSWORD)


async def fill_caches(lab: BareLaboratory) -> None:
    """Write 4,200 versions of pods that never run. The apiservers cache up to 4,096, which no setting
    changes, and which the rounds alone would need the whole run to reach."""
    async with open_client(lab) as client:
        await client.commit([operations.create(_idle_pod(number)) for number in range(20)])
        for version in range(210):
            pods = (await client.list(Pod, "default", label_selector="idle")).items
            for pod in pods:
                pod.spec.containers[0].image = f"{pod.metadata.name}:{version}"
            await client.commit([operations.update(pod) for pod in pods], timeout=TIMEOUT_SECONDS)
        await client.commit([operations.delete(pod) for pod in pods])


def _idle_pod(number: int) -> Pod:
    pod = Pod()
    pod.metadata.namespace, pod.metadata.name = "default", f"idle-{number}"
    pod.metadata.labels["idle"] = "true"
    pod.spec.scheduler_name = "nobody"
    # The variables stand in for the volumes and the status of a pod that runs.
    container = pod.spec.containers.add(name="idle", image="idle")
    for index in range(40):
        container.env.add(name=f"VARIABLE_{index}", value="some value")
    return pod


def run_round(lab: BareLaboratory, number: int) -> None:
    """Start six pods, use them, make a backup, and remove what is new. Only one stack stays, which each round
    updates, and the newest backup. Rounds count from 0."""
    name, host = f"round-{number}", SERVERS[number % len(SERVERS)]

    def howbectl(words: str, text: str = "") -> str:
        return _run(lab, host, f"howbectl --request-timeout={TIMEOUT_SECONDS:.0f}s {words}", text)

    manifests = Path(__file__).with_name("round.yaml").read_text().replace("ROUND", name)
    howbectl("apply -f -", manifests)
    howbectl(f"stack deploy -c - --detach {name}", _COMPOSE % {"port": 9001 + number, "number": number})
    howbectl(f"stack deploy -c - {_WAIT} lasting", _COMPOSE % {"port": 9000, "number": number})
    howbectl(f"rollout status -n {name} deployment/app {_WAIT}")
    howbectl(f"rollout status daemonset/{name} {_WAIT}")
    howbectl(f"wait --for=condition=Complete job/{name} {_WAIT}")
    for pod in json.loads(howbectl(f"get pods -l app={name} -o json"))["items"]:
        _use_pod(lab, pod["spec"]["nodeName"], pod["metadata"]["name"], name)
    howbectl(f"backup create backup-{number}")
    howbectl(f"delete -f - --cascade=foreground {_WAIT}", manifests)
    howbectl(f"stack rm --volumes {name} {_WAIT}")
    howbectl(f"delete namespace {name} --ignore-not-found {_WAIT}")
    if number:
        howbectl(f"backup rm backup-{number - 1}")


def _use_pod(lab: BareLaboratory, host: str, pod: str, name: str) -> None:
    """Use the Ingress, the gateway and the howbelet of the pod's host."""
    request = f"curl --silent --header 'Host: {name}.test' http://{lab.address(host)}/"
    block_until(lambda: _run(lab, host, request) == name)
    kubectl = f"kubectl --kubeconfig={Layout().kubeconfig}"
    assert _run(lab, host, f"{kubectl} exec {pod} -- cat /secret/word") == name
    assert _run(lab, host, f"{kubectl} logs {pod}").strip() == name
