"""The commands that start, change and wait for pods."""

import re

from tests.kubernetes.kubectl.cases import case
from tests.kubernetes.kubectl.manifests import IMAGE, config_map, deployment, manifest, pod_manifest, template
from tests.waiting import TIMEOUT_SECONDS, block_until


@case("run")
def test_run(kubectl):
    run = f"run --image={IMAGE} --restart=Never"
    kubectl(f"{run} once --env=WORD=hello --labels=a=b --port=80 --command -- printenv WORD")
    assert "got this" in kubectl(
        f"{run} asks -i --rm -- sh -c 'read a; echo got $a; exit 3'", "this\n", code=3
    )
    block_until(lambda: kubectl.field("pod once", ".status.phase") == "Succeeded")
    assert kubectl("logs -l a=b") == "hello\n"
    assert kubectl.json(f"{run} dry --dry-run=server")["spec"]["dnsPolicy"] == "ClusterFirst"
    assert kubectl.names("pods") == ["once"]


@case("set")
def test_set(kubectl):
    kubectl("create -f -", deployment() + config_map(B="2"))
    kubectl("set image deploy/web main=other:2")
    kubectl("set env deploy/web A=1")
    kubectl("set env deploy/web --from=configmap/settings")
    kubectl("set resources deploy/web -c main --limits=memory=64Mi --requests=cpu=0.1")
    kubectl("set serviceaccount deploy/web robot")
    spec = kubectl.json("get deploy web")["spec"]["template"]["spec"]
    assert (spec["containers"][0]["image"], spec["serviceAccountName"]) == ("other:2", "robot")
    assert spec["containers"][0]["resources"] == {"limits": {"memory": "64Mi"}, "requests": {"cpu": "100m"}}
    assert "A=1\nB=2\n" in kubectl("set env deploy/web --list --resolve")
    kubectl("expose deploy web")
    kubectl("set selector service web tier=new")
    assert kubectl.json("get service web")["spec"]["selector"] == {"tier": "new"}
    kubectl("create rolebinding a --role=a")
    kubectl("set subject rolebinding a --user=bob")
    assert kubectl.field("rolebinding a", ".subjects[*].name") == "bob"


@case("rollout")
def test_rollout(kubectl):
    daemons = template()
    daemons["spec"]["nodeSelector"] = {"on": "none"}
    sets = manifest(
        "apps/v1", "DaemonSet", "web", spec={"selector": {"matchLabels": {"app": "web"}}, "template": daemons}
    )
    sets += deployment(kind="StatefulSet").replace('"app": "web"', '"app": "db"')
    kubectl("create -f -", deployment() + sets)
    for target in ("daemonset/web", "statefulset/web", "deployment/web"):
        kubectl(f"rollout status {target}")
        kubectl(f"set image {target} main=other:2")
        kubectl(f"rollout status {target} --timeout={TIMEOUT_SECONDS:.0f}s")
        assert "other:2" in kubectl(f"rollout history {target} --revision=2")
        kubectl(f"rollout undo {target} --to-revision=1")
        kubectl(f"rollout status {target}")
        assert kubectl.field(target, ".spec.template.spec.containers[0].image") == IMAGE
        assert re.findall(r"(?m)^\d+", kubectl(f"rollout history {target}")) == ["2", "3"]
    kubectl("rollout pause deploy/web")
    assert "paused" in kubectl.fails("rollout restart deploy/web")
    kubectl("rollout resume deploy/web")
    kubectl("rollout restart deploy/web")
    kubectl("rollout status deploy/web")
    kubectl("scale deploy/web --replicas=1")
    assert "successfully rolled out" in kubectl("rollout status deploy/web")
    assert "restartedAt" in kubectl.field("pods --field-selector=status.phase=Running", "..annotations")


@case("scale")
def test_scale(kubectl):
    # No node has room for these pods: they need not start to be counted.
    kubectl("create -f -", deployment(kind="ReplicaSet", resources={"requests": {"cpu": "10000"}}))
    # With a precondition, kubectl gives up if the controller writes the status in between.
    block_until(lambda: kubectl.field("rs web", ".status.observedGeneration") == "1")
    assert "Expected replicas to be 5" in kubectl.fails("scale rs web --current-replicas=5 --replicas=2")
    kubectl("scale rs web --current-replicas=0 --replicas=2")
    block_until(lambda: len(kubectl.names("pods")) == 2)
    kubectl("scale rs -l app=web --replicas=0")
    block_until(lambda: not kubectl.names("pods"))


@case("autoscale", "With 1.20, `--cpu` is `--cpu-percent`.")
def test_autoscale(kubectl):
    kubectl("create -f -", deployment())
    kubectl(f"autoscale deploy web --min=2 --max=5 {'--cpu=60%' if kubectl.is_new else '--cpu-percent=60'}")
    assert re.search(r"Deployment/web +cpu: <unknown>/60% +2 +5 ", kubectl("get hpa"))
    assert "/ 60%" in kubectl("describe hpa web")


@case("expose")
def test_expose(kubectl):
    kubectl("create -f -", deployment())
    kubectl("expose deploy web --name=front --port=80 --target-port=http --type=NodePort")
    assert re.search(r"front +NodePort +[\d.]+ +<none> +80:\d+/TCP .* app=web", kubectl("get svc -o wide"))
    kubectl("expose deploy web --cluster-ip=None")
    assert re.search(r"None +<none> +8080/TCP", kubectl("get svc web"))


@case("wait")
def test_wait(kubectl):
    kubectl("create -f -", pod_manifest())
    kubectl(f"wait pod -l app=web --for=condition=Ready --timeout={TIMEOUT_SECONDS:.0f}s")
    assert kubectl.field("pod web", ".status.phase") == "Running"
    assert re.search("timed out|deadline", kubectl.fails("wait pod web --for=condition=Never --timeout=1s"))
    if kubectl.is_new:
        kubectl("wait pod web --for=jsonpath={.status.phase}=Running")
        kubectl("delete pod web --wait=false")
        kubectl(f"wait pod web --for=delete --timeout={TIMEOUT_SECONDS:.0f}s")
        assert kubectl.names("pods") == []


@case("attach")
def test_attach(kubectl):
    kubectl(
        "create -f -", pod_manifest(command=["sh", "-c", "read a; echo got $a"], stdin=True, stdinOnce=True)
    )
    kubectl(f"wait pod web --for=condition=Ready --timeout={TIMEOUT_SECONDS:.0f}s")
    assert "got this" in kubectl("attach web -c main -i", "this\n")


@case(
    "debug", "1.20 can only copy pods: it adds ephemeral containers in a form that Kubernetes 1.22 dropped."
)
def test_debug(kubectl):
    kubectl("create -f -", pod_manifest())
    kubectl(f"debug web --copy-to=copy --image={IMAGE} -c look -- echo copied")
    block_until(lambda: "copied" in kubectl.run("logs copy -c look").stdout)
    if kubectl.is_new:
        kubectl(f"wait pod web --for=condition=Ready --timeout={TIMEOUT_SECONDS:.0f}s")
        kubectl(f"debug web -i -c shell --image={IMAGE} --target=main --profile=baseline -- sh", "ps; exit\n")
        # Without stdinOnce, the end of the input detaches kubectl, perhaps before the output comes.
        block_until(lambda: "httpd" in kubectl("logs web -c shell"))
