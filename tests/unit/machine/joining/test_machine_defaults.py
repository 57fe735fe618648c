"""The cluster's defaults for new machines: where they come from, who takes them, and what doctor says."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

import pytest

from h9s import pki
from h9s._pb.cluster_settings_pb2 import ClusterSettings, MachineDefaults, MachineReport
from h9s._pb.core_pb2 import Node
from h9s._pb.machine_pb2 import MachineConfiguration
from h9s.api.cluster.cluster_settings import REPORT_ANNOTATION, machine_reports
from h9s.api.machines.machine_defaults import with_report
from h9s.diagnosis.verdict import fault
from h9s.machine.checks.differences import difference_findings
from h9s.machine.identity import SERVER, WORKER
from h9s.machine.joining import defaults
from h9s.machine.own_settings import shared_settings
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import load_settings

VIP, CA = "192.0.2.9", pki.create_ca("acme")
EVERYTHING = MachineDefaults(
    vip=VIP,
    ingress=True,
    ingress_classes=["nginx"],
    trusted_proxies=["192.0.2.1"],
    max_header_size="64k",
    access_log=False,
    acme_email="me@example.com",
    acme_server="https://ca.example/directory",
    acme_ca=CA.certificate.decode(),
)


def server(name, *, worker=True, apiserver=None, **shared):
    return MachineReport(name=name, worker=worker, shared=shared, apiserver=apiserver or {})


def reported(stored, *reports, members="abc"):
    for report in reports:
        stored = with_report(stored, report, members=members, voters=members)
    return stored


def test_the_first_servers_options_stay_the_defaults():
    stored = reported(ClusterSettings(), server("a"), members="a")
    stored = reported(stored, server("b", ingress=True), members="ab")
    assert stored.spec.HasField("machine_defaults")
    assert stored.spec.machine_defaults == MachineDefaults()
    assert reported(stored, server("a"), server("b", ingress=True)) == stored
    assert [each.name for each in reported(stored, server("a"), members="a").status.servers] == ["a"]


def test_an_upgraded_cluster_hears_all_servers_first():
    stored = reported(ClusterSettings(), server("a"), server("b", vip=VIP))
    assert not stored.spec.HasField("machine_defaults")
    stored = reported(stored, server("c", ingress=True))
    assert stored.spec.machine_defaults == MachineDefaults(vip=VIP, ingress=True)


def test_a_default_follows_all_servers_unless_it_was_chosen():
    stored = reported(ClusterSettings(), server("a"), server("b"), server("c", worker=False))
    stored.spec.machine_defaults.max_header_size = "32k"
    stored = reported(stored, server("a", ingress=True, max_header_size="64k"))
    assert not stored.spec.machine_defaults.ingress
    stored = reported(stored, server("b", ingress=True, max_header_size="64k"))
    assert stored.spec.machine_defaults == MachineDefaults(ingress=True, max_header_size="32k")


@pytest.mark.parametrize("text", ["", "[]", "{", "[" * 100_000], ids=len)
def test_a_damaged_report_of_a_worker_is_none(text):
    node = Node(metadata={"name": "w", "annotations": {REPORT_ANNOTATION: text}})
    assert machine_reports(ClusterSettings(), [node], members=()) == []


@pytest.fixture
def join(tmp_path, monkeypatch):
    """Returns what a machine has in force after it has joined with a file and options."""
    monkeypatch.setattr(defaults, "vip_error", lambda *_: "")
    monkeypatch.setattr(defaults, "ingress_findings", lambda _: [])
    layout = Layout(etc=tmp_path, state=tmp_path, run=tmp_path)

    def join(role=SERVER, file=b"", **given):
        layout.configuration.write_bytes(file)
        options = MachineConfiguration(address="192.0.2.2", **given)
        defaults.take_defaults(EVERYTHING, load_settings(layout.configuration, options), layout, role=role)
        return shared_settings(load_settings(layout.configuration, options))

    return join


@pytest.mark.parametrize(
    "file", [b"", b"\xef\xbb\xbf# Mine.\r\ngpus: false", "gpus: false\r\n".encode("utf-16")]
)
def test_a_server_takes_everything_and_says_so(join, file, capsys):
    assert join(file=file) == EVERYTHING
    said = capsys.readouterr()
    assert f"inherited the cluster's --vip {VIP} --ingress --ingress-class nginx" in said.out
    assert not said.err


def test_its_own_settings_win(join, capsys):
    own = join(file=b"trustedProxies: []\naccessLog: true\n", vip="192.0.2.8")
    assert (own.vip, own.trusted_proxies, own.HasField("access_log")) == ("192.0.2.8", [], False)
    assert not join(ingress=True, acme_email="a@example.com", acme_server="https://other.example").acme_ca
    assert join(cluster_defaults=False) == MachineDefaults()
    assert join(ingress=False) == join(worker=False) == MachineDefaults(vip=VIP)
    assert f"Ingresses do not respond at {VIP}" in capsys.readouterr().err


def test_a_worker_takes_only_the_options_of_an_ingress_that_it_was_given(join):
    assert join(WORKER) == MachineDefaults()
    own = join(WORKER, ingress=True)
    assert (own.vip, own.acme_email) == ("", EVERYTHING.acme_email)


def test_what_does_not_fit_is_left_out_with_the_cause(join, monkeypatch, capsys):
    assert join(file=b"{gpus: false}") == MachineDefaults()
    assert "one entry per line" in capsys.readouterr().err
    monkeypatch.setattr(
        defaults, "ingress_findings", lambda _: [fault("haproxy is not installed", "install it")]
    )
    assert join(external_address="203.0.113.1") == MachineDefaults()
    said = capsys.readouterr().err
    assert f"skipped --vip {VIP}: this server has an --external-address" in said
    assert "skipped --ingress: haproxy is not installed" in said


def test_a_key_in_the_ca_file_stays_on_the_machine(join, tmp_path):
    (tmp_path / "own.pem").write_bytes((CA.key + CA.certificate).replace(b"\n", b"\r\n"))
    assert join(file=b"acmeEmail: a@example.com\nacmeCaFile: own.pem\n").acme_ca == CA.certificate.decode()


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        ({"vip": ""}, f"only a can hold the virtual address {VIP}"),
        ({"ingress": False}, "that does not run the ingress controller: b"),
        ({"worker": False}, "that does not run the ingress controller: b"),
        ({"trusted_proxies": ["192.0.2.1"]}, "trustedProxies is not set on a and 192.0.2.1 on b"),
        ({"acme_email": ""}, "acmeEmail is set on a and not set on b"),
        ({"acme_server": "https://ca.example"}, "either authority"),
        ({"apiserver": {"audit": {"enabled": True}}}, "audit.enabled is false on a and true on b"),
    ],
)
def test_doctor_names_a_difference_that_does_harm(change, cause):
    usual = {"vip": VIP, "ingress": True, "acme_email": "me@example.com"}
    (finding,) = difference_findings([server("a", **usual), server("b", **{**usual, **change})], EVERYTHING)
    assert cause in finding.cause


def test_doctor_accepts_differences_between_machines_that_share_no_address():
    servers = [server("a", ingress=True), server("b", ingress=True, ingress_classes=["nginx"]), server("c")]
    assert not list(difference_findings(servers, MachineDefaults(ingress=True)))
    (finding,) = difference_findings(servers, MachineDefaults(vip=VIP))
    assert "no server has the cluster's default virtual address" in finding.cause
