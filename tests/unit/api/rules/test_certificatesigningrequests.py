"""The verdicts are those of Kubernetes 1.34."""

import base64

import pytest

from h9s import pki
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.api.kinds import kind_of
from h9s.api.kubernetes.documents import from_document, to_document
from h9s.api.validation import validate_create
from h9s.gateway.encoding import protobuf

SPEC = {
    "request": base64.b64encode(pki.make_csr("bob")[1]).decode(),
    "signerName": "kubernetes.io/kube-apiserver-client",
    "usages": ["client auth"],
}


def request(**spec):
    document = {"metadata": {"name": "A:b c"}, "spec": SPEC | spec}
    return from_document(document, kind_of(CertificateSigningRequest)).message


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        ({"signerName": "a.b/c.d", "expirationSeconds": 600}, None),
        ({"request": "YQ=="}, "spec.request"),
        ({"request": "YWFh" * 30_000}, "spec.request"),
        ({"usages": []}, "spec.usages"),
        ({"usages": ["x"]}, "spec.usages[0]"),
        ({"usages": ["any", "any"]}, "spec.usages[1]"),
        ({"expirationSeconds": 599}, "spec.expirationSeconds"),
        *(
            ({"signerName": name}, "spec.signerName")
            for name in ("", "a/b", "a.b", "a.b/C", "a.b/c/d", "kubernetes.io/legacy-unknown")
        ),
    ],
)
def test_the_spec(spec, path):
    assert [error.path for error in validate_create(request(**spec))] == ([path] if path else [])


def test_extra_values_are_lists_in_every_encoding():
    document = to_document(request(extra={"a": ["b", "c"]}), "certificates.k8s.io/v1")
    assert protobuf.decode(protobuf.encode(document))["spec"]["extra"] == {"a": ["b", "c"]}
