"""A kopf operator, Dask's operator, Pepr and Patroni run in pods, and go on when the leader is killed."""

import base64
import json
import shlex
import uuid
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from cluster.slowness import scaled
from tests.kubernetes import tools
from tests.kubernetes.faults import Faults
from tests.kubernetes.operators.charts import dask_chart, pepr_chart
from tests.kubernetes.operators.image import IMAGE, ensure_image
from tests.kubernetes.programs import Kubectl, Program
from tests.waiting import TIMEOUT_SECONDS, block_until

# Pods have DNS names and Services on low ports only if root starts the cluster.
pytestmark = pytest.mark.lab

HERE = Path(__file__).parent
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
PODS = {
    "kopf": "pods -l app=passwords",
    "dask": "pods -l app.kubernetes.io/name=dask-kubernetes-operator",
    "pepr": "pods -l pepr.dev/controller -n pepr-system",
    "patroni": "pods -l app=patroni",
}
DEFINITIONS = (
    "passwords.example.h9s.io",
    "peprstores.pepr.dev",
    *(f"dask{name}.kubernetes.dask.org" for name in ("autoscalers", "clusters", "jobs", "workergroups")),
)

#: Prints the status and the body of the answer to each GET with the pod's token.
GET = f"""
import http.client, json, ssl, sys
trust = ssl.create_default_context(cafile="{ACCOUNT}/ca.crt")
api = http.client.HTTPSConnection("kubernetes.default.svc", context=trust)
for path in sys.argv[1:]:
    api.request("GET", path, headers={{"Authorization": "Bearer " + open("{ACCOUNT}/token").read()}})
    answer = api.getresponse()
    print(json.dumps([answer.status, json.load(answer)]))
"""
#: Waits for so many workers, and prints what each of them computes.
COMPUTE = f"""
import sys, distributed
with distributed.Client("localhost:8786", timeout={scaled(60)}) as client:
    client.wait_for_workers(int(sys.argv[1]), timeout={scaled(120)})
    workers = client.nthreads()
    print([client.submit(sum, range(101), workers=[each], pure=False).result() for each in workers])
"""


@pytest.fixture(scope="module")
def kubectl(kubeconfig, tmp_path_factory) -> Kubectl:
    home, namespace = tmp_path_factory.mktemp("operators"), f"operators-{uuid.uuid4().hex[:8]}"
    return Kubectl(tools.kubectl(), home, kubeconfig, namespace)


@pytest.fixture(scope="module")
def helm(request, kubeconfig, kubectl) -> Iterator[Program]:
    """For a new namespace. Afterwards, all that the operators brought is removed."""
    helm = Program(tools.helm(), kubectl.home, kubeconfig, kubectl.namespace)
    failed_before = request.session.testsfailed
    with ExitStack() as cleanup:
        kubectl(f"create namespace {kubectl.namespace}")
        cleanup.callback(kubectl, f"delete namespace {kubectl.namespace} --wait=false")
        cleanup.callback(remove_definitions, kubectl)
        cleanup.callback(helm, "uninstall dask passwords pepr --ignore-not-found")
        yield helm
        if request.session.testsfailed > failed_before:
            print_state(kubectl)


@pytest.fixture(scope="module")
def working(kubectl: Kubectl, helm) -> Kubectl:
    """All four have finished their start. They start side by side."""
    with ThreadPoolExecutor() as pool:
        pool.submit(pepr_chart)
        ensure_image()
        starts = (start_pepr, start_dask, start_kopf, start_patroni)
        for started in [pool.submit(start, kubectl, helm) for start in starts]:
            started.result()
    return kubectl


@pytest.fixture(scope="module")
def after_the_kill(cluster, working) -> Iterator[dict[str, Future[None]]]:
    """Kills the leader, which stays down. Yields the checks of the operators, which run side by side."""
    before = {name: containers(working, name) for name in PODS}
    first_primary = primary(working)

    def go_on(name, check):
        check(working)
        assert containers(working, name) == before[name], working(f"describe {PODS[name]}")

    def keep_primary_then_fail_over():
        go_on("patroni", check_that_patroni_never_promoted)
        assert primary(working) == first_primary
        check_that_patroni_fails_over(working)

    faults = Faults(cluster)
    try:
        faults.kill_leader()
        block_until(
            lambda: working.run("annotate serviceaccount default leader=new --overwrite").returncode == 0
        )
        with ThreadPoolExecutor() as pool:
            yield {
                "kopf": pool.submit(go_on, "kopf", partial(check_the_life_of_a_password, name="second")),
                "dask": pool.submit(go_on, "dask", check_that_dask_scales_and_computes),
                "pepr": pool.submit(go_on, "pepr", check_that_pepr_guards_a_host),
                "patroni": pool.submit(keep_primary_then_fail_over),
            }
    finally:
        faults.repair()


def start_kopf(kubectl, helm):
    helm(f"install passwords {shlex.quote(str(HERE / 'passwords'))}")
    wait(kubectl, "deploy/passwords", "condition=Available")
    block_until(lambda: kubectl.run("create -f - --dry-run=server", password("trial")).returncode == 0)


def start_dask(kubectl, helm):
    name, _, tag = IMAGE.rpartition(":")
    chart = shlex.quote(str(dask_chart(kubectl.home)))
    helm(f"install dask {chart} --set image.name={name},image.tag={tag}")
    kubectl("apply -f -", (HERE / "dask.yaml").read_text())
    wait(kubectl, "deploy/sums-scheduler", "create", "condition=Available")
    block_until(
        lambda: kubectl.field("deploy -l dask.org/component=worker", ".items[*].status.readyReplicas")
    )


def start_pepr(kubectl, helm):
    # The chart's schema allows only those fields of a probe that have a default there.
    values = f"--values {shlex.quote(str(HERE / 'pepr-values.yaml'))} --skip-schema-validation"
    helm(f"install pepr {shlex.quote(str(pepr_chart()))} {values}")
    wait(kubectl, "deploy/pepr-hosts -n pepr-system", "jsonpath={.status.readyReplicas}=2")
    wait(kubectl, "deploy/pepr-hosts-watcher -n pepr-system", "jsonpath={.status.readyReplicas}=1")
    block_until(
        lambda: kubectl.run("create ingress trial --rule=trial.test/=web:80 --dry-run=server").returncode == 0
    )


def start_patroni(kubectl, _helm):
    kubectl("apply -f -", (HERE / "patroni.yaml").read_text())
    wait(kubectl, "statefulset/postgres", "jsonpath={.status.readyReplicas}=2")
    block_until(
        lambda: sql(kubectl, "select count(*) from pg_stat_replication where state = 'streaming'") == "1"
    )


def remove_definitions(kubectl):
    """Without its operator, nobody else removes an object's finalizers."""
    if kinds := kubectl.names(f"crd {' '.join(DEFINITIONS)} --ignore-not-found"):
        if left := kubectl(f"get {','.join(kinds)} -o name").split():
            kubectl.run(f'patch {" ".join(left)} --type=merge -p \'{{"metadata": {{"finalizers": null}}}}\'')
        kubectl(f"delete crd {' '.join(kinds)}")


def print_state(kubectl):
    for namespace in (kubectl.namespace, "pepr-system"):
        print(kubectl.run(f"-n {namespace} get pods,endpoints,events -o wide").stdout)
        print(kubectl.run(f"-n {namespace} logs --selector=!none --prefix --tail=40 --ignore-errors").stdout)


def wait(kubectl, target, *conditions):
    """Watches. Starting kubectl again and again would take the processors from the pods."""
    kubectl(
        f"wait {target} --timeout={TIMEOUT_SECONDS:.0f}s "
        + shlex.join(f"--for={each}" for each in conditions)
    )


def password(name, **spec):
    kind = {"apiVersion": "example.h9s.io/v1", "kind": "Password"}
    return json.dumps({**kind, "metadata": {"name": name}, "spec": spec})


def containers(kubectl, operator):
    """A restart gives a container another ID."""
    found = kubectl.field(PODS[operator], ".items[*].status.containerStatuses[*].containerID").split()
    assert found
    return found


def compute(kubectl, *, workers):
    return json.loads(kubectl(f"exec deploy/sums-scheduler -- python3 -c {shlex.quote(COMPUTE)} {workers}"))


def sql(kubectl, statement):
    """The answer of the server behind the Service, or nothing."""
    server = f"postgresql://postgres:test@postgres/postgres?connect_timeout={scaled(10):.0f}"
    psql = f"/usr/lib/postgresql/15/bin/psql {server} --tuples-only --no-align"
    return kubectl.run(f"exec deploy/passwords -- {psql} -c {shlex.quote(statement)}").stdout.strip()


def primary(kubectl):
    return kubectl.field("endpoints postgres", ".metadata.annotations.leader")


def user(kubectl):
    return kubectl.json("auth whoami")["status"]["userInfo"]["username"]


def check_the_life_of_a_password(kubectl, name):
    assert "a password needs at least 12 characters" in kubectl.fails("create -f -", password(name, length=4))
    created = kubectl.json("create -f -", password(name))
    assert created["metadata"]["annotations"] == {"example.h9s.io/creator": user(kubectl)}

    wait(kubectl, f"password/{name}", f"jsonpath={{.status.secret}}={name}")
    assert kubectl(f"get password {name} --no-headers").split() == [name, "24", name]
    secret = kubectl.json(f"get secret {name}")
    assert len(base64.b64decode(secret["data"]["password"])) == 24
    assert [owner["uid"] for owner in secret["metadata"]["ownerReferences"]] == [created["metadata"]["uid"]]
    assert "the length cannot change" in kubectl.fails("apply -f -", password(name, length=30))

    assert "KopfFinalizerMarker" in kubectl.field(f"password {name}", ".metadata.finalizers")
    kubectl(f"delete password {name}")
    block_until(lambda: name not in kubectl.names("secrets"))
    block_until(lambda: kubectl.names(f"events --field-selector=reason=Withdrawn,involvedObject.name={name}"))


def check_that_dask_scales_and_computes(kubectl):
    kubectl("scale daskworkergroup sums-default --replicas=2")
    assert compute(kubectl, workers=2) == [5050, 5050]

    owned = "daskworkergroups,deployments,services -l dask.org/cluster-name=sums"
    assert len(kubectl.names(owned)) == 5
    kubectl("delete daskcluster sums")
    block_until(lambda: not kubectl.names(owned))


def check_that_pepr_guards_a_host(kubectl):
    created = kubectl.json("create ingress first --rule=shop.test/=web:80")
    assert created["metadata"]["annotations"]["example.h9s.io/creator"] == user(kubectl)
    wait(kubectl, "peprstore/pepr-hosts-store -n pepr-system", r"jsonpath={.data.hosts-v2-shop\.test}=first")
    second = "create ingress second --rule=shop.test/=web:80 --dry-run=server"
    assert "shop.test belongs to first" in block_until(lambda: kubectl.run(second).stderr)


def check_that_patroni_never_promoted(kubectl):
    assert sql(kubectl, "create table kept as select 42 as answer") == "SELECT 1"
    # Patroni starts a new timeline with each promotion.
    assert sql(kubectl, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)") == "00000001"


def check_that_patroni_fails_over(kubectl):
    old = primary(kubectl)
    (replica,) = {"postgres-0", "postgres-1"} - {old}
    kubectl(f"delete pod {old} --wait=false")
    wait(kubectl, "endpoints/postgres", f"jsonpath={{.metadata.annotations.leader}}={replica}")
    block_until(lambda: sql(kubectl, "select answer from kept where not pg_is_in_recovery()") == "42")


def test_kopf_admits_a_password_and_its_secret_is_collected_with_it(working):
    check_the_life_of_a_password(working, "first")


@pytest.mark.parametrize(
    ("workload", "account", "allowed"),
    [
        ("deploy/passwords", "{}:passwords", "/apis/example.h9s.io/v1/namespaces/{}/passwords"),
        ("deploy/dask-dask-kubernetes-operator", "{}:dask-dask-kubernetes-operator", "/api/v1/services"),
        (
            "deploy/pepr-hosts-watcher -n pepr-system",
            "pepr-system:pepr-hosts",
            "/apis/pepr.dev/v1/namespaces/pepr-system/peprstores/pepr-hosts-store",
        ),
        ("pod/postgres-0", "{}:patroni", "/api/v1/namespaces/{}/endpoints"),
    ],
    ids=["kopf", "dask", "pepr", "patroni"],
)
def test_an_operator_has_only_the_rights_of_its_role(working, workload, account, allowed):
    account = account.format(working.namespace)
    paths = f"{allowed.format(working.namespace)} /api/v1/namespaces/{account.partition(':')[0]}/secrets"
    answers = working(f"exec {workload} -- python3 -c {shlex.quote(GET)} {paths}")
    (granted, _), (refused, status) = map(json.loads, answers.splitlines())
    assert (granted, refused) == (200, 403)
    assert f'"system:serviceaccount:{account}" cannot list resource "secrets"' in status["message"]


@pytest.mark.parametrize("operator", PODS)
def test_an_operator_goes_on_after_the_kill(after_the_kill, operator):
    after_the_kill[operator].result()
