"""`howbectl cluster settings` against a real apiserver."""

import json
from pathlib import Path

import click
import pytest
import yaml

from h9s.api.manifests.codec import to_yaml
from h9s.cli.resources import settings
from h9s.client.objects.commits import commit
from h9s.controllers.volumes.classes import local_path_class, replicated_class
from h9s.settings.table import GROUPS, Rebalancing
from tests.integration.cli.support import make_user

SHOW, APPLY = "cluster settings", "cluster settings apply -f -"
OBJECTS = """
{apiVersion: h9s.io/v1, kind: BackupTarget, metadata: {name: offsite}, spec: {url: /mnt/backups}}
---
{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: usual}, value: 5}
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: other}, spec: {controller: a.org/b}}
"""
EVERYTHING = """
network: {upstreamDNS: [192.0.2.1], nodePortRange: 30000-31000}
backupTargets: {offsite: {keepDaily: 0, schedule: never}}
notifications: {webhook: "http://127.0.0.1:1/s3cret", after: 5m}
rebalancing: {after: 1h30m, withVolumes: true}
page: {name: cluster.example.com}
acme: {allowed: true}
acmeDNS: {provider: cloudflare, options: {auth_token: s3cret}, domains: [example.com]}
storage: {defaultClass: replicated}
replicatedClasses: {replicated: {resyncRate: 80Mi, replaceAfter: 1h}}
priority: {defaultClass: usual}
ingress: {defaultClass: other}
machineDefaults: {vip: 192.0.2.9, accessLog: false}
"""


@pytest.fixture(autouse=True)
def _objects(run):
    run("apply -f -", stdin="---\n".join((OBJECTS, to_yaml(local_path_class()), to_yaml(replicated_class()))))
    run(APPLY, stdin="{rebalancing: null, page: null}")


def test_every_section_is_stored_where_its_components_read_it(run):
    before = run(SHOW)
    planned = run(f"{APPLY} --dry-run", stdin=EVERYTHING)
    assert run(SHOW) == before
    assert run(APPLY, stdin=EVERYTHING) == planned.replace(" (dry run)", "")
    for target, expected in {
        "clusternetwork cluster": "- 192.0.2.1",
        "backuptarget offsite": "keepDaily: 0",
        "-n kube-system configmap h9s-rebalance": "after: 5400s",
        "-n h9s-system ingress h9s-page": "host: cluster.example.com",
        "-n h9s-system secret h9s-acme-dns": "auth_token: czNjcmV0",
        "namespace h9s-system": "h9s.io/acme: 'true'",
        "storageclass replicated": "resync-rate: 80Mi",
        "storageclass local-path": "is-default-class: 'false'",
        "priorityclass usual": "globalDefault: true",
        "ingressclass other": "is-default-class: 'true'",
        "clustersettings cluster": "accessLog: false",
    }.items():
        assert expected in run(f"get {target} -o yaml")
    printed = run(SHOW)
    assert "s3cret" not in printed + planned
    assert list(yaml.safe_load(printed)) == ["version", *GROUPS, "machines"]
    for text in (EVERYTHING, printed, run(f"{SHOW} -o json")):
        assert run(APPLY, stdin=text) == "settings unchanged\n"
    assert run(SHOW) == printed
    run(APPLY, stdin="machineDefaults: {vip: null}")
    assert json.loads(run("get clustersettings cluster -o json"))["spec"] == {
        "machineDefaults": {"accessLog": False}
    }


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_from_windows_is_the_same_document(run, encoding):
    Path("settings.yaml").write_text(run(SHOW), encoding=encoding, newline="\r\n")
    assert run(f"{SHOW} apply -f settings.yaml") == "settings unchanged\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("network: {upstreamDNS: [x]}", "network.upstreamDNS[0]: 'x' is not"),
        ("backupTargets: {offsite: {schedule: often}}", "backupTargets.offsite.schedule: "),
        ("replicatedClasses: {replicated: {resyncRate: 1}}", "replicatedClasses.replicated.resyncRate: must"),
        ("machineDefaults: {vip: x}", "machineDefaults.vip: "),
        ("---\npage: null", "found 2"),
        ("page:\n\tname: a.example.com", "not with tabs"),
        pytest.param("#" * (2 << 20), "at most 2 MiB", id="too long"),
    ],
)
def test_nothing_is_applied_if_one_part_is_refused(howbectl, run, text, message):
    before = run(SHOW)
    refused = howbectl(APPLY, stdin="rebalancing: {after: 1m}\n" + text)
    assert (refused.exit_code, refused.stdout) == (1, "")
    assert message in refused.stderr
    assert run(SHOW) == before


def test_an_older_document_does_not_undo_another_command(howbectl, run):
    printed = run(SHOW)
    run("web --set-name Page.Example.com.")
    refused = howbectl(APPLY, stdin=printed).stderr
    assert "have changed since" in refused
    assert "page: turned off" in refused
    assert "name: page.example.com" in run(SHOW)


def test_a_change_between_reading_and_writing_is_not_overwritten(howbectl, run, monkeypatch):
    run(APPLY, stdin="rebalancing: {after: 7m}")

    async def commit_second(client, writes, reporter, **options):
        await client.update(Rebalancing(after=540).as_object())
        await commit(client, writes, reporter, **options)

    monkeypatch.setattr(settings, "commit", commit_second)
    assert "have changed since" in howbectl(APPLY, stdin=run(SHOW).replace("after: 7m", "after: 8m")).stderr
    assert "after: 9m" in run(SHOW)


def test_the_editor_opens_again_with_the_mistake(run, monkeypatch):
    def edit(text, **_):
        assert "# Source: ConfigMap" in text
        if "did you mean 'after'" in text:
            return text.replace("{aftr:", "{after:")
        return text.replace("rebalancing: null", "rebalancing: {aftr: 3m}")

    monkeypatch.setattr(click, "edit", edit)
    assert run(f"{SHOW} edit") == "rebalancing.after: null -> 3m\nsettings configured\n"


def test_a_wrong_object_is_named_and_stays_until_it_is_replaced(howbectl, run):
    run("-n kube-system create configmap h9s-rebalance --from-literal after=soon")
    shown = howbectl(SHOW)
    assert "rebalancing is not shown: the ConfigMap kube-system/h9s-rebalance is invalid" in shown.stderr
    assert run(APPLY, stdin=shown.stdout) == "settings unchanged\n"
    run(APPLY, stdin="rebalancing: {after: 1m}")
    assert howbectl(SHOW).stderr == ""


def test_a_user_is_told_what_they_may_not_read_or_change(howbectl, run):
    user = make_user(run, "vera")
    run("create clusterrolebinding vera --clusterrole=view --user=vera")
    shown = howbectl(f"{user} {SHOW}")
    (warning,) = shown.stderr.splitlines()
    assert "notifications" in warning
    assert "notifications is not shown" in shown.stdout
    assert "notifications is not shown" in howbectl(f"{user} {SHOW} -o json").stderr
    assert yaml.safe_load(shown.stdout).keys() & {"notifications", "rebalancing"} == {"rebalancing"}
    assert run(f"{user} {APPLY}", stdin=shown.stdout) == "settings unchanged\n"
    assert "leave this section out" in howbectl(f"{user} {APPLY}", stdin="notifications: null").stderr
    assert "Forbidden" in howbectl(f"{user} {APPLY}", stdin="rebalancing: {after: 1m}").stderr
