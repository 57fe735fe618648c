"""The configuration file and the data folder's identity."""

from pathlib import Path

import pytest
import yaml

from h9s.apiserver.data import data_dir
from h9s.apiserver.settings import AuditSettings, Settings, Timings
from h9s.errors import UsageError
from h9s.raft.settings import HistorySettings
from tests.builders.machines import APISERVER_SETTINGS, apiserver_settings


def load(tmp_path, document):
    path = tmp_path / "apiserver.yaml"
    path.write_text(document if isinstance(document, str) else yaml.safe_dump(document))
    return Settings.load(path)


def test_a_whole_file_is_understood(tmp_path):
    settings = load(
        tmp_path, apiserver_settings(timings={"electionTimeoutMs": [200, 400], "nodeGracePeriodMs": 9000})
    )
    assert (settings.cluster_id, settings.replica_id) == ("c1", "r1")
    assert settings.data_dir == tmp_path / "data"
    assert settings.pki.certificate == Path("/etc/r1.crt")
    assert settings.replicas[1].join_address == "127.0.0.1:7413"
    assert settings.timings == Timings(election_timeout_ms=(200, 400), node_grace_period_ms=9000)


def test_the_audit_log_is_beside_the_data_unless_it_is_moved_or_turned_off(tmp_path):
    assert load(tmp_path, APISERVER_SETTINGS).audit == AuditSettings(
        tmp_path / "data" / "audit" / "audit.log"
    )
    moved = apiserver_settings(audit={"enabled": True, "path": "a.log", "maxBytes": 1000, "maxFiles": 2})
    assert load(tmp_path, moved).audit == AuditSettings(tmp_path / "a.log", 1000, 2)
    assert load(tmp_path, apiserver_settings(audit={"enabled": False})).audit is None
    with pytest.raises(UsageError, match=r"audit\.maxFiles: expected a positive number"):
        load(tmp_path, apiserver_settings(audit={"maxFiles": 0}))


def test_what_is_optional_may_be_missing(tmp_path):
    document = {k: v for k, v in APISERVER_SETTINGS.items() if k not in ("metricsAddress", "joinAddress")}
    settings = load(tmp_path, document)
    assert (settings.metrics_address, settings.join_address, settings.timings) == ("", "", Timings())


@pytest.mark.parametrize(
    ("bind_address", "listening_at"),
    [
        ({}, "127.0.0.1:7400"),
        ({"bindAddress": "0.0.0.0"}, "0.0.0.0:7400"),
        ({"bindAddress": "::"}, "[::]:7400"),
    ],
)
def test_an_apiserver_may_listen_at_other_addresses_than_its_own(tmp_path, bind_address, listening_at):
    settings = load(tmp_path, apiserver_settings(**bind_address))
    assert settings.listening_at(settings.api_address) == listening_at


def test_how_much_history_is_kept_can_be_chosen(tmp_path):
    history = load(tmp_path, apiserver_settings(historyMaxBytes=1000, historyMaxAgeSeconds=60)).history
    assert (history.max_bytes, history.max_age) == (1000, 60.0)
    assert load(tmp_path, APISERVER_SETTINGS).history == HistorySettings()


@pytest.mark.parametrize(
    ("document", "message"),
    [
        (apiserver_settings(clusterId=None), "clusterId: is missing"),
        (apiserver_settings(clusterId=7), "clusterId: expected a string, got the number 7"),
        (apiserver_settings(clusterId=""), "clusterId: is missing"),
        (apiserver_settings(secretKeys=""), "secretKeys: is empty"),
        (apiserver_settings(bindAddress="eth0"), "bindAddress: 'eth0' is not an IP address"),
        (
            apiserver_settings(replicas=[{**APISERVER_SETTINGS["replicas"][0], "joinAddress": ""}]),
            r"replicas\[0\]\.joinAddress: is empty",
        ),
        (apiserver_settings(apiAddress="localhost"), "apiAddress: 'localhost' is not of the form host:port"),
        (apiserver_settings(apiAdress="x:1"), r"apiAdress: unknown field, did you mean 'apiAddress'\?"),
        (apiserver_settings(replicas=[]), "replicaId: 'r1' is not among replicas: none"),
        (apiserver_settings(replicas={}), "replicas: expected a list, got an object"),
        (apiserver_settings(replicas=["r1"]), r"replicas\[0\]: expected an object, got the string 'r1'"),
        (
            apiserver_settings(replicas=[*APISERVER_SETTINGS["replicas"], APISERVER_SETTINGS["replicas"][0]]),
            "an id is given twice",
        ),
        (apiserver_settings(replicaId="r9"), "replicaId: 'r9' is not among replicas: r1, r2"),
        (apiserver_settings(pki={"ca": "x"}), r"pki\.caKey: is missing"),
        (
            apiserver_settings(historyMaxAgeSeconds=0),
            "historyMaxAgeSeconds: expected a positive number, found 0",
        ),
        (
            apiserver_settings(historyMaxBytes="1G"),
            "historyMaxBytes: expected an integer, got the string '1G'",
        ),
        (apiserver_settings(historyMaxBytes=-1), "historyMaxBytes: expected 0 or more, found -1"),
        (apiserver_settings(timings={"heartbeatMs": 0}), r"timings\.heartbeatMs: expected a positive number"),
        (
            apiserver_settings(timings={"heartbeatMs": True}),
            r"heartbeatMs: expected an integer, got the boolean",
        ),
        (
            apiserver_settings(timings={"electionTimeoutMs": [300, 150]}),
            r"\[shortest, longest\], found \[300, 150\]",
        ),
        (apiserver_settings(timings={"electionTimeoutMs": 300}), "expected a list, got the number 300"),
        (
            apiserver_settings(timings={"electionTimeoutMs": [300]}),
            r"expected \[shortest, longest\], found \[300\]",
        ),
        (apiserver_settings(timings={"hearbeatMs": 40}), "did you mean 'heartbeatMs'"),
        ("just text", "expected a mapping, found str"),
        ("a: [", "is not YAML"),
    ],
)
def test_a_problem_is_named_with_its_place(tmp_path, document, message):
    with pytest.raises(UsageError, match=message) as caught:
        load(tmp_path, document)
    assert "apiserver.yaml" in caught.value.message


def test_all_problems_are_named_at_once(tmp_path):
    with pytest.raises(UsageError, match="clusterId: is missing; apiAddress: 'x' is not"):
        load(tmp_path, apiserver_settings(clusterId=None, apiAddress="x"))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_files_as_editors_save_them(tmp_path, encoding, newline):
    path = tmp_path / "apiserver.yaml"
    text = "# Réplique 1\n" + yaml.safe_dump(APISERVER_SETTINGS).replace(
        "clusterId: c1", "clusterId: c1  # a\tcomment"
    )
    path.write_bytes(text.replace("\n", newline).encode(encoding))
    settings = Settings.load(path)
    assert (settings.cluster_id, len(settings.replicas)) == ("c1", 2)


def test_a_tab_as_indentation_is_named_with_its_line(tmp_path):
    with pytest.raises(UsageError, match="is not YAML: line 2"):
        load(tmp_path, "pki:\n\tca: ca.crt\n")


def test_a_missing_file_is_named(tmp_path):
    with pytest.raises(UsageError, match=r"cannot read .*nowhere\.yaml"):
        Settings.load(tmp_path / "nowhere.yaml")


class TestDataDir:
    def test_a_folder_is_initialized_once(self, tmp_path):
        folder = tmp_path / "new" / "data"
        data_dir.initialize(folder, cluster_id="c1", replica_id="r1")
        data_dir.require(folder, cluster_id="c1", replica_id="r1")
        with pytest.raises(UsageError, match="already initialized"):
            data_dir.initialize(folder, cluster_id="c1", replica_id="r1")

    def test_a_replica_does_not_start_without_its_data(self, tmp_path):
        with pytest.raises(UsageError, match="howbe-apiserver init"):
            data_dir.require(tmp_path, cluster_id="c1", replica_id="r1")

    @pytest.mark.parametrize(("cluster_id", "replica_id"), [("c2", "r1"), ("c1", "r2")])
    def test_nor_with_anothers(self, tmp_path, cluster_id, replica_id):
        data_dir.initialize(tmp_path / "d", cluster_id="c1", replica_id="r1")
        with pytest.raises(UsageError, match="the data belongs to another replica"):
            data_dir.require(tmp_path / "d", cluster_id=cluster_id, replica_id=replica_id)

    def test_a_folder_with_something_else_in_it_is_left_alone(self, tmp_path):
        (tmp_path / "precious").write_text("x")
        with pytest.raises(UsageError, match="not empty"):
            data_dir.initialize(tmp_path, cluster_id="c1", replica_id="r1")
        assert [path.name for path in tmp_path.iterdir()] == ["precious"]

    def test_a_broken_identity_is_refused(self, tmp_path):
        (tmp_path / "identity.yaml").write_text("a: [")
        with pytest.raises(UsageError, match="cannot read"):
            data_dir.require(tmp_path, cluster_id="c1", replica_id="r1")


def test_the_network_of_a_new_cluster_is_written_as_in_a_manifest(tmp_path):
    assert load(tmp_path, APISERVER_SETTINGS).network.spec.pod_cidr == "10.244.0.0/16"
    given = {
        "podCIDR": "10.9.0.0/16",
        "serviceCIDR": "10.8.0.0/20",
        "loadBalancerAddresses": ["192.0.2.0/24"],
    }
    spec = load(tmp_path, apiserver_settings(network=given)).network.spec
    assert (spec.pod_cidr, spec.service_cidr, spec.dns_address) == ("10.9.0.0/16", "10.8.0.0/20", "10.8.0.10")
    assert list(spec.load_balancer_addresses) == ["192.0.2.0/24"]


@pytest.mark.parametrize(
    ("network", "message"),
    [
        ({"podCidr": "10.9.0.0/16"}, r"network\.podCidr: unknown field, did you mean 'podCIDR'"),
        ({"podCIDR": "10.9.0.0/33"}, r"network\.podCIDR: '10.9.0.0/33' is not a range"),
        ({"nodePrefixLength": "24"}, r"network\.nodePrefixLength: expected"),
        ([], r"network: expected"),
    ],
)
def test_a_network_that_cannot_be_is_named(tmp_path, network, message):
    with pytest.raises(UsageError, match=message):
        load(tmp_path, apiserver_settings(network=network))
