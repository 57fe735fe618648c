"""Printing the settings, and what an edited document changes."""

import copy
import re
from dataclasses import replace

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from h9s._pb.apiserver_pb2 import ApiserverConfiguration
from h9s._pb.cluster_backups_pb2 import BackupTarget, BackupTargetSpec
from h9s._pb.cluster_settings_pb2 import ClusterSettings, MachineDefaults, MachineReport
from h9s._pb.config_pb2 import Secret
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Namespace
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.pod_classes_pb2 import PriorityClass
from h9s.api.manifests import yaml_text
from h9s.api.objects import from_any
from h9s.client.cluster.settings import writes_between
from h9s.controllers.volumes.classes import local_path_class, replicated_class
from h9s.errors import InvalidError, RefusedError
from h9s.settings import places, table
from h9s.settings.changes import Changes
from h9s.settings.document import InForce, as_yaml

MACHINE = MachineReport(
    name="m1", shared=MachineDefaults(vip="192.0.2.9"), apiserver=ApiserverConfiguration(history_max_bytes=5)
)
DNS = {"provider": b"cloudflare", "auth-token": b"s3cret", "resolvers": b"192.0.2.1, [2001:db8::53]:53"}
STORED = {
    "backupTargets": [
        BackupTarget(metadata=ObjectMeta(name="offsite"), spec=BackupTargetSpec(url="/mnt", keep_daily=0))
    ],
    "oidc": [table.Oidc("https://id.example.com", "h9s", "s3cret", "A\nB\n").as_object()],
    "notifications": [table.Notifications("https://s3cret.example.com/s3cret").as_object()],
    "acmeDNS": [Secret(metadata=ObjectMeta(name="h9s-acme-dns"), data=DNS)],
    "storage": [local_path_class(), replicated_class()],
    "replicatedClasses": [replicated_class()],
}


def in_force(**stored) -> InForce:
    objects = {group.place: (STORED | stored).get(name, []) for name, group in table.GROUPS.items()}
    values = {name: places.read(group, objects[group.place]) for name, group in table.GROUPS.items()}
    return InForce(objects, values, {}, [MACHINE])


def changes_of(text: str, **stored) -> Changes:
    (document,) = yaml_text.documents(text)
    return Changes(document, in_force(**stored))


def stored_by(text: str, group):
    changes = changes_of(text)
    assert "s3cret" not in "".join(changes.lines)
    return changes.objects[group.place][0]


@settings(max_examples=25, deadline=None)
@given(st.text())
@example("a\n\n")
@example(" a\n# b\u2028c\x85")
@example("a \nb")
@example("(hidden)")
@example("no")
def test_the_printed_document_has_no_credentials_and_changes_nothing(text):
    oidc = [table.Oidc("https://id.example.com", "h9s", "s3cret", text).as_object()]
    printed = as_yaml(in_force(oidc=oidc))
    assert "s3cret" not in printed
    changes = changes_of(printed, oidc=oidc)
    assert (changes.lines, changes.warnings, changes.objects) == ([], [], in_force(oidc=oidc).objects)


def test_a_machine_has_only_what_it_reports_under_the_names_of_its_files():
    (document,) = yaml_text.documents(as_yaml(in_force()))
    assert document["machines"]["m1"] == {
        "config.yaml": {"vip": "192.0.2.9", "ingress": False, "worker": False},
        "apiserver.yaml": {"historyMaxBytes": 5},
    }


def test_credentials_stay_until_they_are_replaced():
    stored = stored_by("oidc: {clientId: 007, clientSecret: (hidden)}", table.Oidc)
    assert (stored.data["client-id"], stored.data["client-secret"]) == (b"007", b"s3cret")
    assert changes_of("notifications: {webhook: 'https://h/new'}").lines == [
        "notifications.webhook: replaced"
    ]
    stored = stored_by("acmeDNS: {waitSeconds: 30, options: {zone-id: 1}, resolvers: null}", table.AcmeDns)
    assert stored.data == {
        "provider": b"cloudflare",
        "auth_token": b"s3cret",
        "zone_id": b"1",
        "wait_seconds": b"30",
    }
    stored = stored_by("acmeDNS: {provider: desec, options: {auth_username: me}}", table.AcmeDns)
    assert "auth_token" not in stored.data


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[]", "expected a mapping"),
        ("netwrok: {}", "netwrok: unknown section, did you mean 'network'"),
        ("network: {upstreamDns: []}", "did you mean 'upstreamDNS'"),
        (
            "network: {podCIDR: 10.1.0.0/16}",
            "podCIDR: cannot be changed: it can be set only for a new cluster",
        ),
        ("network: {upstreamDNS: 192.0.2.1}", "must be a list"),
        ("network: {transport: ''}", "cannot be empty"),
        ("network: null", "network: must be a mapping"),
        ("notifications: {webhook:http://127.0.0.1:1/s3cret}", "webhook...: put a colon and a space"),
        ("{webhook=s3cret}", "a colon and a space"),
        ("acmeDNS: {options: {auth_token:s3cret: x}}", "a colon and a space"),
        ("notifications:", "has no value"),
        ("notifications: {webhook: s3cret}", "must begin with https://"),
        ("notifications: {webhook: [s3cret]}", "must be a single value"),
        ("notifications: {webhook: null}", "is required"),
        ("notifications: {after: -1s}", "must not be negative"),
        ('{"notifications": {"name": "\\ud800"}}', "valid Unicode"),
        ("rebalancing: off", "null to turn it off"),
        ("rebalancing: {}", "after: is required"),
        ("rebalancing: {after: 0}", "between 1s and a year"),
        ("rebalancing: {after: soon, withVolumes: 1}", "10m\n  rebalancing.withVolumes: must be true or"),
        ("page: {name: (required)}", "set one instead"),
        ("page: {name: 192.0.2.1}", "is not a DNS name"),
        ("oidc: {issuer: 'https://other.example.com'}", "are not sent to a different issuer"),
        ("oidc: {usernamePrefix: 'system:'}", "usernamePrefix: must be a word"),
        ("acmeDNS: {provider: desec}", "are not sent to a different provider"),
        ("acmeDNS: {provider: desec, options: {auth_token: (hidden), x: y}}", "no value to keep"),
        ("acmeDNS: {provider: cloudfare, options: null}", "did you mean 'cloudflare'"),
        ("acmeDNS: {options: {auth_tokn: s3cret}}", "but not auth_tokn"),
        ("acmeDNS: {provider: rfc2136, options: {key_secret: s3cret}}", "needs server"),
        ("acmeDNS: {waitSeconds: 9000}", "from 1 to 7200"),
        ("backupTargets: {other: {url: /a}}", "`howbectl backup target add`"),
        ("backupTargets: {offsite: null}", "cannot be added or removed"),
        ("backupTargets: {offsite: {url: /a}}", "url: cannot be changed"),
        ("backupTargets: {offsite: {keepDaily: 9999999999}}", "too large"),
        ("backupTargets: {offsite: {keepDaily: false}}", "whole number"),
        ("storage: {defaultClass: fast}", "choose one of local-path, replicated"),
        ("keys: {joinTokens: s3cret}", "replace the file on each server"),
        ("machines: {m1: {config.yaml: {vip: 192.0.2.8}}}", "edit the file on that machine"),
        ("machines: {m1: {config.yaml: {vpi: null}}}", "edit the file on that machine"),
    ],
)
def test_a_mistake_is_refused_with_the_way_out(text, message):
    with pytest.raises(InvalidError, match=re.escape(message)) as raised:
        changes_of(text)
    assert "s3cret" not in raised.value.message


def test_only_the_first_of_very_many_mistakes_are_named():
    with pytest.raises(InvalidError) as raised:
        Changes({"network": dict.fromkeys(map(str, range(1000)))}, in_force())
    assert raised.value.message.count("unknown setting") == 20


def test_a_deleted_line_gets_a_warning():
    changes = changes_of(as_yaml(in_force()).replace("    keepDaily: 0\n", ""))
    assert not changes.lines
    assert "are unchanged: backupTargets.offsite.keepDaily." in changes.warnings[0]


def test_the_version_follows_credentials_but_not_a_status():
    edited, later = as_yaml(in_force()).replace("after: 2m", "after: 3m"), copy.deepcopy(STORED)
    later["backupTargets"][0].metadata.resource_version = "9"
    assert changes_of(edited, **later).lines == ["notifications.after: 2m -> 3m"]
    later["notifications"][0].metadata.resource_version = "9"
    with pytest.raises(RefusedError, match="have changed since"):
        changes_of(edited, **later)


def test_acme_is_allowed_by_its_lease_unless_the_label_forbids_it():
    assert places.read(table.Acme, [Namespace(), Lease()]) == {"": table.Acme(True)}
    labelled = Namespace(metadata=ObjectMeta(labels={"h9s.io/acme": "false"}))
    assert places.read(table.Acme, [labelled, Lease()]) == {"": table.Acme(False)}


def test_acme_can_be_forbidden_before_a_server_turns_it_on():
    unset = [Namespace(metadata=ObjectMeta(name="h9s-system"))]
    changes = changes_of("acme: {allowed: false}", acme=unset)
    assert changes.lines == ["acme.allowed: null -> false"]
    forbidden = changes.objects[table.Acme.place]
    assert forbidden[0].metadata.labels == {"h9s.io/acme": "false"}
    assert not changes_of("acme: {allowed: false}", acme=forbidden).lines
    assert not changes_of(as_yaml(in_force(acme=unset)), acme=unset).lines


@pytest.mark.parametrize(
    ("section", "values", "credential"),
    [
        ("acmeDNS", {"provider": "cloudflare", "ttl": 60}, "options"),
        ("oidc", {"issuer": "https://id.example.com", "clientId": "h9s"}, "clientSecret"),
    ],
)
def test_repairing_a_section_drops_its_credential_only_if_asked(section, values, credential):
    found = replace(in_force(), values={}, problems={section: "one entry is wrong"})
    with pytest.raises(InvalidError, match=f"{section}.{credential}: cannot be kept"):
        Changes({section: values}, found)
    assert Changes({section: {**values, credential: None}}, found).lines


@pytest.mark.parametrize("text", ["a\n\n", "a\nb", " a\n# b\u2028c\x85", "\n"])
def test_no_report_of_a_worker_spoils_the_document(text):
    shared = MachineDefaults(ingress=True, ingress_classes=[text], trusted_proxies=["b", text])
    found = replace(in_force(), machines=[MachineReport(name="w1", shared=shared)])
    (document,) = yaml_text.documents(as_yaml(found))
    assert not Changes(document, found).lines


def test_the_former_default_class_is_written_before_the_new_one():
    classes = [PriorityClass(metadata=ObjectMeta(name=name), global_default=name == "b") for name in "ab"]
    changes = changes_of("priority: {defaultClass: a}", priority=classes)
    writes = writes_between(in_force(priority=classes).objects, changes.objects)
    assert [from_any(each.object).metadata.name for each in writes] == ["b", "a"]


def test_a_machine_default_that_is_reset_equals_what_machines_report():
    stored = ClusterSettings(metadata=ObjectMeta(name="cluster"))
    stored.spec.machine_defaults.access_log = False
    changes = changes_of("machineDefaults: {accessLog: null}", machineDefaults=[stored])
    (reset,) = changes.objects[table.MachineDefaults.place]
    assert reset.spec.HasField("machine_defaults")
    assert reset.spec.machine_defaults == MachineDefaults()


def test_resetting_acme_forbids_it_although_its_lease_exists():
    allowed = [Namespace(metadata=ObjectMeta(name="h9s-system", labels={"h9s.io/acme": "true"})), Lease()]
    reset = changes_of("acme: {allowed: null}", acme=allowed).objects[table.Acme.place]
    assert places.read(table.Acme, reset) == {"": table.Acme(False)}
