"""Defaults and rules of admission policies and their bindings, and the compilation of their expressions."""

from typing import Any

import pytest

from h9s.api.defaults import set_defaults
from h9s.api.manifests.codec import from_dict, to_dict
from h9s.api.validation import validate_create
from h9s.apiserver.admission.policies.compilation import expression_errors, has_expressions

RULE = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
MATCH = {"resourceRules": [RULE]}
PATCH = {"patchType": "JSONPatch", "jsonPatch": {"expression": "[]"}}
VALIDATING, MUTATING = "ValidatingAdmissionPolicy", "MutatingAdmissionPolicy"
BINDING = "ValidatingAdmissionPolicyBinding"
SPECS: dict[str, dict[str, Any]] = {
    VALIDATING: {"matchConstraints": MATCH, "validations": [{"expression": "true"}]},
    MUTATING: {"matchConstraints": MATCH, "reinvocationPolicy": "Never", "mutations": [PATCH]},
    BINDING: {"policyName": "p", "validationActions": ["Deny"]},
    "MutatingAdmissionPolicyBinding": {"policyName": "p"},
}


def defaulted(kind: str, **fields: Any) -> Any:
    obj = from_dict(
        {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "p"}, **fields}
    )
    set_defaults(obj)
    return obj


def errors(obj: Any) -> list[str]:
    found = validate_create(obj)
    if not found and has_expressions(obj):
        found = expression_errors(obj.DESCRIPTOR.name, obj.SerializeToString())
    return list(map(str, found))


@pytest.mark.parametrize("kind", SPECS)
def test_the_smallest_objects_are_valid(kind):
    assert errors(defaulted(kind, spec=SPECS[kind])) == []


def test_defaults():
    spec = to_dict(defaulted(VALIDATING, spec=SPECS[VALIDATING]))["spec"]
    assert spec["failurePolicy"] == "Fail"
    assert spec["matchConstraints"] == {
        "matchPolicy": "Equivalent",
        "namespaceSelector": {},
        "objectSelector": {},
        "resourceRules": [{**RULE, "scope": "*"}],
    }


def variables(**expressions: str) -> dict[str, Any]:
    return {"variables": [{"name": name, "expression": text} for name, text in expressions.items()]}


def validation(expression: str = "true", **fields: str) -> dict[str, Any]:
    return {"validations": [{"expression": expression, **fields}]}


@pytest.mark.parametrize(
    ("kind", "change", "error"),
    [
        (VALIDATING, {"failurePolicy": "Retry"}, "spec.failurePolicy: "),
        (VALIDATING, {"matchConstraints": {}}, "spec.matchConstraints.resourceRules: required"),
        (
            VALIDATING,
            {"matchConstraints": {"resourceRules": [{**RULE, "operations": ["GET"]}]}},
            "operations[0]",
        ),
        (VALIDATING, {"validations": []}, "spec.validations: required"),
        (VALIDATING, {"paramKind": {"kind": "ConfigMap"}}, "spec.paramKind.apiVersion: required"),
        (VALIDATING, validation(reason="Teapot"), "spec.validations[0].reason: "),
        (VALIDATING, validation(message="a\nb"), "spec.validations[0].message: must not contain line"),
        (VALIDATING, variables(**{"a-b": "1"}), "spec.variables[0].name: 'a-b' is not a CEL identifier"),
        (
            VALIDATING,
            {"auditAnnotations": [{"key": "a/b", "valueExpression": "''"}]},
            "auditAnnotations[0].key",
        ),
        (
            VALIDATING,
            validation("1 +"),
            "spec.validations[0].expression: compilation failed: ERROR: <input>:1:4",
        ),
        (VALIDATING, validation("'yes'"), "must evaluate to bool"),
        (VALIDATING, validation(messageExpression="1"), "messageExpression: compilation failed"),
        (VALIDATING, validation("params.a"), "undeclared reference to 'params'"),
        (VALIDATING, validation("variables.a"), "undefined field 'a'"),
        (VALIDATING, variables(a="variables.b", b="1"), "spec.variables[0].expression: compilation failed"),
        (
            VALIDATING,
            {"matchConditions": [{"name": "a", "expression": "obj"}]},
            "matchConditions[0].expression",
        ),
        (MUTATING, {"reinvocationPolicy": ""}, "spec.reinvocationPolicy: "),
        (MUTATING, {"mutations": []}, "spec.mutations: required"),
        (
            MUTATING,
            {"mutations": [{"patchType": "JSONPatch"}]},
            "spec.mutations[0].jsonPatch.expression: req",
        ),
        (MUTATING, {"mutations": [{**PATCH, "applyConfiguration": {"expression": "1"}}]}, "not allowed with"),
        (
            MUTATING,
            {"mutations": [{**PATCH, "jsonPatch": {"expression": "[JSONPatch{to: 1}]"}}]},
            "field 'to'",
        ),
        (
            MUTATING,
            {"matchConstraints": {"resourceRules": [{**RULE, "operations": ["DELETE"]}]}},
            "no object",
        ),
        (BINDING, {"policyName": ""}, "spec.policyName: required"),
        (BINDING, {"validationActions": []}, "spec.validationActions: required"),
        (BINDING, {"validationActions": ["Deny", "Warn"]}, "both Deny and Warn"),
        (BINDING, {"paramRef": {"name": "a"}}, "spec.paramRef.parameterNotFoundAction: "),
        (BINDING, {"paramRef": {"parameterNotFoundAction": "Deny"}}, "either name or selector"),
    ],
)
def test_errors(kind, change, error):
    (found,) = errors(defaulted(kind, spec=SPECS[kind] | change))
    assert error in found


def test_the_match_conditions_of_webhooks_are_compiled():
    webhook = {
        "name": "check.example.com",
        "clientConfig": {"service": {"namespace": "default", "name": "check"}},
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        "matchConditions": [{"name": "a", "expression": "namespaceObject != null"}],
    }
    assert errors(defaulted("ValidatingWebhookConfiguration", webhooks=[webhook])) == [
        "webhooks[0].matchConditions[0].expression: compilation failed: "
        "ERROR: <input>:1:1: undeclared reference to 'namespaceObject'"
    ]
