"""The rules for the ClusterSettings."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

import pytest

from h9s import pki
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s.api.validation import validate_create
from h9s.clock import SystemClock

CA = pki.create_ca("acme", clock=SystemClock())
VALID = {
    "vip": "192.0.2.9",
    "ingress": True,
    "ingress_classes": ["nginx"],
    "trusted_proxies": ["192.0.2.0/24"],
    "max_header_size": "64k",
    "acme_email": "me@example.com",
    "acme_server": "https://ca.example/directory",
    "acme_ca": CA.certificate.decode(),
}


def refused(name="cluster", **defaults):
    settings = ClusterSettings(metadata={"name": name}, spec={"machine_defaults": defaults})
    return [error.path.removeprefix("spec.machineDefaults.") for error in validate_create(settings)]


def test_there_is_one_and_every_default_is_optional():
    assert refused() == refused(**VALID) == []
    assert refused("other") == ["metadata.name"]


@pytest.mark.parametrize(
    ("change", "path"),
    [
        ({"vip": "2001:db8::1"}, "vip"),
        ({"vip": "0.0.0.0"}, "vip"),
        ({"ingress_classes": [""]}, "ingressClasses[0]"),
        ({"trusted_proxies": ["proxy"]}, "trustedProxies[0]"),
        ({"max_header_size": "1k"}, "maxHeaderSize"),
        ({"acme_email": "me"}, "acmeEmail"),
        ({"acme_email": ""}, "acmeEmail"),
        ({"acme_server": "https://me:secret@ca.example"}, "acmeServer"),
        ({"acme_ca": "/etc/ca.crt"}, "acmeCa"),
        ({"acme_ca": (CA.certificate + CA.key).decode()}, "acmeCa"),
        ({"acme_ca": CA.certificate.decode() * 100}, "acmeCa"),
    ],
)
def test_a_default_that_no_machine_could_use_is_refused(change, path):
    assert refused(**{**VALID, **change}) == [path]
