"""Defaults and rules of webhook configurations."""

import pytest

from h9s.api import defaults, validation
from h9s.api.manifests import codec

RULE = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
SERVICE = {"namespace": "default", "name": "hooks"}
WEBHOOK = {
    "name": "check.example.com",
    "clientConfig": {"service": SERVICE},
    "rules": [RULE],
    "sideEffects": "None",
    "admissionReviewVersions": ["v1"],
}


def configuration(*webhooks):
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration"}
    made = codec.from_dict({**head, "metadata": {"name": "test"}, "webhooks": list(webhooks)})
    defaults.set_defaults(made)
    return made


def url(text):
    return {"clientConfig": {"url": text}}


def service(**fields):
    return {"clientConfig": {"service": SERVICE | fields}}


def rule(**fields):
    return {"rules": [RULE | fields]}


def test_defaults():
    assert codec.to_dict(configuration(WEBHOOK))["webhooks"][0] == WEBHOOK | {
        **service(port=443),
        **rule(scope="*"),
        "failurePolicy": "Fail",
        "matchPolicy": "Equivalent",
        "namespaceSelector": {},
        "objectSelector": {},
        "timeoutSeconds": 10,
        "reinvocationPolicy": "Never",
    }


@pytest.mark.parametrize(
    "change",
    [
        url("https://[::1]:8443/a%20b"),
        service(path="/validate-v1.pod/"),
        rule(resources=["*", "pods/exec", "*/scale"]),
        {"admissionReviewVersions": ["v2", "v1beta1"]},
        {"clientConfig": {"service": SERVICE, "caBundle": "Cg=="}},
    ],
)
def test_valid(change):
    assert validation.validate_create(configuration(WEBHOOK | change)) == []


@pytest.mark.parametrize(
    ("change", "path", "words"),
    [
        ({"name": "example.com"}, "name", "three segments"),
        ({"clientConfig": {}}, "clientConfig", "exactly one"),
        ({"clientConfig": {"url": "https://a", "service": SERVICE}}, "clientConfig", "exactly one"),
        (url("http://a"), "clientConfig.url", "https://"),
        (url("https:///a"), "clientConfig.url", "host"),
        (url("https://a:99999"), "clientConfig.url", "port"),
        (url("https://me:secret@a"), "clientConfig.url", "password"),
        (url("https://a/?b"), "clientConfig.url", "query"),
        (url("https://a/\r\nHost: b"), "clientConfig.url", "control characters"),
        (service(path="check"), "clientConfig.service.path", "begin with"),
        (service(path="/a//b"), "clientConfig.service.path", "empty"),
        (service(port=0), "clientConfig.service.port", "required"),
        (service(name="a\r\nb"), "clientConfig.service.name", "'a\\r\\nb'"),
        (rule(operations=["PATCH"]), "rules[0].operations[0]", "PATCH"),
        (rule(apiGroups=["*", "apps"]), "rules[0].apiGroups", "only value"),
        (rule(apiVersions=[]), "rules[0].apiVersions", "required"),
        (rule(resources=["*", "pods"]), "rules[0].resources", "only subresources"),
        (rule(resources=["pods", "*/*"]), "rules[0].resources", "only value"),
        (rule(resources=["pods/*", "pods/exec"]), "rules[0].resources[1]", "already includes"),
        (rule(scope="All"), "rules[0].scope", "All"),
        ({"sideEffects": "Some"}, "sideEffects", "Some"),
        ({"failurePolicy": "Retry"}, "failurePolicy", "Retry"),
        ({"reinvocationPolicy": "Always"}, "reinvocationPolicy", "Always"),
        ({"timeoutSeconds": 0}, "timeoutSeconds", "between 1 and 30"),
        ({"admissionReviewVersions": ["v2"]}, "admissionReviewVersions", "v1, v1beta1"),
        (
            {"matchConditions": [{"name": "a", "expression": " "}]},
            "matchConditions[0].expression",
            "required",
        ),
    ],
)
def test_invalid(change, path, words):
    (error,) = validation.validate_create(configuration(WEBHOOK | change))
    assert error.path == f"webhooks[0].{path}"
    assert words in error.message
    assert "secret" not in error.message


def test_names_are_unique():
    (error,) = validation.validate_create(configuration(WEBHOOK, WEBHOOK))
    assert error.path == "webhooks[1].name"
