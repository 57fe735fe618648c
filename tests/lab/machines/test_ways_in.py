"""What a neighbour reaches, with each firewall and over WireGuard; and a worker behind NAT."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from cluster.lab.bare.firewalls import Firewall, enable_firewall
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.machines import MachineError
from h9s.concurrency.waiting import wait_until
from tests.conftest import ROOT
from tests.lab.machines.support import installed_laboratory
from tests.waiting import TIMEOUT_SECONDS, expiring

#: The columns of the manual's table.
HOSTS = {"no firewall": "h1", "ufw": "h2", "firewalld": "h3"}
BEHIND_NAT = "h4"
#: How many seconds a request waits where there may be no answer.
ATTEMPT = str(expiring(2))
APPLICATION = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox
        imagePullPolicy: Never
        command: [sh, -c, 'mkdir -p /www; hostname | tee /www/index.html; exec httpd -f -p 8080 -h /www']
        ports:
        - {containerPort: 8080, hostPort: 5432, hostIP: 127.0.0.1}
        - {containerPort: 8080, hostPort: 8000}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 8001, targetPort: 8080, nodePort: 30080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 8001}}}}
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[BareLaboratory]:
    with installed_laboratory(hosts=3, far=1, nat=True) as lab:
        yield lab


def table_of_page() -> dict[str, dict[str, bool]]:
    """Whether each way in answers, by host."""
    section = (ROOT / "docs/networking/firewalls.md").read_text().partition("## What others reach")[2]
    lines = section.partition("\n\n| ")[2].partition("\n\n")[0].splitlines()
    (_, *columns), _, *rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in lines)
    return {HOSTS[name]: {row[0]: row[n] == "yes" for row in rows} for n, name in enumerate(columns, 1)}


def pods(lab: BareLaboratory) -> dict[str, tuple[str, str]]:
    """Name and address of the running pod on each node."""
    found = json.loads(lab.run("h1", "howbectl", "get", "pods", "-l", "app=web", "-o", "json"))["items"]
    return {
        pod["spec"]["nodeName"]: (pod["metadata"]["name"], pod["status"]["podIP"])
        for pod in found
        if pod["status"].get("phase") == "Running"
    }


@contextmanager
def routed(lab: BareLaboratory, name: str) -> Iterator[None]:
    """The neighbour routes the cluster's ranges, and even 127.0.0.1, to a host."""
    routes = [f"{to} via {lab.address(name)}" for to in ("10.244.0.0/16", "10.96.0.0/16", "127.0.0.1")]
    begin = ["sysctl -qw net.ipv4.conf.all.route_localnet=1", "ip address del 127.0.0.1/8 dev lo"]
    lab.neighbour.run(["sh", "-ec", "; ".join([*begin, *(f"ip route add {one}" for one in routes)])])
    try:
        yield
    finally:
        end = [*(f"ip route del {one}" for one in routes), "ip address add 127.0.0.1/8 dev lo"]
        lab.neighbour.run(["sh", "-ec", "; ".join(end)])


def answers(lab: BareLaboratory, target: str) -> bool:
    try:
        if target.endswith(":53"):
            lab.neighbour.run(["timeout", ATTEMPT, "bash", "-c", f"</dev/tcp/{target.replace(':', '/')}"])
        else:
            lab.neighbour.run(["curl", "--fail", "--silent", "--noproxy", "*", "--max-time", ATTEMPT, target])
    except MachineError:
        return False
    return True


def ways_in(lab: BareLaboratory, name: str) -> dict[str, bool]:
    node = lab.address(name)
    service = lab.run("h1", "howbectl", "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}").strip()
    targets = {
        "node port": f"{node}:30080",
        "load balancer": f"{node}:8001",
        "Ingress": f"{node}:80",
        "`hostPort`": f"{node}:8000",
        "`hostPort` at 127.0.0.1, at the node's address": f"{node}:5432",
        "`hostPort` at 127.0.0.1, by a route": "127.0.0.1:5432",
        "pod, by a route": f"{pods(lab)[name][1]}:8080",
        "cluster IP, by a route": f"{service}:8001",
        "cluster DNS, by a route": "10.96.0.10:53",
    }
    with routed(lab, name), ThreadPoolExecutor(len(targets)) as pool:
        return dict(zip(targets, pool.map(lambda to: answers(lab, to), targets.values()), strict=True))


async def eventually(what: str, missing, timeout: float = TIMEOUT_SECONDS) -> None:
    """`missing` blocks, and returns something true or raises MachineError until all is well."""

    async def check() -> str:
        try:
            return str(await asyncio.to_thread(missing) or "")
        except MachineError as error:
            return error.message

    await wait_until(check, what=what, timeout=timeout, interval=0.5)


async def require_table(lab: BareLaboratory) -> None:
    """What is published may take a moment. What is not must never answer."""
    for name, wanted in table_of_page().items():

        def missing(name=name, wanted=wanted):
            found = ways_in(lab, name)
            assert found.keys() == wanted.keys()
            assert [way for way in found if found[way] and not wanted[way]] == [], name
            return [way for way in found if wanted[way] and not found[way]]

        await eventually(f"what {name} publishes", missing)


async def require_all_reach_all(lab: BareLaboratory, count: int) -> None:
    """Each pod reaches every other, and the Service by its name."""
    await eventually("the pods", lambda: len(pods(lab)) != count)
    found = pods(lab).values()
    targets = " ".join([*(f"{address}:8080" for _, address in found), "web:8001"])
    script = f"for to in {targets}; do timeout {expiring(3)} wget -qO- $to >/dev/null || echo $to; done"
    for name, _ in found:
        command = ("howbectl", "exec", name, "--", "sh", "-c", script)
        await eventually(f"what {name} reaches", lambda command=command: lab.run("h1", *command))


def set_network(lab: BareLaboratory, **spec: object) -> None:
    patch = json.dumps({"spec": spec})
    lab.run("h1", "howbectl", "patch", "clusternetwork", "cluster", "--type", "merge", "-p", patch)


async def test_only_what_is_published_answers_also_over_wireguard_with_a_worker_behind_nat(lab):
    join = install_with_and_without_firewalls(lab)
    lab.run("h1", "howbectl", "apply", "-f", "-", text=APPLICATION)
    await require_all_reach_all(lab, 3)
    await require_table(lab)

    await check_a_trusted_network_gets_routed_access(lab)
    await check_wireguard_opens_nothing_more_and_reaches_behind_nat(lab, join)
    await check_logs_exec_and_images_reach_behind_nat(lab)
    await check_the_doctor_finds_nothing(lab)
    check_a_reload_with_bad_settings_stops_nothing(lab)
    await check_tunnels_return_without_a_server(lab)
    await check_uninstalling_leaves_nothing_in_the_kernel(lab)


def install_with_and_without_firewalls(lab):
    with ThreadPoolExecutor() as pool:
        founded = pool.submit(
            lab.run, "h1", "h9s", "server", "--install", "--ingress", timeout=TIMEOUT_SECONDS
        )
        list(pool.map(enable_firewall, [lab] * 2, ("h2", "h3"), (Firewall.UFW, Firewall.FIREWALLD)))
        *_, join = (line.strip() for line in founded.result().splitlines() if line.startswith("  echo "))
        join = join.removesuffix(" --ingress")
        list(
            pool.map(
                lambda name: lab.run(name, "sh", "-c", f"{join} --ingress", timeout=TIMEOUT_SECONDS),
                ("h2", "h3"),
            )
        )
    return join


async def check_a_trusted_network_gets_routed_access(lab):
    set_network(lab, trustedNetworks=[lab.topology.neighbour_address + "/32"])
    for name, wanted in table_of_page().items():
        trusted = {way: is_open or "127.0.0.1" not in way for way, is_open in wanted.items()}
        # A firewall still decides who may ask a program of the machine.
        trusted["cluster DNS, by a route"] = name == HOSTS["no firewall"]
        await eventually(
            f"routed access to {name}", lambda n=name, t=trusted: ways_in(lab, n).items() ^ t.items()
        )


async def check_wireguard_opens_nothing_more_and_reaches_behind_nat(lab, join):
    set_network(lab, transport="wireguard", trustedNetworks=None)
    await asyncio.to_thread(lab.run, BEHIND_NAT, "sh", "-c", join, timeout=TIMEOUT_SECONDS)
    await require_all_reach_all(lab, 4)
    await require_table(lab)


async def check_logs_exec_and_images_reach_behind_nat(lab):
    name, _ = pods(lab)[BEHIND_NAT]
    assert lab.run("h1", "howbectl", "logs", name).strip() == name
    assert lab.run("h1", "howbectl", "exec", name, "--", "cat", "/sys/class/net/eth0/mtu").strip() == "1420"
    load = "docker tag busybox moved:1 && docker save moved:1 | howbectl image load -"
    await asyncio.to_thread(lab.run, "h1", "sh", "-c", load, timeout=TIMEOUT_SECONDS)
    await eventually("the image", lambda: not lab.run(BEHIND_NAT, "docker", "images", "--quiet", "moved:1"))


async def check_the_doctor_finds_nothing(lab):
    for host in lab.topology.hosts:
        await eventually(f"the doctor of {host}", lambda host=host: not lab.run(host, "h9s", "doctor"))


def check_a_reload_with_bad_settings_stops_nothing(lab):
    supervisor = ("systemctl", "show", "--property=MainPID,NRestarts,ActiveState", "h9s")
    before = lab.run("h2", *supervisor)
    lab.run("h2", "sh", "-c", "echo 'evictionHard: memory.available<lots' >>/etc/h9s/config.yaml")
    with pytest.raises(MachineError, match=r"h9s\.service failed"):
        lab.run("h2", "systemctl", "reload", "h9s")
    assert lab.run("h2", *supervisor) == before


async def check_tunnels_return_without_a_server(lab):
    # Without any server, a machine that starts anew has its tunnels again.
    other = pods(lab)["h2"][1]
    lab.lose_power("h1")
    lab.lose_power(BEHIND_NAT)
    await asyncio.to_thread(lab.start_host, BEHIND_NAT)
    ask = ("curl", "--fail", "--silent", "--max-time", ATTEMPT, f"{other}:8080")
    await eventually("the tunnel", lambda: not lab.run(BEHIND_NAT, *ask))


async def check_uninstalling_leaves_nothing_in_the_kernel(lab):
    await asyncio.to_thread(lab.run, BEHIND_NAT, "h9s", "uninstall", "--yes", timeout=TIMEOUT_SECONDS)
    left = lab.run(BEHIND_NAT, "sh", "-c", "ip link; ip rule; nft list ruleset; ls /sys/fs/cgroup/*/")
    assert not re.search("h9[svwp]", left)
    assert "8473" not in left
