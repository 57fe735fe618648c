from base64 import b64decode

from h9s import pki
from h9s.client.access.kubeconfig import kubeconfig_document
from h9s.config import ClientConfig


def test_the_key_says_that_it_is_of_an_elliptic_curve():
    own = pki.create_ca("test")
    config = ClientConfig(("a:1",), own.certificate, own.certificate, own.key)
    key = b64decode(kubeconfig_document(config, {"h9s": "a:2"})["users"][0]["user"]["client-key-data"])
    assert key.startswith(b"-----BEGIN EC PRIVATE KEY-----\n")
    assert pki.is_pair(own.certificate, key)
