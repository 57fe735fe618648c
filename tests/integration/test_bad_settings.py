"""What a daemon is told wrongly is one line that names it, and never a traceback."""

import asyncio
import importlib
import socket
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from h9s import pki
from h9s.config import ClientConfig
from h9s.errors import H9sError
from h9s.programs.daemon import DaemonCommand, _innermost
from tests.waiting import TIMEOUT_SECONDS

CA, OTHER = pki.create_ca("test"), pki.create_ca("other")
REPLICA = pki.issue(
    CA, common_name="r1", organization=pki.ROLE_REPLICA, dns_names=[pki.APISERVER_NAME], server=True
)
NODE = pki.issue(CA, common_name="n1", organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True)
GARBAGE = "-----BEGIN CERTIFICATE-----\nnonsense\n-----END CERTIFICATE-----\n"


@pytest.fixture
def told(monkeypatch):
    """Run a daemon that has to refuse to start, and give what it says."""

    def run(daemon, *arguments):
        module = importlib.import_module(f"h9s.{daemon}.__main__")

        def run_daemon(main, **_):
            async def limited():
                async with asyncio.timeout(TIMEOUT_SECONDS):
                    await main()

            try:
                asyncio.run(limited())
            except BaseExceptionGroup as group:
                raise _innermost(group) from None

        runner = "h9s.programs.daemon" if isinstance(module.main, DaemonCommand) else module.__name__
        monkeypatch.setattr(f"{runner}.run_daemon", run_daemon)
        monkeypatch.setattr("h9s.programs.daemon.renice", lambda _: None)
        result = CliRunner().invoke(module.main, list(map(str, arguments)))
        error = result.exception
        assert isinstance(error, SystemExit | H9sError), repr(error)
        assert result.exit_code != 0
        # `daemon` logs the message of such an error as one line.
        said = error.message if isinstance(error, H9sError) else result.output.strip()
        assert len(said.splitlines()) == 1, said
        return said

    return run


@pytest.fixture
def busy():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


@pytest.fixture
def apiserver(tmp_path, told):
    """Start one with changes to a good configuration, or with other bytes."""
    CA.save(tmp_path / "ca.crt", tmp_path / "ca.key")
    REPLICA.save(tmp_path / "r1.crt", tmp_path / "r1.key")
    OTHER.save(tmp_path / "other.crt", tmp_path / "other.key")
    (tmp_path / "garbage").write_text(GARBAGE)
    (tmp_path / "file").write_text("x")
    addresses = {"apiAddress": "127.0.0.1:0", "peerAddress": "127.0.0.1:0"}
    document: dict[str, Any] = {
        "clusterId": "c",
        "replicaId": "r1",
        "dataDir": "data",
        **addresses,
        "replicas": [{"id": "r1", **addresses}],
        "pki": {"ca": "ca.crt", "caKey": "ca.key", "certificate": "r1.crt", "key": "r1.key"},
    }
    path = tmp_path / "apiserver.yaml"

    def start(changes, content=None, encoding="utf-8"):
        path.write_text(yaml.safe_dump(document))
        module = importlib.import_module("h9s.apiserver.__main__")
        made = CliRunner().invoke(module.main, ["init", "--config", str(path)])
        assert made.exit_code == 0, made.output
        changed = {**document, **changes, "pki": {**document["pki"], **changes.get("pki", {})}}
        path.write_bytes(yaml.safe_dump(changed).encode(encoding) if content is None else content)
        return told("apiserver", "serve", "--config", path)

    return start


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"pki": {"key": "other.key"}}, "other.key is not the private key of the certificate in"),
        ({"pki": {"caKey": "r1.key"}}, "r1.key is not the private key of the certificate in"),
        ({"pki": {"certificate": "garbage"}}, "not a certificate and a key in PEM"),
        ({"pki": {"key": "."}}, "Is a directory"),
        ({"secretKeys": "file"}, "expected a list `keys`"),
        ({"apiAddress": "127.0.0.1:99999"}, "not of the form host:port"),
        ({"peerAddress": "BUSY"}, "cannot listen for the other replicas"),
        ({"metricsAddress": "BUSY"}, "cannot serve metrics"),
        ({"dataDir": "file"}, "Not a directory"),
        ({"timings": {"heartbeatMs": "x"}}, "expected an integer"),
        ({"timings": {"heartbeatMs": 5000}}, "heartbeats every 5.0 s"),
    ],
)
def test_an_apiserver_names_the_setting(apiserver, busy, changes, why):
    changes = {key: busy if value == "BUSY" else value for key, value in changes.items()}
    assert why in apiserver(changes)


@pytest.mark.parametrize(
    ("content", "why"),
    [
        (b"clusterId: c\n\treplicaId: r1\n", "is not YAML: line "),
        (b"", "expected a mapping, found nothing"),
        (bytes(range(256)), "is not YAML"),
    ],
)
def test_a_file_that_is_no_configuration_is_named(apiserver, content, why):
    assert why in apiserver({}, content)


def test_a_configuration_may_be_saved_in_utf_16(apiserver):
    assert "clusterId: expected a string" in apiserver({"clusterId": 5}, encoding="utf-16")


@pytest.mark.parametrize(
    ("daemon", "arguments"),
    [
        ("scheduler", ("--identity", "x")),
        ("controllers", ("--identity", "x")),
        ("proxy", ()),
        ("ingress", ("--node-name", "n1", "--haproxy", "true")),
        ("kubelet", ("--node-name", "n1", "--runtime", "process")),
    ],
)
@pytest.mark.parametrize(
    ("field", "value", "why"),
    [
        ("key", OTHER.key.decode(), "key: it belongs to another certificate"),
        ("certificate", GARBAGE, "certificate: not a certificate in PEM"),
        ("ca", "nonsense", "ca: not a certificate in PEM"),
    ],
)
def test_a_client_configuration_is_looked_through(told, tmp_path, daemon, arguments, field, value, why):
    document: dict[str, Any] = {
        "servers": ["127.0.0.1:1"],
        "ca": CA.certificate.decode(),
        "certificate": NODE.certificate.decode(),
        "key": NODE.key.decode(),
    }
    path = tmp_path / "client.yaml"
    path.write_text(yaml.safe_dump({**document, field: value}))
    folder = () if daemon in ("scheduler", "controllers") else ("--data-dir", tmp_path / "data")
    said = told(daemon, "--client-config", path, *folder, *arguments)
    assert f"{path}: {why}" in said


@pytest.mark.parametrize("address", ["foo", "127.0.0.1:99999", "BUSY"])
def test_an_address_for_metrics_that_cannot_be_is_named(told, tmp_path, busy, address):
    path = tmp_path / "client.yaml"
    path.write_text("servers: ['127.0.0.1:1']\n")
    address = busy if address == "BUSY" else address
    said = told("scheduler", "--client-config", path, "--identity", "x", "--metrics-address", address)
    assert f"cannot serve metrics on '{address}'" in said


@pytest.mark.parametrize(
    ("daemon", "worker", "option"),
    [("notifier", "Follower", "--checkpoint"), ("backups", "Coordinator", "--apiserver-config")],
)
def test_a_port_that_an_upgrade_adds_may_be_taken(
    told, tmp_path, busy, monkeypatch, caplog, daemon, worker, option
):
    async def work(_):
        raise H9sError("it has begun its work")

    monkeypatch.setattr(f"h9s.{daemon}.__main__.{worker}.run", work)
    path = tmp_path / "client.yaml"
    ClientConfig(servers=(busy,), ca=CA.certificate, certificate=NODE.certificate, key=NODE.key).save(path)
    options = ("--client-config", path, "--identity", "x", option, tmp_path / "file")
    assert told(daemon, *options, "--metrics-address", busy) == "it has begun its work"
    assert f"cannot serve metrics on '{busy}'" in caplog.text
