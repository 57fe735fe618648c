"""A node gets no certificate with which it could pose as a gateway."""

from unittest.mock import Mock

import pytest
from cryptography import x509

from h9s._pb.cluster_pb2 import ClusterStatusResponse, Replica
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.cluster import cluster_settings
from h9s.apiserver.auth.credentials import Credentials
from h9s.apiserver.auth.node_metrics import authorize_address
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.settings import default_network
from h9s.client.operations import create, update_status
from h9s.clock import SystemClock
from h9s.errors import ForbiddenError
from h9s.pki import ROLE_NODE, Identity, create_ca, make_csr
from tests.builders.nodes import node
from tests.unit.apiserver.support import Cluster, virtual


@virtual
async def test_the_addresses_of_servers_are_refused():
    cluster = await Cluster.with_default_namespace()
    settings = ClusterSettings(metadata=ObjectMeta(name=cluster_settings.NAME))
    settings.spec.machine_defaults.vip = "192.0.2.240"
    await cluster.commit(create(default_network()), create(settings), create(node("m2")), caller=SYSTEM)
    server = cluster.get(node("m2"))
    server.status.addresses.add(type="ExternalIP", address="198.51.100.2")
    await cluster.commit(update_status(server))
    replicas = [Replica(id=f"m{n}", api_address=f"192.0.2.{n}:7400") for n in (1, 2)]
    status, view = ClusterStatusResponse(replica_id="m1", replicas=replicas), cluster.store.view()

    for name, source in (("w", "192.0.2.9"), ("m2", "192.0.2.2"), ("beside-m1", "192.0.2.1")):
        authorize_address(Identity(name, ROLE_NODE, source=source), status, view)
    for source in ("192.0.2.2", "198.51.100.2", "192.0.2.240", "10.96.0.1"):
        with pytest.raises(ForbiddenError, match="an address of the servers"):
            authorize_address(Identity("w", ROLE_NODE, source=source), status, view)


@virtual
async def test_a_node_with_the_name_of_the_apiservers_gets_no_certificate_for_that_name():
    cluster = await Cluster.with_default_namespace()
    other = Mock()
    other.current.ca = create_ca("test")
    credentials = Credentials(
        cluster.store, identity=other, tokens=other, authorizer=other, encryption=other, clock=SystemClock()
    )
    caller = Identity("h9s-apiserver", ROLE_NODE, source="192.0.2.9")
    issued = x509.load_pem_x509_certificate(
        credentials.metrics_certificate(caller, make_csr("a")[1]).certificate_pem
    )
    names = issued.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    # TLS libraries look at the common name only if there is no DNS name.
    assert names.get_values_for_type(x509.DNSName) == ["h9s-metrics"]
