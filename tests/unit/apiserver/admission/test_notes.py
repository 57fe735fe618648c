"""Webhooks and policies do not see h9s' notes, and their mutations keep them."""

import json

from h9s._pb.services_pb2 import Service
from h9s.api.network.services import CHOSEN_ADDRESS, set_chosen_address
from h9s.api.objects import to_any
from h9s.apiserver.admission.dynamic.documents import Shown, patched, render
from tests.builders.services import service_with_ports


def test_a_mutation_of_the_annotations_keeps_a_chosen_address():
    service = service_with_ports(type="LoadBalancer")
    set_chosen_address(service, "192.0.2.1")
    packed = to_any(service)
    shown = Shown(packed.type_url, packed.value, "v1")
    assert b"192.0.2.1" not in render(shown)

    patch = [{"op": "add", "path": "/metadata/annotations", "value": {"team": "a"}}]
    mutated = Service.FromString(patched(shown, json.dumps(patch).encode()) or b"")
    assert mutated.spec.load_balancer_ip == "192.0.2.1"
    assert mutated.metadata.annotations == {"team": "a", CHOSEN_ADDRESS: "192.0.2.1"}
