"""Compiles the expressions of a policy or a webhook configuration when it is written."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, NamedTuple

from h9s._pb.admission_policies_pb2 import MutatingAdmissionPolicy, ValidatingAdmissionPolicy
from h9s._pb.webhooks_pb2 import MatchCondition, MutatingWebhookConfiguration, ValidatingWebhookConfiguration
from h9s.api.kinds import ADMISSION_GROUP, ApiObject, kind_by
from h9s.apiserver.admission.policies.type_checking import Subject, schema_of
from h9s.errors import FieldError

WEBHOOK_VARIABLES = ("object", "oldObject", "request", "authorizer")
POLICY_VARIABLES = (*WEBHOOK_VARIABLES, "namespaceObject", "variables", "params")
OBJECT_TYPES = ("Object", "JSONPatch")
_MAX_ERRORS = 20
_MAX_WARNING_LENGTH = 500


class _Expression(NamedTuple):
    """One CEL expression of an object, with the type that it must have and the variables that it may use."""

    path: str
    text: str
    result: type | None
    variables: tuple[str, ...]
    #: The names of the policy's own variables that it may use, as in `variables.NAME`.
    fields: tuple[str, ...] = ()
    #: The types that it may construct, as in `Object{...}`.
    object_types: tuple[str, ...] = ()


def has_expressions(obj: ApiObject) -> bool:
    """Return whether `expression_errors` has anything to do."""
    if isinstance(obj, ValidatingWebhookConfiguration | MutatingWebhookConfiguration):
        return any(webhook.match_conditions for webhook in obj.webhooks)
    return isinstance(obj, ValidatingAdmissionPolicy | MutatingAdmissionPolicy)


def expression_errors(kind_name: str, serialized: bytes) -> list[FieldError]:
    """Return an error for each expression of an otherwise valid object that does not compile. This runs in a
    worker process."""
    expressions = _expressions(kind_by(ADMISSION_GROUP, kind_name).message.FromString(serialized))
    found = (
        FieldError(one.path, f"compilation failed: {why}")
        for one in expressions
        if (why := _problem(one, {}))
    )
    return list(islice(found, _MAX_ERRORS))


def type_warnings(serialized: bytes, subjects: Sequence[Subject], params: Subject | None) -> list[FieldError]:
    """Return a warning for each expression of a valid ValidatingAdmissionPolicy that does not fit the fields
    of one of the kinds `subjects`, or of `params`, the kind of its parameters. This runs in a worker
    process."""
    shared = {} if params is None else {"params": schema_of(params)}
    scopes = {each: shared | dict.fromkeys(("object", "oldObject"), schema_of(each)) for each in subjects}
    warnings = []
    for one in _of_policy(ValidatingAdmissionPolicy.FromString(serialized)):
        problems = [f"{each}: {why}" for each, schemas in scopes.items() if (why := _problem(one, schemas))]
        if problems:
            warnings.append(FieldError(one.path, "\n".join(each[:_MAX_WARNING_LENGTH] for each in problems)))
    return warnings[:_MAX_ERRORS]


def _problem(one: _Expression, schemas: Mapping[str, Mapping[str, Any]]) -> str:
    """Return why the expression does not compile, or "" if it does."""
    from h9s import cel

    variables = {"type": "object", "properties": {name: {} for name in one.fields}}
    try:
        cel.compile_expression(
            one.text,
            variables=one.variables,
            result=one.result,
            object_types=one.object_types,
            schemas={**schemas, "variables": variables},
        )
    except cel.CompileError as error:
        return str(error)
    return ""


def _expressions(obj: ApiObject) -> Iterator[_Expression]:
    if isinstance(obj, ValidatingAdmissionPolicy | MutatingAdmissionPolicy):
        yield from _of_policy(obj)
    elif isinstance(obj, ValidatingWebhookConfiguration | MutatingWebhookConfiguration):
        for index, conditions in enumerate(webhook.match_conditions for webhook in obj.webhooks):
            yield from _conditions(conditions, f"webhooks[{index}]", WEBHOOK_VARIABLES)


def _conditions(
    conditions: Sequence[MatchCondition], path: str, variables: tuple[str, ...]
) -> Iterator[_Expression]:
    for index, condition in enumerate(conditions):
        yield _Expression(
            f"{path}.matchConditions[{index}].expression", condition.expression, bool, variables
        )


def _of_policy(policy: ValidatingAdmissionPolicy | MutatingAdmissionPolicy) -> Iterator[_Expression]:
    has_params = policy.spec.HasField("param_kind")
    variables = tuple(name for name in POLICY_VARIABLES if has_params or name != "params")
    object_types = OBJECT_TYPES if isinstance(policy, MutatingAdmissionPolicy) else ()
    fields = tuple(variable.name for variable in policy.spec.variables)

    def expression(path: str, text: str, result: type | None) -> _Expression:
        return _Expression(f"spec.{path}", text, result, variables, fields, object_types)

    for condition in _conditions(policy.spec.match_conditions, "spec", variables):
        yield condition._replace(fields=fields)
    for index, variable in enumerate(policy.spec.variables):
        # A variable sees only those before it, so there are no cycles.
        yield expression(f"variables[{index}].expression", variable.expression, None)._replace(
            fields=fields[:index]
        )
    if isinstance(policy, MutatingAdmissionPolicy):
        for index, mutation in enumerate(policy.spec.mutations):
            if mutation.patch_type == "JSONPatch":
                yield expression(
                    f"mutations[{index}].jsonPatch.expression", mutation.json_patch.expression, list
                )
            else:
                text = mutation.apply_configuration.expression
                yield expression(f"mutations[{index}].applyConfiguration.expression", text, dict)
        return
    for index, validation in enumerate(policy.spec.validations):
        yield expression(f"validations[{index}].expression", validation.expression, bool)
        if validation.message_expression:
            yield expression(f"validations[{index}].messageExpression", validation.message_expression, str)
    for index, annotation in enumerate(policy.spec.audit_annotations):
        yield expression(f"auditAnnotations[{index}].valueExpression", annotation.value_expression, None)
