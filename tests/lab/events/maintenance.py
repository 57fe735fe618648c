"""A round of reboots and a drill, with an application whose two pods share a machine and have no budget.

Its requests from outside need servers with `--ingress` and `--vip`.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from time import strftime
from typing import Any

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.slowness import scaled
from tests.waiting import TIMEOUT_SECONDS, block_until, expiring

ROUND_SECONDS = scaled(600)
_HOST, _PORTS = "pair.test", (80, 30099)
_PAIR = f"""\
kind: Deployment
apiVersion: apps/v1
metadata: {{name: pair}}
spec:
  replicas: 2
  selector: {{matchLabels: {{app: pair}}}}
  template:
    metadata: {{labels: {{app: pair}}}}
    spec:
      terminationGracePeriodSeconds: 3
      containers:
      - name: web
        image: busybox
        imagePullPolicy: Never
        command: [sh, -c, "echo ok >/tmp/index.html; httpd -f -p 80 -h /tmp"]
        readinessProbe: {{tcpSocket: {{port: 80}}, periodSeconds: 2}}
---
kind: Service
apiVersion: v1
metadata: {{name: pair}}
spec: {{type: NodePort, selector: {{app: pair}}, ports: [{{port: 80, nodePort: {_PORTS[1]}}}]}}
---
kind: Ingress
apiVersion: networking.k8s.io/v1
metadata: {{name: pair}}
spec:
  rules:
  - host: {_HOST}
    http:
      paths: [{{path: /, pathType: Prefix, backend: {{service: {{name: pair, port: {{number: 80}}}}}}}}]
"""


def reboot_servers(lab: BareLaboratory, host: str, workers: Sequence[str] = ()) -> None:
    """Order the round on the server `host`, which reboots first. Assert that no request fails."""
    servers = [each["name"] for each in _get(lab, host, "clustersettings/cluster")["status"]["servers"]]
    names = list(dict.fromkeys((host, *servers, *workers)))
    before = {name: boot_id(lab, name) for name in names}
    with _pair_on(lab, host) as address, _requests(address) as outcomes:
        print(lab.run(host, "sh", "-c", f"howbectl cluster reboot --no-wait {' '.join(names)} 2>&1"))
        for name in names:
            await_shutdown(lab, name, witness=next(each for each in servers if each != name))
            assert all(lab.is_running(each) for each in names if each != name)
            lab.start_host(name)
        print(lab.run(host, "howbectl", "cluster", "reboot", "--status", timeout=ROUND_SECONDS))
    print(f"{len(outcomes)} requests")
    assert len(outcomes) > 100
    if any(outcomes):
        # By the end of a module, these lines are no longer among the last ones of a journal.
        for name in servers:
            lines = lab.journal(name, "--unit=h9s", "--lines=5000", "--output=cat").splitlines()
            print(f"--- {name}", *(line for line in lines if "h9s.virtual_ip." in line), sep="\n")
    assert not any(outcomes), "\n".join(filter(None, outcomes))
    assert all(boot_id(lab, name) != before[name] for name in names)
    assert "SchedulingDisabled" not in lab.run(host, "howbectl", "get", "nodes")


def drill(lab: BareLaboratory, host: str, meanwhile: Callable[[], None] = lambda: None) -> dict[str, Any]:
    """Drill the server `host` from a shell on it, and return the results by KIND/NAME."""
    with _pair_on(lab, host), ThreadPoolExecutor() as pool:
        script = f"echo y | howbectl drill {host} -o json || [ $? = 3 ]"
        running = pool.submit(lab.run, host, "sh", "-c", script, timeout=ROUND_SECONDS)
        block_until(lambda: running.done() or "h9s-maintenance" in lab.run(host, "nft", "list", "tables"))
        if not running.done():
            assert "a drill has disconnected this machine" in lab.run(host, "sh", "-c", "! h9s doctor")
            meanwhile()
        said = running.result()
    print(lab.run(host, "sh", "-c", "howbectl drill --status || true"))
    results = {f"{each['kind']}/{each['name']}": each for each in json.loads(said)["status"]["results"]}
    for kind in ("Deployment", "Service", "Ingress"):
        result = results[f"{kind}/pair"]
        assert (result["planned"], result["observed"]) == ("Pauses", "Pauses"), result
        assert result["awayMilliseconds"] > 0
    assert [each for each in results.values() if each.get("difference")] == []
    assert "h9s-maintenance" not in lab.run(host, "nft", "list", "tables")
    assert f"{host} was cut off for 1m" in lab.run(
        host, "sh", "-c", "h9s doctor || true", timeout=TIMEOUT_SECONDS
    )
    return results


def boot_id(lab: BareLaboratory, name: str) -> str:
    """A bare host gets its own at each start, although it shares the kernel."""
    return lab.run(name, "cat", "/proc/sys/kernel/random/boot_id")


def await_shutdown(lab: BareLaboratory, name: str, *, witness: str) -> None:
    """Wait until a host has ended itself. It has no firmware, so the caller starts it again."""
    while (record := lab.machine(name).record()) is not None and not record.wait(scaled(5)):
        said = lab.run(
            witness, "howbectl", "cluster", "reboot", "--status", "--no-wait", timeout=TIMEOUT_SECONDS
        )
        print(strftime("%X"), said, end="")
        assert said.startswith(("Pending", "Running"))
    lab.stop_host(name)


def _get(lab: BareLaboratory, host: str, *words: str) -> Any:
    return json.loads(lab.run(host, "howbectl", "get", *words, "-o", "json", timeout=TIMEOUT_SECONDS))


@contextmanager
def _pair_on(lab: BareLaboratory, host: str) -> Iterator[str]:
    """Run the application on a host, and yield the virtual address at which it answers."""
    address = _get(lab, host, "clustersettings/cluster")["spec"]["machineDefaults"]["vip"]
    others = " ".join(
        name
        for name in lab.run(host, "howbectl", "get", "nodes", "-o", "name").split()
        if name != f"node/{host}"
    )
    script = f"""howbectl taint nodes {others.replace("node/", "")} pair:NoSchedule
        howbectl apply -f -; howbectl rollout status deployment/pair
        howbectl taint nodes {others.replace("node/", "")} pair:NoSchedule-"""
    lab.run(host, "sh", "-ec", script, text=_PAIR, timeout=TIMEOUT_SECONDS)
    block_until(lambda: not any(_failure(_connection(address, port)) for port in _PORTS * 5))
    yield address
    lab.run(
        host, "howbectl", "delete", "--cascade=foreground", "-f", "-", text=_PAIR, timeout=TIMEOUT_SECONDS
    )


@contextmanager
def _requests(address: str) -> Iterator[list[str]]:
    """Keep asking the Ingress and the node port, and yield the failure of each request, or ""."""
    outcomes: list[str] = []
    done = threading.Event()

    def ask(port: int, keep_alive: bool) -> None:
        with closing(_connection(address, port)) as connection:
            while not done.wait(expiring(0.1)):
                outcomes.append(_failure(connection, keep_alive=keep_alive))

    with ThreadPoolExecutor() as pool:
        asking = pool.map(ask, (*_PORTS, 80), (False, False, True))
        try:
            yield outcomes
        finally:
            done.set()
        list(asking)


def _connection(address: str, port: int) -> HTTPConnection:
    return HTTPConnection(address, port, timeout=scaled(10))


def _failure(connection: HTTPConnection, *, keep_alive: bool = False) -> str:
    try:
        connection.request("GET", "/", headers={"Host": _HOST})
        answer: object = connection.getresponse().read()
    except (OSError, HTTPException) as error:
        answer = error
    failure = "" if answer == b"ok\n" else f"{strftime('%X')}, {connection.port}, {keep_alive=}: {answer!r}"
    if failure or not keep_alive:
        connection.close()
    return failure
