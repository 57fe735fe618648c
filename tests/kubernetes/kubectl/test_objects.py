"""The commands that read and write objects of any kind."""

import json
import re

import yaml

from tests.kubernetes.kubectl.cases import case
from tests.kubernetes.kubectl.manifests import IMAGE, config_map, deployment, manifest, pod_manifest, template
from tests.waiting import block_until

CONTAINER = ".spec.template.spec.containers[0]"
#: Subcommand, the rest of its line, a field of the object, and its value.
CREATED = (
    ("configmap", "a --from-literal=a=1 --from-file=b=file", ".data.b", "c=2"),
    ("secret", "generic a --from-env-file=file", ".data.c", "Mg=="),
    ("serviceaccount", "a", ".kind", "ServiceAccount"),
    ("deployment", f"a --image={IMAGE} --replicas=0 --port=80", f"{CONTAINER}.ports[0].containerPort", "80"),
    ("service", "nodeport a --tcp=80:8080", ".spec.ports[0].targetPort", "8080"),
    ("ingress", "a --class=none --rule=a.test/=a:80", ".spec.rules[0].host", "a.test"),
    ("cronjob", f"a --image={IMAGE} --schedule='0 0 29 2 *' -- true", ".spec.schedule", "0 0 29 2 *"),
    ("job", "a --from=cronjob/a", f"{CONTAINER}.command[0]", "true"),
    ("poddisruptionbudget", "a --selector=app=a --min-available=50%", ".spec.minAvailable", "50%"),
    ("role", "a --verb=get --resource=deployments", ".rules[0].apiGroups[0]", "apps"),
    ("rolebinding", "a --role=a --serviceaccount=default:a", ".subjects[0].kind", "ServiceAccount"),
    ("clusterrole", "a --verb=list --resource=nodes", ".rules[0].verbs[0]", "list"),
    ("clusterrolebinding", "a --clusterrole=a --user=bob", ".subjects[0].name", "bob"),
    ("priorityclass", "a --value=7", ".value", "7"),
    ("quota", "a --hard=pods=9", ".spec.hard.pods", "9"),
)


@case("create", "1.20 needs `--from=cronjobs.v1beta1.batch/NAME`.")
def test_create(kubectl):
    kubectl.write("file", "c=2")
    for kind, rest, path, value in CREATED:
        line = f"create {kind} {rest}"
        kubectl(line if kubectl.is_new else line.replace("cronjob/", "cronjobs.v1beta1.batch/"))
        assert kubectl.field(f"{kind} a", path) == value
    kinds = ",".join(kind for kind, *_ in CREATED)
    assert len(re.findall(r"(?m)^Name: +a$", kubectl(f"describe {kinds} a"))) == len(CREATED)
    kubectl("delete clusterrole,clusterrolebinding,priorityclass a")
    assert kubectl.json("create -f - --dry-run=server", config_map())["metadata"]["uid"]
    kubectl("create -f - --save-config", config_map())
    assert "last-applied" in kubectl.field("cm settings", ".metadata.annotations")
    assert "AlreadyExists" in kubectl.fails("create -f -", config_map())
    if kubectl.is_new:
        assert kubectl("create token a").count(".") == 2


@case("get")
def test_get(kubectl):
    kubectl("create -f -", config_map("a", rank="2") + config_map("b", rank="1") + deployment())
    header, row = map(str.split, kubectl("get deploy -o wide --show-labels").splitlines())
    assert " ".join(header) == "NAME READY UP-TO-DATE AVAILABLE AGE CONTAINERS IMAGES SELECTOR LABELS"
    assert row[:4] + row[5:] == ["web", "0/0", "0", "0", "main", IMAGE, "app=web", "app=web"]
    assert kubectl("get cm -l app --sort-by=.data.rank --no-headers").split()[::3] == ["b", "a"]
    assert kubectl("get cm -l app --chunk-size=1 -L app").split()[3::4] == ["APP", "a", "b"]
    assert kubectl.namespace in kubectl("get cm -A --field-selector=metadata.name=b")
    assert kubectl("get cm a -o custom-columns=RANK:.data.rank").split() == ["RANK", "2"]
    assert yaml.safe_load(kubectl("get -f - -o yaml", config_map("a")))["items"][0]["data"] == {"rank": "2"}
    assert kubectl("get all").count("deployment.apps/web ") == 1
    assert kubectl("get --raw /readyz").strip() == "ok"
    assert kubectl("get cm none --ignore-not-found") == ""
    assert 'configmaps "none" not found' in kubectl.fails("get cm none")
    with kubectl.background("get cm -w --output-watch-events") as output:
        block_until(lambda: re.search("ADDED +b ", output()))
        kubectl("delete cm b")
        block_until(lambda: re.search("DELETED +b ", output()))
    if kubectl.is_new:
        assert kubectl.json("get deploy web --subresource=scale")["status"]["selector"] == "app=web"
        assert "manager: kubectl-create" in kubectl("get cm a --show-managed-fields -o yaml")


@case("apply")
def test_apply(kubectl):
    kubectl.write("app/deep/web.json", deployment(env=[{"name": "A", "value": "1"}]))
    assert "created" in kubectl("apply -R -f app")
    assert "unchanged" in kubectl("apply -R -f app")
    kubectl("set env deploy/web OTHER=1")
    changed = deployment(env=[{"name": "B", "value": "1"}])
    assert "configured" in kubectl("apply -f - --dry-run=server", changed)
    done = kubectl.run("apply -f -", changed)
    # kubectl warns if it cannot make the patch from the server's schema.
    assert (done.stdout, done.stderr) == ("deployment.apps/web configured\n", "")
    assert sorted(kubectl.field("deploy web", f"{CONTAINER}.env[*].name").split()) == ["B", "OTHER"]
    assert "name: B" in kubectl("apply view-last-applied deploy/web")
    kubectl("apply set-last-applied -f app/deep/web.json")
    assert "name: A" in kubectl("apply view-last-applied deploy/web")

    kubectl("apply --server-side --field-manager=first -f -", config_map(a="1"))
    assert 'conflict with "first"' in kubectl.fails("apply --server-side -f -", config_map(a="2"))
    kubectl("apply --server-side --force-conflicts -f -", config_map(a="2"))
    assert kubectl.field("cm settings", ".data.a") == "2"

    kubectl.write("base/kustomization.yaml", "resources: [web.json]")
    kubectl.write("base/web.json", config_map("web"))
    assert "deployment.apps/web pruned" in kubectl("apply -k base --prune -l app=web")
    assert kubectl.names("deploy") == []
    assert "created" in kubectl("apply --validate=false -f -", deployment(imag="a"))


def test_manifests_are_validated_in_their_own_version(kubectls):
    old = manifest("extensions/v1beta1", "Deployment", "web", spec={"replicas": 0, "template": template()})
    backend = {"backend": {"serviceName": "web", "servicePort": 80}}
    for kubectl in kubectls:
        error = kubectl.fails("apply -f -", deployment(imag="a"))
        assert re.search(r'unknown field "\S*imag"', error)
        assert ("ValidationError" in error) is not kubectl.is_new
        assert "containerPort" in kubectl.fails("apply -f -", deployment(ports=[{"name": "a"}]))
        assert "nodes run Linux" in kubectl.fails(
            "apply -f -", deployment(securityContext={"windowsOptions": {"runAsUserName": "a"}})
        )
        assert "unknown field" in kubectl.fails(
            "apply -f -", manifest("networking.k8s.io/v1", "Ingress", "a", spec=backend)
        )
        kubectl("apply -f -", old + manifest("networking.k8s.io/v1beta1", "Ingress", "a", spec=backend))
        assert kubectl.field("ingress a", ".spec.defaultBackend.service.port.number") == "80"
        kubectl("create --dry-run=client -f -", kubectl("get deploy,ingress,nodes -o yaml"))


@case("diff")
def test_diff(kubectl):
    kubectl("apply -f -", config_map(a="old"))
    assert kubectl("diff -f -", config_map(a="old")) == ""
    for flags in ("", "--server-side --force-conflicts"):
        assert "-  a: old\n+  a: new\n" in kubectl(f"diff -f - {flags}", config_map(a="new"), code=1)
    assert kubectl.field("cm settings", ".data.a") == "old"


@case("patch")
def test_patch(kubectl):
    kubectl("create -f -", deployment())
    kubectl.write("patch.yaml", "spec: {template: {spec: {containers: [{name: main, image: other}]}}}")
    kubectl("patch deploy web --patch-file=patch.yaml")
    kubectl("patch deploy web --type=merge -p 'spec: {minReadySeconds: 3}'")
    kubectl("patch deploy web --type=json -p '[{op: add, path: /spec/paused, value: true}]'")
    spec = kubectl.json("get deploy web")["spec"]
    (main,) = spec["template"]["spec"]["containers"]
    assert (main["image"], main["command"][0], spec["minReadySeconds"], spec["paused"]) == (
        "other",
        "sh",
        3,
        True,
    )
    assert "spec.replicas" in kubectl.fails("patch deploy web -p 'spec: {replicas: -1}'")
    if kubectl.is_new:
        scale = kubectl.json(
            "patch deploy web --subresource=scale --dry-run=server --type=merge -p 'spec: {replicas: 2}'"
        )
        assert (scale["spec"], kubectl.field("deploy web", ".spec.replicas")) == ({"replicas": 2}, "0")


@case("replace")
def test_replace(kubectl):
    first = kubectl.json("create -f -", config_map(a="1"))
    kubectl("replace -f -", config_map(b="2"))
    assert kubectl.json("get cm settings")["data"] == {"b": "2"}
    assert "Conflict" in kubectl.fails("replace -f -", json.dumps(first))
    kubectl("replace --force -f -", config_map())
    assert kubectl.field("cm settings", ".metadata.uid") != first["metadata"]["uid"]


@case("edit")
def test_edit(kubectl):
    kubectl("create -f -", deployment(workingDir="/first"))
    for flags, old, new in (("", "/first", "/second"), ("-o json", "/second", "/third")):
        kubectl.environment["KUBE_EDITOR"] = f"sed -i s,{old},{new},"
        kubectl(f"edit deploy web {flags}")
        assert kubectl.field("deploy web", f"{CONTAINER}.workingDir") == new


@case("delete")
def test_delete(kubectl):
    kubectl("create -f -", "".join(map(config_map, "abcd")) + deployment() + pod_manifest())
    kubectl("delete cm a none --ignore-not-found")
    kubectl("delete cm -l app=b")
    kubectl("delete -f - --wait=false", config_map("c"))
    kubectl("delete cm d --dry-run=server")
    assert kubectl.names("cm -l app") == ["d"]
    kubectl("delete pod web --force --grace-period=0")
    replica_sets = block_until(lambda: kubectl.names("rs"))
    kubectl("delete deploy web --cascade=orphan")
    assert kubectl.names("deploy,rs,pods") == replica_sets
    kubectl("delete rs --all --cascade=foreground")
    assert kubectl.names("rs") == []


def change_metadata(kubectl, command, field):
    kubectl("create -f -", config_map("a") + config_map("b"))
    kubectl(f"{command} cm --all tier=one")
    assert "overwrite" in kubectl.fails(f"{command} cm a tier=two")
    kubectl(f"{command} cm -l app=a tier=two --overwrite")
    assert kubectl.field("cm a b", f".items[*].metadata.{field}.tier") == "two one"
    kubectl(f"{command} cm a tier-")
    assert kubectl.field("cm a b", f".items[*].metadata.{field}.tier") == "one"


@case("label")
def test_label(kubectl):
    change_metadata(kubectl, "label", "labels")


@case("annotate")
def test_annotate(kubectl):
    change_metadata(kubectl, "annotate", "annotations")


@case("kustomize")
def test_kustomize(kubectl):
    kubectl.write("base/kustomization.yaml", "resources: [a.json]\nnamePrefix: test-")
    kubectl.write("base/a.json", config_map(a="1"))
    kubectl("create -f -", kubectl("kustomize base"))
    assert kubectl.field("cm test-settings", ".data.a") == "1"
