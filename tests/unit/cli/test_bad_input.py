"""Each mistake gets one clear message on stderr and an exit code, and changes nothing."""

from __future__ import annotations

from pathlib import Path

import pytest

from h9s import pki
from h9s._pb import api_pb2
from h9s.api.details import Fault
from h9s.client.connection.explanations import explain
from h9s.client.connection.grpc_errors import to_error
from h9s.client.connection.transport import RefusedCertificateError
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

DEPLOYMENT = """apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
      - name: app
        image: web:1
"""


@pytest.mark.parametrize("verb", ["apply", "create"])
@pytest.mark.parametrize(
    ("change", "words"),
    [
        (("  replicas: 2", "  replicas: 2\n   selector: x"), ["web.yaml:7: malformed YAML"]),
        (
            ("kind: Deployment", "kind: Deploymnet"),
            ["web.yaml:2: kind", "'Deploymnet'", "did you mean 'Deployment'?"],
        ),
        (
            ("      containers:", "      contaniers:"),
            ["web.yaml:13: spec.template.spec.contaniers: unknown field, did you mean 'containers'?"],
        ),
        (("replicas: 2", "replicas: two"), ["web.yaml:6: spec.replicas"]),
        (("name: web", "name: Web_1"), ["metadata.name", "'Web_1' is not a valid name"]),
        (
            ("matchLabels: {app: web}", "matchLabels: {app: other}"),
            ["spec.template.metadata.labels", "selector"],
        ),
        (("name: web\n", "name: web\n  name: web\n"), ["web.yaml:5", "duplicate key 'name'"]),
        (("apps/v1", "apps/v9"), ["web.yaml:1: apiVersion: 'apps/v9' has no kind Deployment"]),
    ],
)
def test_a_faulty_manifest(
    cluster: FakeCluster,
    howbectl: Howbectl,
    tmp_path: Path,
    verb: str,
    change: tuple[str, str],
    words: list[str],
) -> None:
    (tmp_path / "web.yaml").write_text(DEPLOYMENT.replace(*change))
    before = cluster.objects.revision
    result = howbectl(f"{verb} -f web.yaml")
    assert result.exit_code == 1
    assert result.stdout == ""
    assert len(result.stderr.splitlines()) == 1
    for word in words:
        assert word in result.stderr
    assert cluster.objects.revision == before


@pytest.mark.parametrize(
    ("verb", "words"),
    [("apply", "needs metadata.name"), ("create", "metadata.name"), ("delete", "has no metadata.name")],
)
@pytest.mark.parametrize("metadata", ["", "metadata:\n", "metadata: {}\n", "metadata: {labels: {a: b}}\n"])
def test_an_object_without_a_name(
    cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path, verb: str, words: str, metadata: str
) -> None:
    (tmp_path / "a.yaml").write_text(f"kind: Pod\n{metadata}spec: {{containers: [{{name: c, image: x}}]}}\n")
    before = cluster.objects.revision
    result = howbectl(f"{verb} -f a.yaml")
    assert result.exit_code == 1
    assert words in result.stderr
    assert len(result.stderr.splitlines()) == 1
    assert cluster.objects.revision == before


@pytest.mark.parametrize("verb", ["apply", "create", "delete"])
@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("-f nope.yaml", "the file nope.yaml does not exist"),
        ("-f empty", "the folder empty has no manifests"),
        ("-f empty.yaml", "there are no objects in empty.yaml"),
        ("-f binary.yaml", "binary.yaml is not UTF-8 text"),
        ("-f - -f -", "standard input can be read only once"),
        ("-f twice.yaml", 'Pod "a" is given twice, in twice.yaml'),
        ("-f elsewhere.yaml -n mine", "is in namespace 'theirs', but the command line specifies 'mine'"),
    ],
)
def test_invalid_files_are_refused(
    cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path, verb: str, arguments: str, words: str
) -> None:
    manifest = "kind: Pod\nmetadata: {name: a}\nspec: {containers: [{name: c, image: x}]}\n"
    (tmp_path / "empty").mkdir()
    (tmp_path / "empty.yaml").write_text("# nothing\n---\n")
    (tmp_path / "binary.yaml").write_bytes(b"\xff\x00")
    (tmp_path / "twice.yaml").write_text(f"{manifest}---\n{manifest}")
    (tmp_path / "elsewhere.yaml").write_text(manifest.replace("{name: a}", "{name: a, namespace: theirs}"))
    before = cluster.objects.revision
    result = howbectl(f"{verb} {arguments}", stdin="")
    assert result.exit_code == 1
    assert words in result.stderr
    assert len(result.stderr.splitlines()) == 1
    assert cluster.objects.revision == before


def test_an_unreadable_file_is_an_error(
    howbectl: Howbectl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "web.yaml").write_text(DEPLOYMENT)

    def refuse(_path: Path) -> bytes:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(Path, "read_bytes", refuse)
    assert howbectl("apply -f web.yaml").stderr == "error: cannot read web.yaml: Permission denied\n"


def test_creating_an_existing_object_is_an_error(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    before = cluster.objects.revision
    result = howbectl("run a --image=x")
    assert result.exit_code == 1
    assert result.stderr.startswith("Error from server (AlreadyExists): ")
    assert cluster.objects.revision == before


@pytest.mark.parametrize(
    "line",
    [
        "get pod nope",
        "describe pod nope",
        "delete pod nope",
        "scale deploy nope --replicas=1",
        "rollout status deploy/nope",
        "rollout undo deploy/nope",
        "label pod nope a=b",
        "logs nope",
        "exec nope -- ls",
        "cordon nope",
        "wait --for=condition=Ready pod/nope",
    ],
)
def test_a_missing_object_is_an_error(cluster: FakeCluster, howbectl: Howbectl, line: str) -> None:
    before = cluster.objects.revision
    result = howbectl(line)
    assert result.exit_code == 1
    assert result.stdout == ""
    assert result.stderr.startswith("Error from server (NotFound): ")
    assert '"nope" not found' in result.stderr
    assert cluster.objects.revision == before


@pytest.mark.parametrize(
    ("line", "code", "words"),
    [
        ("gett pods", 2, "there is no command 'gett', did you mean 'get'?"),
        ("get", 2, "specify a kind"),
        ("get podz", 1, "unknown kind 'podz', did you mean 'Pod'?"),
        ("get csidrivers", 1, "no objects of the kind 'csidrivers', because h9s runs no CSI drivers"),
        ("get pods --otput=yaml", 2, "No such option"),
        ("get pods -o xml", 2, "unknown output format 'xml'"),
        ("get pods a -l a=b", 2, "names or a selector, not both"),
        ("get pods a -A", 2, "name is unique only in its namespace"),
        ("get pods,deploy -w", 2, "--watch can watch only one kind"),
        ("get pods -l a=b=c", 1, "label selector"),
        ("delete pods", 2, "specify the objects by name, or select them with --all"),
        ("delete", 2, "specify a kind"),
        ("delete pod a --wait=perhaps", 2, "the value must be true or false"),
        (
            "delete pod a --force --grace-period=5",
            2,
            "--force stops pods immediately, so it cannot be used with",
        ),
        ("scale deploy web", 2, "--replicas"),
        ("scale deploy web --replicas=-1", 2, "--replicas"),
        ("scale deploy web --replicas=many", 2, "--replicas"),
        ("scale pod web --replicas=1", 2, "pods have no replicas to scale"),
        ("scale ing web --replicas=1", 2, "error: ingresses have no replicas to scale"),
        ("scale deploy --replicas=1", 2, "specify the deployment"),
        ("rollout status pod/web", 2, "StatefulSets and DaemonSets have rollouts, not pods"),
        ("rollout pause sts/db", 2, "only Deployments can be paused"),
        ("run web", 2, "--image"),
        ("run web --image=x --env=A", 2, "write NAME=VALUE"),
        ("run web --image=x --command", 2, "--command requires a command"),
        ("create", 2, "specify a manifest with -f"),
        ("get pods --output-watch-events", 2, "needs --watch"),
        ("logs", 2, "name a pod"),
        ("logs web --since=soon", 2, "'soon' is not a duration"),
        ("exec web", 2, "specify the command to run"),
        ("label pod web", 2, "specify what to change"),
        ("wait --for=ready pod/web", 2, "use condition=TYPE"),
        ("completion tcsh", 2, "'tcsh' is not one of"),
    ],
)
def test_invalid_command_lines_are_refused(
    cluster: FakeCluster, howbectl: Howbectl, line: str, code: int, words: str
) -> None:
    before = cluster.objects.revision
    result = howbectl(line)
    assert result.exit_code == code, result.stderr
    assert words in result.stderr
    assert cluster.objects.revision == before


def test_an_expired_certificate_is_named_first(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    cause = "a:1 does not accept this client's certificate: it ended on 2020-01-01"

    async def refuse(*arguments: object, timeout: float) -> None:
        raise RefusedCertificateError(cause)

    monkeypatch.setattr(cluster, "unary", refuse)
    said = howbectl("get pods").stderr
    assert said.startswith(f"error: {cause}")
    assert "howbectl user issue" in said


@pytest.mark.parametrize(
    ("role", "advice"),
    [
        (pki.ROLE_USER, "`howbectl user issue ann`"),
        (pki.ROLE_ADMIN, "/etc/h9s"),
        (pki.ROLE_NODE, "component"),
    ],
)
def test_the_advice_for_an_expired_certificate_fits_its_role(role: str, advice: str) -> None:
    own = pki.issue(pki.create_ca("ca"), common_name="ann", organization=role)
    error = RefusedCertificateError("it ended on 1969-12-31").with_details(fault=Fault.CERTIFICATE_EXPIRED)
    said = explain(error, ("a:1",), own.certificate, now=0)
    assert "this machine's clock says 1970-01-01 00:00 UTC" in said
    assert advice in said


@pytest.mark.parametrize(
    "answer",
    ["unknown kind 'User.h9s.io'; `howbectl api-resources`", "'h9s.v1.User' is not a kind of object"],
)
def test_an_apiserver_without_a_built_in_kind_is_called_too_old(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, answer: str
) -> None:
    async def refuse(*arguments: object, timeout: float) -> None:
        raise to_error(api_pb2.ErrorDetail(reason="Invalid", message=answer))

    monkeypatch.setattr(cluster, "unary", refuse)
    assert howbectl("user list").stderr == "error: the apiserver is too old for users.h9s.io: upgrade it\n"


@pytest.mark.parametrize("line", ["describe pod web", "annotate pod web --list", "set env pod/web --list"])
def test_the_text_of_an_object_cannot_control_the_terminal(
    cluster: FakeCluster, howbectl: Howbectl, line: str
) -> None:
    odd, text = reported_pod(), "a\x1b]0;title\x07"
    odd.metadata.annotations["note"] = text
    odd.spec.containers[0].env.add(name="NOTE", value=text)
    cluster.put(odd)
    shown = howbectl(line).stdout
    assert "a\\x1b]0;title\\x07" in shown
    assert "\x1b" not in shown
