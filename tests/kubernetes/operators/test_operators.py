"""A kopf operator, Dask's operator and Patroni run in pods, and go on working when the leader is killed."""

import base64
import json
import shlex
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.kubernetes import tools
from tests.kubernetes.faults import Faults
from tests.kubernetes.operators.image import IMAGE, dask_chart, ensure_image
from tests.kubernetes.programs import Kubectl, Program, until

# Pods have DNS names and Services on low ports only if root starts the cluster.
pytestmark = pytest.mark.lab

HERE = Path(__file__).parent
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
OPERATORS = {"passwords": "app=passwords", "dask": "app.kubernetes.io/name=dask-kubernetes-operator"}
DEFINITIONS = (
    "passwords.example.h9s.io",
    *(f"dask{name}.kubernetes.dask.org" for name in ("autoscalers", "clusters", "jobs", "workergroups")),
)

#: Prints the status and the body of the answer to a GET with the pod's token.
GET = f"""
import http.client, ssl, sys
trust = ssl.create_default_context(cafile="{ACCOUNT}/ca.crt")
api = http.client.HTTPSConnection("kubernetes.default.svc", context=trust)
api.request("GET", sys.argv[1], headers={{"Authorization": "Bearer " + open("{ACCOUNT}/token").read()}})
answer = api.getresponse()
print(answer.status, answer.read().decode())
"""
#: Waits for so many workers, and prints what each of them computes.
COMPUTE = """
import sys, distributed
with distributed.Client("localhost:8786", timeout=60) as client:
    client.wait_for_workers(int(sys.argv[1]), timeout=120)
    workers = client.nthreads()
    print([client.submit(sum, range(101), workers=[each], pure=False).result() for each in workers])
"""


@pytest.fixture(scope="module")
def kubectl(kubeconfig, tmp_path_factory) -> Iterator[Kubectl]:
    """For a namespace in which all three are installed, and start side by side."""
    ensure_image()
    home, namespace = tmp_path_factory.mktemp("operators"), f"operators-{uuid.uuid4().hex[:8]}"
    kubectl = Kubectl(tools.kubectl(), home, kubeconfig, namespace)
    helm = Program(tools.helm(), home, kubeconfig, namespace)
    name, _, tag = IMAGE.rpartition(":")
    with ExitStack() as cleanup:
        kubectl(f"create namespace {namespace}")
        cleanup.callback(kubectl, f"delete namespace {namespace} --wait=false")
        cleanup.callback(remove_definitions, kubectl)
        cleanup.callback(helm, "uninstall dask passwords --ignore-not-found")
        # pytest shows this if a test has failed.
        cleanup.callback(print_state, kubectl)
        helm(f"install dask {shlex.quote(str(dask_chart()))} --set image.name={name},image.tag={tag}")
        kubectl("apply -f -", (HERE / "dask.yaml").read_text())
        helm(f"install passwords {shlex.quote(str(HERE / 'passwords'))}")
        kubectl("apply -f -", (HERE / "patroni.yaml").read_text())
        yield kubectl


def remove_definitions(kubectl):
    """Without its operator, nobody else removes an object's finalizers."""
    for definition in kubectl(f"get crd {' '.join(DEFINITIONS)} --ignore-not-found -o name").split():
        for name in kubectl(f"get {definition.partition('/')[2]} -o name").split():
            kubectl.run(f'patch {name} --type=merge -p \'{{"metadata": {{"finalizers": null}}}}\'')
    kubectl(f"delete crd {' '.join(DEFINITIONS)} --ignore-not-found")


def print_state(kubectl):
    print(kubectl.run("get pods,endpoints,events -o wide").stdout)
    print(kubectl.run("logs --selector=!none --prefix --tail=40 --ignore-errors").stdout)


@pytest.fixture(scope="module")
def working(kubectl: Kubectl) -> Kubectl:
    """All three have finished their start."""
    until(lambda: kubectl.run("create -f - --dry-run=server", password("trial")).returncode == 0)
    until(lambda: kubectl.field("daskcluster sums", ".status.phase") in ("Pending", "Running"))
    until(
        lambda: ready(kubectl, "dask.org/component=scheduler") and ready(kubectl, "dask.org/component=worker")
    )
    until(lambda: len(ready(kubectl, "app=patroni")) == 2)
    until(lambda: sql(kubectl, "select count(*) from pg_stat_replication where state = 'streaming'") == "1")
    return kubectl


@pytest.fixture(scope="module")
def before_the_kill(cluster, working) -> Iterator[dict[str, object]]:
    """Kills the leader, which stays down. Yields the containers of each operator as they were before."""
    before = {name: containers(working, selector) for name, selector in OPERATORS.items()}
    before |= {"patroni": containers(working, "app=patroni"), "primary": primary(working)}
    faults = Faults(cluster)
    try:
        faults.kill_leader()
        until(lambda: working.run("annotate serviceaccount default leader=new --overwrite").returncode == 0)
        yield before
    finally:
        faults.repair()


def password(name, **spec):
    kind = {"apiVersion": "example.h9s.io/v1", "kind": "Password"}
    return json.dumps({**kind, "metadata": {"name": name}, "spec": spec})


def ready(kubectl, selector):
    """The names of the pods that are ready."""
    return [
        pod["metadata"]["name"]
        for pod in kubectl.json(f"get pods -l {selector}")["items"]
        if any(each["ready"] for each in pod["status"].get("containerStatuses", []))
    ]


def containers(kubectl, selector):
    """A restart gives a container another ID."""
    found = kubectl.field(f"pods -l {selector}", ".items[*].status.containerStatuses[*].containerID").split()
    assert found
    return found


def get_as(kubectl, workload, path):
    return kubectl(f"exec {workload} -- python3 -c {shlex.quote(GET)} {path}")


def compute(kubectl, *, workers):
    return json.loads(kubectl(f"exec deploy/sums-scheduler -- python3 -c {shlex.quote(COMPUTE)} {workers}"))


def sql(kubectl, statement):
    """The answer of the server behind the Service, or nothing."""
    server = "postgresql://postgres:test@postgres/postgres?connect_timeout=10"
    psql = f"/usr/lib/postgresql/15/bin/psql {server} --tuples-only --no-align"
    return kubectl.run(f"exec deploy/passwords -- {psql} -c {shlex.quote(statement)}").stdout.strip()


def primary(kubectl):
    return kubectl.field("endpoints postgres", ".metadata.annotations.leader")


def check_the_life_of_a_password(kubectl, name):
    assert "a password needs at least 12 characters" in kubectl.fails("create -f -", password(name, length=4))
    created = kubectl.json("create -f -", password(name))
    user = kubectl.json("auth whoami")["status"]["userInfo"]["username"]
    assert created["metadata"]["annotations"] == {"example.h9s.io/creator": user}

    until(lambda: kubectl.field(f"password {name}", ".status.secret") == name)
    assert kubectl(f"get password {name} --no-headers").split() == [name, "24", name]
    secret = kubectl.json(f"get secret {name}")
    assert len(base64.b64decode(secret["data"]["password"])) == 24
    assert [owner["uid"] for owner in secret["metadata"]["ownerReferences"]] == [created["metadata"]["uid"]]
    assert "the length cannot change" in kubectl.fails("apply -f -", password(name, length=30))

    assert "KopfFinalizerMarker" in kubectl.field(f"password {name}", ".metadata.finalizers")
    kubectl(f"delete password {name}")
    until(lambda: name not in kubectl.names("secrets"))
    until(lambda: kubectl.names(f"events --field-selector=reason=Withdrawn,involvedObject.name={name}"))


def test_kopf_admits_a_password_and_its_secret_is_collected_with_it(working):
    check_the_life_of_a_password(working, "first")


@pytest.mark.parametrize(
    ("workload", "account", "allowed"),
    [
        ("deploy/passwords", "passwords", "/apis/example.h9s.io/v1/namespaces/{}/passwords"),
        ("deploy/dask-dask-kubernetes-operator", "dask-dask-kubernetes-operator", "/api/v1/services"),
        ("pod/postgres-0", "patroni", "/api/v1/namespaces/{}/endpoints"),
    ],
    ids=["kopf", "dask", "patroni"],
)
def test_an_operator_has_only_the_rights_of_its_role(working, workload, account, allowed):
    namespace = working.namespace
    assert get_as(working, workload, allowed.format(namespace)).startswith("200 ")
    status, _, body = get_as(working, workload, f"/api/v1/namespaces/{namespace}/secrets").partition(" ")
    assert status == "403"
    refusal = f'"system:serviceaccount:{namespace}:{account}" cannot list resource "secrets"'
    assert refusal in json.loads(body)["message"]


def test_kopf_goes_on_after_the_kill(working, before_the_kill):
    check_the_life_of_a_password(working, "second")
    assert containers(working, OPERATORS["passwords"]) == before_the_kill["passwords"]


def test_dask_scales_and_computes_after_the_kill(working, before_the_kill):
    working("scale daskworkergroup sums-default --replicas=2")
    assert compute(working, workers=2) == [5050, 5050]

    owned = "daskworkergroups,deployments,services -l dask.org/cluster-name=sums"
    assert len(working.names(owned)) == 5
    working("delete daskcluster sums")
    until(lambda: not working.names(owned))
    assert containers(working, OPERATORS["dask"]) == before_the_kill["dask"]


def test_patroni_keeps_its_primary_through_the_kill_and_fails_over_afterwards(working, before_the_kill):
    assert sql(working, "create table kept as select 42 as answer") == "SELECT 1"
    # Patroni starts a new timeline with each promotion.
    assert sql(working, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)") == "00000001"
    assert containers(working, "app=patroni") == before_the_kill["patroni"]
    assert primary(working) == before_the_kill["primary"]

    (replica,) = {"postgres-0", "postgres-1"} - {primary(working)}
    working(f"delete pod {primary(working)} --wait=false")
    until(lambda: primary(working) == replica)
    until(lambda: sql(working, "select answer from kept where not pg_is_in_recovery()") == "42")
