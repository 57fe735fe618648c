"""Kubernetes' clients see the port for Prometheus, and h9s keeps that of gRPC."""

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.kinds import kind_of
from h9s.api.kubernetes.documents import from_document, item_text, keep_unchanged, to_document
from h9s.api.nodes.scrape_ports import ANNOTATION


@pytest.mark.parametrize(
    ("announced", "shown"), [("10250", 10250), ("", 7460), ("²", 7460), ("9" * 20, 7460)]
)
def test_a_client_that_writes_the_status_back_does_not_change_the_stored_port(announced, shown):
    live = Node(metadata=ObjectMeta(name="n1", annotations={ANNOTATION: announced}))
    assert b'"n1"' in item_text(live, "v1")
    live.status.daemon_endpoints.kubelet_endpoint.port = 7460
    assert f'"Port":{shown}'.encode() in item_text(live, "v1")
    document = to_document(live, "v1")
    document["status"]["capacity"] = {"example.com/a": "1"}
    new = from_document(document, kind_of(Node)).message
    keep_unchanged(new, live, "v1")
    assert isinstance(new, Node)
    assert new.status.daemon_endpoints.kubelet_endpoint.port == 7460
