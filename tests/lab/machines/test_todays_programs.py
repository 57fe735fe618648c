"""Pods and Ingresses on a host whose Docker, containerd and resolver are set up as on newer systems."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.slowness import scaled
from tests.backup_targets import PASSWORD, quick_target
from tests.builders.pods import pod_document
from tests.lab.machines import notes
from tests.lab.machines.objects import wait_for
from tests.lab.machines.support import installed_laboratory
from tests.waiting import TIMEOUT_SECONDS

HOST = "h1"
GPU = "GPU-5f0c"
#: More than two files of a log.
LINES = 200_000
DAEMON = {
    "features": {"cdi": True},
    "log-opts": {"max-size": "1m", "max-file": "2", "compress": "true", "mode": "non-blocking"},
}
CDI = {
    "cdiVersion": "0.5.0",
    "kind": "nvidia.com/gpu",
    "devices": [{"name": GPU, "containerEdits": {"env": ["CAME_THROUGH=cdi"]}}],
}
#: The unit of containerd 2 leaves the soft limit at systemd's 1,024.
SETUP = f"""
mkdir -p /etc/docker /etc/cdi /etc/systemd/system/containerd.service.d
printf '[Service]\\nLimitNOFILE=1024:8192\\n' >/etc/systemd/system/containerd.service.d/limit.conf
echo '{json.dumps(DAEMON)}' >/etc/docker/daemon.json
echo '{json.dumps(CDI)}' >/etc/cdi/nvidia.json
printf '#!/bin/sh\\necho "GPU 0: T4 (UUID: {GPU})"\\n' >/usr/local/bin/nvidia-smi
echo '192.0.2.7 nas printer' >>/etc/hosts
chmod +x /usr/local/bin/nvidia-smi
systemctl daemon-reload
systemctl restart containerd docker
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[BareLaboratory]:
    with installed_laboratory(hosts=1) as lab:
        lab.run(HOST, "sh", "-ec", SETUP, timeout=TIMEOUT_SECONDS)
        lab.run(HOST, "h9s", "server", "--install", "--ingress", timeout=scaled(180))
        pods = [
            script_pod("idle", "ulimit -n; echo $CAME_THROUGH; sleep 86400", {"nvidia.com/gpu": 1}),
            script_pod("chatty", f"seq {LINES} | sed 's/^/{'x' * 44}/'"),
            script_pod(
                "survivor",
                "(echo 1000 >/proc/self/oom_score_adj; exec tail /dev/zero); echo $?; sleep 1",
                {"memory": "32Mi"},
            ),
        ]
        lab.run(HOST, "howbectl", "apply", "-f", "-", text="\n---\n".join(map(json.dumps, pods)))
        wait_for(lab, HOST, "condition=Ready", "pod/idle")
        yield lab


def script_pod(name: str, script: str, limits: dict[str, Any] | None = None) -> dict[str, Any]:
    container = {
        "name": "main",
        "image": "busybox",
        "imagePullPolicy": "Never",
        "command": ["sh", "-c", script],
        "resources": {"limits": limits or {}},
    }
    return pod_document(name, container, restartPolicy="Never")


def howbectl(lab: BareLaboratory, *words: str) -> str:
    return lab.run(HOST, "howbectl", *words, timeout=TIMEOUT_SECONDS)


def in_pod(lab: BareLaboratory, script: str) -> str:
    return howbectl(lab, "exec", "idle", "--", "sh", "-c", script)


def await_success(lab: BareLaboratory, name: str) -> None:
    wait_for(lab, HOST, "jsonpath={.status.phase}=Succeeded", f"pod/{name}")


def test_a_container_and_its_commands_get_all_open_files_and_the_gpu_through_cdi(lab):
    assert (
        lab.run(HOST, "docker", "run", "--rm", "--network=none", "busybox", "sh", "-c", "ulimit -n").strip()
        == "1024"
    )
    assert in_pod(lab, "ulimit -Sn; ulimit -Hn").split() == ["8192", "8192"]
    assert howbectl(lab, "logs", "idle").split() == ["8192", "cdi"]


def test_a_pod_gets_no_answer_that_systemd_resolved_makes_up(lab):
    assert "127.0.0.53" in lab.run(HOST, "cat", "/etc/resolv.conf")
    assert lab.address(HOST) in in_pod(lab, f"nslookup -type=a {HOST}.")
    assert "192.0.2.7" in in_pod(lab, "nslookup -type=a nas.")
    assert "NXDOMAIN" in in_pod(lab, "nslookup -type=a unknown. || true")


def test_a_short_name_is_found_though_systemd_resolved_is_a_second_late(lab):
    # It goes on a second after the question has reached its socket.
    stall = (
        "systemctl kill --signal=STOP systemd-resolved\n"
        "howbectl exec idle -- nslookup -type=a printer. & asking=$!\n"
        "until ss -Hlun src 127.0.0.53 | grep -qE '^UNCONN +[1-9]'; do sleep 0.05; done\n"
        "sleep 1; systemctl kill --signal=CONT systemd-resolved; wait $asking"
    )
    assert "192.0.2.7" in lab.run(HOST, "sh", "-ec", stall, timeout=TIMEOUT_SECONDS)


def test_a_rotated_log_is_whole(lab):
    await_success(lab, "chatty")
    assert int(lab.run(HOST, "sh", "-c", "howbectl logs chatty | wc -l", timeout=TIMEOUT_SECONDS)) == LINES


def test_a_pod_that_outlives_a_killed_child_has_completed(lab):
    await_success(lab, "survivor")
    assert "137" in howbectl(lab, "logs", "survivor").split()
    assert "Completed" in howbectl(lab, "get", "pod", "survivor")


def test_ingresses_return_on_both_families_when_port_80_is_free_again(lab):
    def await_condition(status: str) -> None:
        wait_for(lab, HOST, f"condition=IngressControllerReady={status}", f"node/{HOST}")

    await_condition("True")
    # The other program takes the port in the second before HAProxy is started again.
    take_port = (
        "import os, signal, socket, sys, time\n"
        "os.kill(int(open(sys.argv[1]).read()), signal.SIGTERM)\n"
        "while True:\n"
        "    try: held = socket.create_server(('', 80)); signal.pause()\n"
        "    except OSError: time.sleep(0.01)\n"
    )
    pid_file = lab.run(HOST, "find", "/var/lib/h9s", "-name", "haproxy.pid").strip()
    lab.run(HOST, "systemd-run", "--unit=other", "python3", "-c", take_port, pid_file)
    await_condition("False")
    assert "port 80 is already in use" in howbectl(lab, "describe", "node", HOST)
    lab.run(HOST, "systemctl", "stop", "other")
    await_condition("True")
    for address in ("127.0.0.1", "[::1]"):
        assert "nothing here" in lab.run(HOST, "curl", "--silent", f"http://{address}/")


def test_a_backup_on_a_target_brings_all_back_before_a_pod_starts(lab: BareLaboratory):
    """The last test: it replaces the cluster. test_backups.py has the whole story."""

    def shell(script: str, text: str = "") -> str:
        return lab.run(HOST, "sh", "-ec", script, text=text, timeout=scaled(300))

    quick_target(lab.machine(HOST).path("/mnt/target"))
    target = "/mnt/target --password-file /root/pw"
    shell("cat >/root/pw", PASSWORD)
    shell(f"howbectl delete pod idle --grace-period=1 --wait=false {notes.LOAD_IMAGE}")
    shell("howbectl apply -f -", notes.MANIFESTS)
    shell(f"howbectl backup target add away {target} --trial-days 0 --schedule never {notes.WRITE}")
    shell("howbectl backup create monday; systemctl disable h9s")
    lab.lose_power(HOST)
    lab.start_host(HOST)
    shell(f"docker rm --force $(docker ps --all --quiet); docker rmi {notes.IMAGE}")
    shell("rm -r /var/lib/h9s /etc/h9s /srv/notes /srv/starts")
    shell(f"h9s server --install --restore {target}; howbectl backup restore monday --lost")
    assert notes.await_answer(lab, HOST) == notes.WHOLE
    assert shell(f"cat {notes.STARTS}") == notes.WHOLE
