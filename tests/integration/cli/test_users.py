"""Users, roles and tokens with howbectl, against a real apiserver."""

from __future__ import annotations

import base64
import json
import re
import stat
from pathlib import Path

import pytest
import yaml

from h9s.config import ClientConfig
from h9s.pki import is_pair
from tests.integration.cli.conftest import Howbectl, Run
from tests.integration.cli.support import DEFINITION, make_user, widget


def test_a_new_user_gets_private_files_and_advice_on_rights(run: Run) -> None:
    said = run("user create alice --group dev --group ops -n shop --address gate.example.com:443")
    assert "howbectl create rolebinding alice-edit --clusterrole=edit --user=alice -n shop" in said
    modes = {
        path.name: stat.S_IMODE(path.stat().st_mode) for path in (Path("alice"), *Path("alice").iterdir())
    }
    assert modes == {"alice": 0o700, "howbectl.yaml": 0o600, "kubeconfig": 0o600}
    config, kubeconfig = (
        ClientConfig.load("alice/howbectl.yaml"),
        yaml.safe_load(Path("alice/kubeconfig").read_text()),
    )
    assert is_pair(config.certificate, base64.b64decode(kubeconfig["users"][0]["user"]["client-key-data"]))
    assert kubeconfig["clusters"][0]["cluster"]["server"] == "https://gate.example.com:443"
    assert config.namespace == "shop"


def test_a_new_user_is_known_by_name_and_groups(run: Run) -> None:
    run("user create wilma --group dev --group ops")
    me = json.loads(run("--config wilma/howbectl.yaml auth whoami -o json"))["status"]["userInfo"]
    assert (me["username"], set(me["groups"])) == ("wilma", {"dev", "ops", "system:authenticated"})
    assert "dev,ops" in run("user list")
    assert run("user ls -o name") == run("user list -o name")
    assert run("user token wilma").count(".") == 2


def test_all_files_of_a_user_work_until_revoked(howbectl: Howbectl, run: Run) -> None:
    run("user create rita")
    config = ClientConfig.load("rita/howbectl.yaml")
    assert "rita" in run("--config rita/howbectl.yaml auth whoami")
    run("user issue rita --dir second")
    assert ClientConfig.load("second/howbectl.yaml").key != config.key
    run("--config second/howbectl.yaml cluster renew-certificate")
    assert "rita" in run("--config second/howbectl.yaml auth whoami")
    assert run("user revoke rita") == "user.h9s.io/rita revoked\n"
    for folder in ("rita", "second"):
        assert "Unauthenticated" in howbectl(f"--config {folder}/howbectl.yaml auth whoami").stderr
    assert howbectl("user revoke rita").exit_code == 1


def test_web_prints_a_new_link_for_whoever_asks(howbectl: Howbectl, run: Run) -> None:
    as_wanda = make_user(run, "wanda")
    first, second = (howbectl(f"{as_wanda} web --address https://gate.example.com:443/") for _ in range(2))
    assert re.fullmatch(r"https://gate\.example\.com:443/ui/#/sign-in/[0-9a-f]{32}\n", first.stdout)
    assert first.stdout != second.stdout
    assert "works once" in first.stderr
    assert "certificate authority" in first.stderr
    for options, said in [
        ("--as wanda", "not as the user given with --as"),
        ("--address nowhere", "HOST:PORT"),
        ("--local --address a:1", "cannot be used together"),
        ("", "no gateway is ready"),
        ("--set-name a.example --local", "prints no link"),
    ]:
        refused = howbectl(f"web {options}")
        assert (bool(refused.exit_code), refused.stdout) == (True, "")
        assert said in refused.stderr
    assert run("get leases -n h9s-system -l h9s.io/sign-in").count("user/wanda") == 2
    assert "named a.example" in run("web --set-name a.example")
    assert "a.example" in run("get ingress h9s-page -n h9s-system")
    run("delete ingress h9s-page -n h9s-system")


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--dir taken", "taken/kubeconfig already exists"),
        ("--dir taken/kubeconfig/below", "cannot write the files"),
        ("--duration 1m", "error: --duration: may not specify a duration less than 10 minutes"),
        ("--address nowhere", "HOST:PORT"),
    ],
)
def test_a_failed_creation_leaves_nothing(howbectl: Howbectl, options: str, said: str) -> None:
    Path("taken").mkdir()
    Path("taken/kubeconfig").write_text("mine")
    refused = howbectl(f"user create bob {options}")
    assert refused.exit_code
    assert said in refused.stderr
    assert "NotFound" in howbectl("get user bob").stderr
    assert sorted(map(str, Path().rglob("*"))) == ["taken", "taken/kubeconfig"]
    assert Path("taken/kubeconfig").read_text() == "mine"


def test_a_user_who_exists_is_kept(howbectl: Howbectl, run: Run) -> None:
    run("user create carol")
    before = Path("carol/howbectl.yaml").read_text()
    assert "howbectl user issue carol" in howbectl("user create carol --overwrite").stderr
    assert "--overwrite" in howbectl("user issue carol").stderr
    assert Path("carol/howbectl.yaml").read_text() == before
    run("user issue carol --overwrite")
    assert Path("carol/howbectl.yaml").read_text() != before


def test_can_i_and_impersonation(howbectl: Howbectl, run: Run) -> None:
    own = make_user(run, "dan", "--role=logs")
    run("create role logs --verb=get --resource=po/log,deploy --resource-name=web -n dan")
    for who in (own, "--as dan -n dan"):
        for question, answer in {
            "get pods/web --subresource=log": "yes",
            "get deploy web": "yes",
            "get deploy/other": "no",
            "get pods/web": "no",
            "get deploy/web -A": "no",
            "'*' '*'": "no",
            "get /version": "yes",
        }.items():
            result = howbectl(f"auth can-i {question} {who}")
            assert (result.stdout, result.exit_code) == (f"{answer}\n", int(answer == "no")), question
        assert "deployments.apps [] [web] [get]" in " ".join(run(f"auth can-i --list {who}").split())
    assert 'cannot list resource "pods"' in howbectl("--as dan get pods").stderr
    assert "[a b system:authenticated]" in run("--as-group a auth whoami --as dan --as-group b")
    assert "cannot impersonate" in howbectl(f"{own} --as admin get pods").stderr


def test_commands_need_the_verbs_that_kubectl_needs(howbectl: Howbectl, run: Run) -> None:
    own = make_user(run, "eve", "--role=narrow")
    manifest = run("create deployment web --image=web -n eve --dry-run=client -o yaml")
    run("apply -f -", stdin=manifest)

    def allow(verbs: str, resources: str) -> None:
        role = run(
            f"create role narrow --verb={verbs} --resource={resources} -n eve --dry-run=client -o yaml"
        )
        run("apply -f -", stdin=role)

    allow("get,patch", "deploy")
    for line in (
        "label deploy/web a=b",
        "set image deploy/web web=web:2",
        "rollout restart deploy/web",
        "apply -f -",
    ):
        run(f"{own} {line}", stdin=manifest)
    assert 'cannot update resource "deployments"' in howbectl(f"{own} replace -f -", stdin=manifest).stderr
    assert (
        'cannot patch resource "deployments/scale"' in howbectl(f"{own} scale deploy/web --replicas=2").stderr
    )
    assert "Not Shown: events, replicasets.apps" in " ".join(run(f"{own} describe deploy/web").split())
    allow("get,patch", "deploy,deploy/scale")
    run(f"{own} scale deploy/web --replicas=2")
    allow("delete", "deploy")
    assert run(f"{own} delete deploy/web") == 'deployment.apps "web" deleted\n'
    run(f"{own} delete deploy/web --ignore-not-found")


def test_everyday_commands_of_an_editor_and_a_viewer(howbectl: Howbectl, run: Run) -> None:
    editor = make_user(run, "fay", "--clusterrole=edit")
    viewer = make_user(run, "gus")
    run("create rolebinding gus --clusterrole=view --user=gus -n fay")
    for line in (
        "create deployment web --image=web --port=80",
        "expose deploy/web",
        "create ingress web --rule=example.com/=web:80,tls=certificate",
        "run one --image=web",
        "create serviceaccount robot",
        "create token robot --audience=vault -o yaml",
        "scale deploy/web --replicas=2",
    ):
        run(f"{editor} {line}")
    pruning = howbectl(
        f"{editor} apply --prune -l a=b -f -", stdin="{kind: ConfigMap, metadata: {name: c, labels: {a: b}}}"
    )
    assert (pruning.stdout, "not pruned" in pruning.stderr) == ("configmap/c created\n", True)
    for line in (
        "get deploy,svc,pods",
        "get pods --at 0s",
        "history deploy/web",
        "diff --from 1 deploy",
        "rollout history deploy/web",
        "events",
        "version",
        "kubeconfig",
    ):
        run(f"{viewer} -n fay {line}")
    described = run(f"{viewer} -n fay describe deploy,svc,ingress,pods")
    assert "Not Shown" not in described
    assert "no such Secret" not in described
    assert 'cannot list resource "secrets"' in howbectl(f"{viewer} -n fay get secrets").stderr
    run(f"{editor} delete deploy/web pod/one")


def test_custom_kinds_need_no_permission_for_definitions(howbectl: Howbectl, run: Run) -> None:
    own = make_user(run, "hal", "--role=widgets")
    run("apply -f -", stdin=DEFINITION)
    run("create role widgets --verb='*' --resource=wd -n hal")
    assert "Forbidden" in howbectl(f"{own} get crds").stderr
    run(f"{own} apply -f -", stdin=widget())
    assert run(f"{own} get wd --no-headers").split() == ["a", "red"]
    assert "color" in run(f"{own} explain wd.spec")


@pytest.mark.parametrize("kind", ["role", "clusterrole"])
@pytest.mark.parametrize("dry_run", ["client", "server"])
def test_a_mistyped_verb_gets_one_warning(howbectl: Howbectl, kind: str, dry_run: str) -> None:
    said = howbectl(f"create {kind} typo --verb=gett --resource=pods --dry-run={dry_run}").stderr
    assert said.count("did you mean 'get'?") == 1


def test_a_refused_lifetime_of_a_token_names_the_option(howbectl: Howbectl, run: Run) -> None:
    run("user create brief")
    run("create serviceaccount brief")
    for line in ("user token brief --duration=1m", "create token brief --duration=2000000h"):
        assert howbectl(line).stderr.startswith("error: --duration: may not")


def test_the_history_hides_the_values_of_secrets(howbectl: Howbectl, run: Run) -> None:
    as_sue = make_user(run, "sue", "--clusterrole=edit")
    manifest = "{apiVersion: v1, kind: Secret, metadata: {name: s, annotations: {c: %s}}, data: {k: %s}}"
    for value in ("b2xk", "bmV3"):
        run("apply -n sue -f -", stdin=manifest % (value, value))
    first = json.loads(run("history secret s -n sue -o json"))[-1]["revision"]
    undo = f"undo secret s --to-revision {first} --dry-run"
    reads = ("history secret s", "history secret s -o yaml", f"diff --from {first}", "diff --from 1 -o json")
    for line in (*reads, undo):
        assert "***" in (shown := run(f"{line} -n sue"))
        assert not re.search("b2xk|bmV3", shown)
        assert "bmV3" in run(f"{line} -n sue --show-secrets")
        assert "secrethistory" in howbectl(f"{as_sue} {line} -n sue --show-secrets").stderr
    assert "data.k: *** (before) -> *** (after)" in run(f"{as_sue} diff --from {first} -n sue")
