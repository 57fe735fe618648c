"""`howbectl kubeconfig`."""

import pytest
import yaml
from click.testing import CliRunner

from h9s._pb import cluster_pb2, coordination_pb2
from h9s.api.network.virtual_ips import address_lease, holder_lease
from h9s.apiserver.settings import default_network
from h9s.cli.gateway_addresses import choose_contexts, virtual_address
from h9s.cli.root import howbectl
from h9s.config import ClientConfig

REPLICAS = [cluster_pb2.Replica(id=f"m{n}", api_address=f"192.0.2.{n}:9000") for n in (1, 2, 3)]
READY = [("192.0.2.2", 9004), ("192.0.2.3", 9004)]


@pytest.mark.parametrize(
    ("ready", "vip", "local", "expected"),
    [
        (READY, "", False, {f"h9s-m{n}": f"192.0.2.{n}:9004" for n in (2, 3, 1)}),
        (READY, "192.0.2.9", False, {"h9s": "192.0.2.9:9004"}),
        (READY, "192.0.2.9", True, {"h9s": "127.0.0.1:9043"}),
        ([("192.0.2.1", 6443)], "", False, {"h9s-192.0.2.1-6443": "192.0.2.1:6443"}),
    ],
)
def test_contexts(ready, vip, local, expected):
    assert [*choose_contexts("h9s", ready, REPLICAS, vip=vip, local=local).items()] == [*expected.items()]


def test_addresses_of_services_and_of_nobody_are_not_the_virtual_address():
    def lease(name, holder):
        made = coordination_pb2.Lease()
        made.metadata.name, made.spec.holder_identity = name, holder
        return made

    network = default_network()
    network.spec.load_balancer_addresses.append("192.0.2.16/28")
    leases = [
        lease(holder_lease("m1"), "m1"),
        lease(address_lease("192.0.2.17"), "m1"),
        lease(address_lease("192.0.2.8"), "m2"),
    ]
    assert virtual_address(leases, network) == ""
    assert virtual_address([*leases, lease(address_lease("192.0.2.9"), "m1")], network) == "192.0.2.9"


@pytest.fixture
def run(tmp_path):
    path = tmp_path / "howbectl.yaml"
    ClientConfig(("127.0.0.1:1",), b"ca", b"certificate", b"key").save(path)
    return lambda *words: CliRunner().invoke(howbectl, ["kubeconfig", f"--config={path}", *words])


def test_an_own_address_needs_no_cluster_and_no_name_in_the_certificate(run):
    document = yaml.safe_load(run("--address=https://lb.example:443", "--name=shop", "-n", "web").stdout)
    cluster = document["clusters"][0]["cluster"]
    assert (cluster["server"], cluster["tls-server-name"]) == ("https://lb.example:443", "kubernetes")
    assert (document["current-context"], document["contexts"][0]["context"]["namespace"]) == ("shop", "web")


@pytest.mark.parametrize("address", ["", "lb.example", "http://lb.example:80", "lb.example:70000", "a b:1"])
def test_bad_addresses_are_refused(run, address):
    done = run(f"--address={address}")
    assert (done.exit_code, done.stdout) == (2, "")
    assert "is not of the form HOST:PORT" in done.stderr
