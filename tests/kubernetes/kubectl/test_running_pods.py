"""The commands that look at a running pod or enter it."""

import http.client
import json
import re
from contextlib import closing

import pytest

from tests.kubernetes.kubectl.cases import case
from tests.kubernetes.kubectl.manifests import RUNNING, pod_manifest
from tests.waiting import TIMEOUT_SECONDS, block_until

pytestmark = pytest.mark.usefixtures("running")


def running_pod(kubectl):
    """Change to the namespace of the running pod; return its name."""
    kubectl(f"config set-context --current --namespace={RUNNING}")
    (name,) = kubectl.names("pods")
    return name


def fetch(output, path):
    """GET from the local port that kubectl says it listens on."""
    port = block_until(lambda: re.search(r"127\.0\.0\.1:(\d+)\s", output()))[1]
    with closing(http.client.HTTPConnection("127.0.0.1", int(port), timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


@case("describe")
def test_describe(kubectl):
    name = running_pod(kubectl)
    assert re.search(r"(?s)State: +Running.*Events:.*Scheduled", kubectl("describe pods -l app=web"))
    assert "Events:" not in kubectl("describe pods --show-events=false")
    assert re.search(r"NewReplicaSet: +web-\w+ \(1/1", kubectl("describe deploy web"))
    assert "1 Running" in kubectl("describe rs")
    address = kubectl.field(f"pod {name}", ".status.podIP")
    block_until(lambda: f"{address}:8080" in kubectl("describe service web"))
    assert name in kubectl("describe nodes")
    assert "Active" in kubectl(f"describe namespace {RUNNING}")
    assert address in kubectl("describe endpoints,endpointslices")


@case("events")
def test_events(kubectl):
    name = running_pod(kubectl)
    about_pod = kubectl(f"events --for=pod/{name}")
    assert "Scheduled" in about_pod
    assert "Deployment/web" not in about_pod
    assert "Deployment/web" in kubectl("events -A --types=Normal")
    with kubectl.background("events --watch") as output:
        block_until(lambda: "Scheduled" in output())


@case("logs")
def test_logs(kubectl):
    kubectl("create -f -", pod_manifest(command=["sh", "-c", "echo crashed; exit 1"]))
    name = running_pod(kubectl)
    block_until(lambda: kubectl(f"logs {name} -c main").startswith("one\ntwo\n"))
    assert kubectl("logs deploy/web --limit-bytes=2 --since=1h") == "on"
    assert kubectl("logs -l app=web --all-containers --prefix").startswith(f"[pod/{name}/main] one\n")
    assert re.match(r"\d{4}-\S+Z one\n", kubectl(f"logs {name} --timestamps"))
    assert kubectl(f"logs {name} --since-time=2100-01-01T00:00:00Z") == ""
    assert "previous" in kubectl.fails(f"logs {name} --previous")
    with kubectl.background(f"logs {name} -f") as output:
        block_until(lambda: "two" in output())
        kubectl(f"exec {name} -- sh -c 'echo {kubectl.namespace} >/proc/1/fd/1'")
        block_until(lambda: kubectl.namespace in output())
    assert kubectl(f"logs {name} --tail=1") == f"{kubectl.namespace}\n"
    block_until(lambda: kubectl.run(f"logs web --previous -n {kubectl.namespace}").stdout == "crashed\n")


@case("exec")
def test_exec(kubectl):
    name = running_pod(kubectl)
    assert kubectl("exec deploy/web -c main -- hostname") == f"{name}\n"
    assert kubectl(f"exec {name} -i -- wc -c", "ü" * 100_000).strip() == "200000"
    done = kubectl.run(f"exec {name} -- sh -c 'echo out; echo err >&2; exit 7'")
    assert (done.returncode, done.stdout, done.stderr.split()[0]) == (7, "out\n", "err")
    sized = """sh -c 'until [ "$(stty size)" = "31 97" ]; do sleep 0.1; done; tty; cat'"""
    with kubectl.background(f"exec {name} -i -t -- {sized}", terminal=(31, 97)) as output:
        block_until(lambda: "/dev/pts/" in output())


@case("cp")
def test_cp(kubectl):
    name, text = running_pod(kubectl), "ü\0\n" * 100_000
    kubectl.write("sent/deep/file", text)
    kubectl(f"cp sent {name}:/{kubectl.namespace} -c main")
    kubectl(f"cp {name}:/{kubectl.namespace} fetched")
    assert (kubectl.home / "fetched/deep/file").read_text() == text


@case("port-forward")
def test_port_forward(kubectl):
    for target in (f"{running_pod(kubectl)} :8080", "service/web :80"):
        with kubectl.background(f"port-forward --address=127.0.0.1 {target}") as output:
            assert [fetch(output, "/") for _ in range(2)] == ["hello\n"] * 2


@case("proxy")
def test_proxy(kubectl):
    with kubectl.background("proxy --port=0") as output:
        path = f"/api/v1/namespaces/{RUNNING}/services/web"
        assert json.loads(fetch(output, path))["spec"]["selector"] == {"app": "web"}
        assert fetch(output, f"{path}:80/proxy/") == "hello\n"


@case("top", "A node's usage is that of its whole machine.")
def test_top(kubectl):
    name = running_pod(kubectl)
    block_until(lambda: name in kubectl.run("top pod").stdout)
    assert re.search(rf"{name} +main +\d+m +\d+Mi", kubectl(f"top pod {name} --containers"))
    assert name in kubectl("top pod -A -l app=web --sort-by=memory")
    # As with the pod: a node is left out until its howbelet has measured it in time.
    row = re.compile(r"(n\d) +\d+m +\d+% +[1-9]\d*Mi")
    block_until(lambda: sorted(row.findall(kubectl.run("top node --no-headers").stdout)) == ["n1", "n2"])
    block_until(lambda: row.findall(kubectl.run("top node n1 --no-headers").stdout) == ["n1"])
    block_until(
        lambda: re.search(rf"{name} +\d+m +\d+m +\d+Mi +\d+Mi +\d+[sm]", kubectl("get podusages -l app=web"))
    )
    assert "average CPU usage" in kubectl("explain nodeusages.cpuMillis")


@case("cluster-info")
def test_cluster_info(kubectl):
    assert "is running at" in kubectl("cluster-info")
    kubectl(f"cluster-info dump --namespaces={RUNNING} --output-directory=dump")
    assert "one\ntwo\n" in (kubectl.home / "dump" / RUNNING / running_pod(kubectl) / "logs.txt").read_text()
