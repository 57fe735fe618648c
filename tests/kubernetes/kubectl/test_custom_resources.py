"""Both kubectls treat a custom kind as they do on Kubernetes."""

import json
import re

from tests.integration.gateway.custom.widgets import definition, widget


def test_a_custom_kind_is_applied_checked_explained_and_scaled(kubectls):
    new, _ = kubectls
    new("apply -f -", json.dumps(definition()))
    new("wait --for=condition=Established crd/widgets.example.com")
    for kubectl in kubectls:
        # This also renews the cache of discovery, which earlier tests have filled.
        assert "widgets" in kubectl("api-resources --api-group=example.com")
        kubectl("apply -f -", json.dumps(widget(size=1)))
        assert re.search(
            r'unknown field "(spec\.)?odd"', kubectl.fails("apply -f -", json.dumps(widget("b", odd=1)))
        )
        assert "How many parts." in kubectl("explain widgets.spec.size")
        kubectl("scale wid a --replicas=3")
        assert kubectl("get toys -o wide").split() == ["NAME", "SIZE", "COLOUR", "a", "3", "red"]
    new("delete crd widgets.example.com")
    assert "example.com/v1" not in new("api-versions").split()
