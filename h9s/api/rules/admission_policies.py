"""Rules for admission policies and their bindings. Their expressions are compiled elsewhere, in a worker."""

from __future__ import annotations

import re

from h9s._pb import admission_policies_pb2 as pb
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.webhooks import match_condition_errors, rule_errors
from h9s.errors import FieldCode
from h9s.syntax import names

MAX_AUDIT_ANNOTATIONS = 20
MAX_VALUE_EXPRESSION_BYTES = 5 * 1024

_IDENTIFIER = re.compile(r"[_a-zA-Z][_a-zA-Z0-9]*")
_REASONS = ("", "Unauthorized", "Forbidden", "Invalid", "RequestEntityTooLarge")


@rules.defaults
def _policy_defaults(policy: pb.ValidatingAdmissionPolicy | pb.MutatingAdmissionPolicy) -> None:
    spec = policy.spec
    spec.failure_policy = spec.failure_policy or "Fail"
    if spec.HasField("match_constraints"):
        _match_defaults(spec.match_constraints)


@rules.spec
def validating_policy_errors(policy: pb.ValidatingAdmissionPolicy) -> FieldErrors:
    spec = policy.spec
    errors = _policy_errors(spec)
    if not spec.validations and not spec.audit_annotations:
        errors += check.error(
            "spec.validations", "required: at least one validation or audit annotation", FieldCode.REQUIRED
        )
    errors += check.each("spec.validations", spec.validations, _validation_errors)
    if len(spec.audit_annotations) > MAX_AUDIT_ANNOTATIONS:
        errors += check.error("spec.auditAnnotations", f"must have at most {MAX_AUDIT_ANNOTATIONS} items")
    errors += check.unique("spec.auditAnnotations", "key", (one.key for one in spec.audit_annotations))
    for index, annotation in enumerate(spec.audit_annotations):
        path = f"spec.auditAnnotations[{index}]"
        # The key is checked in the form that it has behind the policy's name.
        full_key = f"{policy.metadata.name or 'policy'}/{annotation.key}"
        errors += check.required(f"{path}.key", annotation.key) or check.qualified(f"{path}.key", full_key)
        errors += check.required(f"{path}.valueExpression", annotation.value_expression.strip())
        if len(annotation.value_expression.encode()) > MAX_VALUE_EXPRESSION_BYTES:
            errors += check.error(
                f"{path}.valueExpression", f"must be at most {MAX_VALUE_EXPRESSION_BYTES} bytes"
            )
    return errors


@rules.status
def _policy_status_errors(_policy: pb.ValidatingAdmissionPolicy) -> FieldErrors:
    """Accept every status, because a policy's conditions may be anything."""
    return []


@rules.spec
def mutating_policy_errors(policy: pb.MutatingAdmissionPolicy) -> FieldErrors:
    spec = policy.spec
    errors = _policy_errors(spec) + _delete_operation_errors(spec.match_constraints, "spec.matchConstraints")
    errors += check.enum("spec.reinvocationPolicy", spec.reinvocation_policy, ("Never", "IfNeeded"))
    errors += check.required("spec.mutations", spec.mutations)
    return errors + check.each("spec.mutations", spec.mutations, _mutation_errors)


@rules.defaults
def _binding_defaults(
    binding: pb.ValidatingAdmissionPolicyBinding | pb.MutatingAdmissionPolicyBinding,
) -> None:
    if binding.spec.HasField("match_resources"):
        _match_defaults(binding.spec.match_resources)


@rules.spec
def validating_binding_errors(binding: pb.ValidatingAdmissionPolicyBinding) -> FieldErrors:
    path = "spec.validationActions"
    actions = binding.spec.validation_actions
    errors = _binding_errors(binding.spec) + check.required(path, actions)
    errors += check.enums(path, actions, ("Deny", "Warn", "Audit"))
    if len(set(actions)) < len(actions):
        errors += check.error(path, "must not have an action twice")
    if "Deny" in actions and "Warn" in actions:
        errors += check.error(
            path, "must not contain both Deny and Warn: the rejection already includes the message"
        )
    return errors


@rules.spec
def mutating_binding_errors(binding: pb.MutatingAdmissionPolicyBinding) -> FieldErrors:
    return _binding_errors(binding.spec) + _delete_operation_errors(
        binding.spec.match_resources, "spec.matchResources"
    )


def _match_defaults(match: pb.MatchResources) -> None:
    match.match_policy = match.match_policy or "Equivalent"
    match.namespace_selector.SetInParent()
    match.object_selector.SetInParent()
    for rule in (*match.resource_rules, *match.exclude_resource_rules):
        rule.scope = rule.scope or "*"


def _policy_errors(spec: pb.ValidatingAdmissionPolicySpec | pb.MutatingAdmissionPolicySpec) -> FieldErrors:
    errors = check.enum("spec.failurePolicy", spec.failure_policy, ("Fail", "Ignore"))
    if spec.HasField("param_kind"):
        errors += _param_kind_errors(spec.param_kind, "spec.paramKind")
    if spec.HasField("match_constraints"):
        errors += check.required("spec.matchConstraints.resourceRules", spec.match_constraints.resource_rules)
        errors += _match_errors(spec.match_constraints, "spec.matchConstraints")
    else:
        errors += check.error("spec.matchConstraints", check.REQUIRED, FieldCode.REQUIRED)
    errors += match_condition_errors(spec.match_conditions, "spec.matchConditions")
    errors += check.unique("spec.variables", "name", (variable.name for variable in spec.variables))
    for index, variable in enumerate(spec.variables):
        path = f"spec.variables[{index}]"
        if not _IDENTIFIER.fullmatch(variable.name):
            errors += check.error(
                f"{path}.name", f"{variable.name!r} is not a CEL identifier, such as maxCount"
            )
        errors += check.required(f"{path}.expression", variable.expression.strip())
    return errors


def _param_kind_errors(kind: pb.ParamKind, path: str) -> FieldErrors:
    group, _, version = kind.api_version.rpartition("/")
    errors = check.required(f"{path}.apiVersion", version)
    if version:
        errors += check.subdomain(f"{path}.apiVersion", group)
        errors += check.dns_label(f"{path}.apiVersion", version)
    return errors + check.dns_label(f"{path}.kind", kind.kind.lower())


def _validation_errors(validation: pb.Validation, path: str) -> FieldErrors:
    errors = check.required(f"{path}.expression", validation.expression.strip())
    errors += check.enum(f"{path}.reason", validation.reason, _REASONS)
    for field, text in (
        ("message", validation.message),
        ("messageExpression", validation.message_expression),
    ):
        if text.isspace():
            errors += check.error(f"{path}.{field}", "must not be only white space")
    if any(character in validation.message.strip() for character in "\r\n"):
        errors += check.error(f"{path}.message", "must not contain line breaks")
    return errors


def _mutation_errors(mutation: pb.PolicyMutation, path: str) -> FieldErrors:
    if errors := check.enum(f"{path}.patchType", mutation.patch_type, ("ApplyConfiguration", "JSONPatch")):
        return errors
    for patch_type, field, expression in (
        ("ApplyConfiguration", "applyConfiguration", mutation.apply_configuration.expression),
        ("JSONPatch", "jsonPatch", mutation.json_patch.expression),
    ):
        if patch_type == mutation.patch_type:
            errors += check.required(f"{path}.{field}.expression", expression.strip())
        elif expression:
            errors += check.error(f"{path}.{field}", f"not allowed with patchType {mutation.patch_type}")
    return errors


def _binding_errors(
    spec: pb.ValidatingAdmissionPolicyBindingSpec | pb.MutatingAdmissionPolicyBindingSpec,
) -> FieldErrors:
    errors = check.reference("spec.policyName", spec.policy_name)
    if spec.HasField("param_ref"):
        errors += _param_ref_errors(spec.param_ref, "spec.paramRef")
    if spec.HasField("match_resources"):
        errors += _match_errors(spec.match_resources, "spec.matchResources")
    return errors


def _param_ref_errors(reference: pb.ParamRef, path: str) -> FieldErrors:
    errors = check.enum(
        f"{path}.parameterNotFoundAction", reference.parameter_not_found_action, ("Allow", "Deny")
    )
    if bool(reference.name) == reference.HasField("selector"):
        errors += check.error(path, "required: either name or selector", FieldCode.REQUIRED)
    if reference.name:
        errors += check.error(f"{path}.name", names.path_segment_problem(reference.name))
    if reference.namespace:
        errors += check.error(f"{path}.namespace", names.dns_label_problem(reference.namespace))
    return errors + check.label_selector(reference.selector, f"{path}.selector")


def _match_errors(match: pb.MatchResources, path: str) -> FieldErrors:
    errors = check.enum(f"{path}.matchPolicy", match.match_policy, ("Exact", "Equivalent"))
    errors += check.label_selector(match.namespace_selector, f"{path}.namespaceSelector")
    errors += check.label_selector(match.object_selector, f"{path}.objectSelector")
    for field, resource_rules in (
        ("resourceRules", match.resource_rules),
        ("excludeResourceRules", match.exclude_resource_rules),
    ):
        for index, rule in enumerate(resource_rules):
            place = f"{path}.{field}[{index}]"
            errors += rule_errors(rule, place)
            # `recent` marks a rule that released versions lacked: stored objects may go on breaking it.
            errors += check.recent(check.unique(f"{place}.resourceNames", "", rule.resource_names))
            for number, name in enumerate(rule.resource_names):
                errors += check.error(f"{place}.resourceNames[{number}]", names.path_segment_problem(name))
    return errors


def _delete_operation_errors(match: pb.MatchResources, path: str) -> FieldErrors:
    """Refuse rules that match DELETE, which a mutating policy cannot act on."""
    errors: FieldErrors = []
    for index, rule in enumerate(match.resource_rules):
        if "DELETE" in rule.operations:
            errors += check.error(
                f"{path}.resourceRules[{index}].operations", "a DELETE has no object to mutate"
            )
    return errors
