"""Rules for admission webhooks, and the parts that conversion webhooks and admission policies share."""

from __future__ import annotations

import re
from collections.abc import Sequence
from urllib.parse import urlsplit

from h9s._pb import admission_policies_pb2, webhooks_pb2
from h9s.api import rules
from h9s.api.rules import check, set_missing
from h9s.api.rules.check import FieldErrors
from h9s.errors import FieldCode
from h9s.syntax import names

#: The supported versions of AdmissionReview and ConversionReview.
REVIEW_VERSIONS = ("v1", "v1beta1")
_OPERATIONS = ("CREATE", "UPDATE", "DELETE", "CONNECT", "*")
_MAX_TIMEOUT_SECONDS = 30
_MAX_MATCH_CONDITIONS = 64
_PRINTABLE_ASCII = re.compile(r"[!-~]+")
_DEFAULT_TIMEOUT_SECONDS = 10
_HTTPS_PORT = 443


@rules.defaults
def _configuration_defaults(
    configuration: webhooks_pb2.MutatingWebhookConfiguration | webhooks_pb2.ValidatingWebhookConfiguration,
) -> None:
    for webhook in configuration.webhooks:
        webhook.failure_policy = webhook.failure_policy or "Fail"
        webhook.match_policy = webhook.match_policy or "Equivalent"
        webhook.namespace_selector.SetInParent()
        webhook.object_selector.SetInParent()
        set_missing(webhook, timeout_seconds=_DEFAULT_TIMEOUT_SECONDS)
        if isinstance(webhook, webhooks_pb2.MutatingWebhook):
            webhook.reinvocation_policy = webhook.reinvocation_policy or "Never"
        if webhook.client_config.HasField("service"):
            set_missing(webhook.client_config.service, port=_HTTPS_PORT)
        for rule in webhook.rules:
            rule.scope = rule.scope or "*"


@rules.spec
def configuration_errors(
    configuration: webhooks_pb2.MutatingWebhookConfiguration | webhooks_pb2.ValidatingWebhookConfiguration,
) -> FieldErrors:
    """Return the errors of a mutating or validating webhook configuration, except those in CEL
    expressions."""
    errors = check.unique("webhooks", "name", (webhook.name for webhook in configuration.webhooks))
    for index in range(len(configuration.webhooks)):
        errors += _webhook_errors(configuration.webhooks[index], f"webhooks[{index}]")
    return errors


def _webhook_errors(
    webhook: webhooks_pb2.MutatingWebhook | webhooks_pb2.ValidatingWebhook, path: str
) -> FieldErrors:
    errors = check.required(f"{path}.name", webhook.name) or check.error(
        f"{path}.name", _name_problem(webhook.name)
    )
    errors += client_config_errors(webhook.client_config, f"{path}.clientConfig")
    errors += check.each(f"{path}.rules", webhook.rules, rule_errors)
    errors += check.enum(f"{path}.failurePolicy", webhook.failure_policy, ("Fail", "Ignore"))
    errors += check.enum(f"{path}.matchPolicy", webhook.match_policy, ("Exact", "Equivalent"))
    errors += check.enum(f"{path}.sideEffects", webhook.side_effects, ("None", "NoneOnDryRun"))
    errors += check.between(f"{path}.timeoutSeconds", webhook.timeout_seconds, 1, _MAX_TIMEOUT_SECONDS)
    errors += check.label_selector(webhook.namespace_selector, f"{path}.namespaceSelector")
    errors += check.label_selector(webhook.object_selector, f"{path}.objectSelector")
    errors += review_version_errors(webhook.admission_review_versions, f"{path}.admissionReviewVersions")
    errors += match_condition_errors(webhook.match_conditions, f"{path}.matchConditions")
    if isinstance(webhook, webhooks_pb2.MutatingWebhook):
        errors += check.enum(f"{path}.reinvocationPolicy", webhook.reinvocation_policy, ("Never", "IfNeeded"))
    return errors


def _name_problem(name: str) -> str:
    if name.count(".") < 2:
        return f"{name!r} must be a domain with at least three segments, such as check.example.com"
    return names.dns_subdomain_problem(name)


def client_config_errors(config: webhooks_pb2.WebhookClientConfig, path: str) -> FieldErrors:
    """Return the errors in a webhook's URL or Service.

    The caBundle may be anything, because installers fill it in later.
    """
    if bool(config.url) == config.HasField("service"):
        return check.error(path, "required: exactly one of url and service", FieldCode.REQUIRED)
    if config.url:
        return check.error(f"{path}.url", _url_problem(config.url))
    service = config.service
    path = f"{path}.service"
    errors = check.dns_label(f"{path}.namespace", service.namespace)
    errors += check.dns_label(f"{path}.name", service.name)
    errors += check.port(f"{path}.port", service.port)
    return errors + check.error(f"{path}.path", _path_problem(service.path))


def _url_problem(text: str) -> str:
    """Return what is wrong with a webhook's URL, or "".

    The answer does not quote the URL, which may have a password.
    """
    if not _PRINTABLE_ASCII.fullmatch(text):
        return "must be ASCII without spaces and control characters"
    try:
        url = urlsplit(text)
        has_port_zero = url.port == 0
    except ValueError:
        return "must be a URL with a valid host and port, such as https://example.com:8443/path"
    problems = {
        "must begin with https://": url.scheme != "https",
        "must have a host": not url.hostname,
        "must not have the port 0": has_port_zero,
        "must not have a user or password": "@" in url.netloc,
        "must not have a query": bool(url.query),
        "must not have a fragment": bool(url.fragment),
    }
    return ", and ".join(message for message, applies in problems.items() if applies)


def _path_problem(path: str) -> str:
    if path in ("", "/"):
        return ""
    if not path.startswith("/"):
        return f"{path!r} must begin with '/'"
    for segment in path[1:].removesuffix("/").split("/"):
        if not segment:
            return f"{path!r}: a segment is empty"
        if problem := names.dns_subdomain_problem(segment):
            return f"{path!r}: {problem}"
    return ""


def review_version_errors(versions: Sequence[str], path: str) -> FieldErrors:
    """Return the errors in admissionReviewVersions or conversionReviewVersions."""
    errors: FieldErrors = []
    seen: set[str] = set()
    for index, version in enumerate(versions):
        if version in seen:
            errors += check.error(f"{path}[{index}]", f"duplicate value: {version!r}", FieldCode.DUPLICATE)
        else:
            errors += check.error(f"{path}[{index}]", names.dns_label_problem(version))
        seen.add(version)
    if seen.isdisjoint(REVIEW_VERSIONS):
        errors += check.error(
            path, f"required: at least one of {', '.join(REVIEW_VERSIONS)}", FieldCode.REQUIRED
        )
    return errors


def rule_errors(
    rule: webhooks_pb2.RuleWithOperations | admission_policies_pb2.NamedRuleWithOperations, path: str
) -> FieldErrors:
    """Return the errors of a rule, except in its resourceNames."""
    errors = check.enum(f"{path}.scope", rule.scope, ("Cluster", "Namespaced", "*"))
    lists = {"operations": rule.operations, "apiGroups": rule.api_groups, "apiVersions": rule.api_versions}
    for name, values in lists.items():
        errors += check.required(f"{path}.{name}", values)
        if len(values) > 1 and "*" in values:
            errors += check.error(f"{path}.{name}", "'*' must be the only value")
    errors += check.enums(f"{path}.operations", rule.operations, _OPERATIONS)
    for index, version in enumerate(rule.api_versions):
        errors += check.required(f"{path}.apiVersions[{index}]", version)
    return errors + _resource_errors(rule.resources, f"{path}.resources")


def _resource_errors(resources: Sequence[str], path: str) -> FieldErrors:
    errors = check.required(path, resources)
    earlier: set[str] = set()
    for index, name in enumerate(resources):
        errors += check.required(f"{path}[{index}]", name)
        resource, slash, subresource = name.partition("/")
        for wildcard in (f"{resource}/*", f"*/{subresource}"):
            if slash and wildcard in earlier:
                errors += check.error(f"{path}[{index}]", f"{wildcard!r} already includes {name!r}")
        earlier.add(name)
    if "*/*" in earlier and len(resources) > 1:
        errors += check.error(path, "'*/*' must be the only value")
    elif "*" in earlier and any("/" not in name for name in earlier - {"*"}):
        errors += check.error(path, "together with '*', only subresources are allowed")
    return errors


def match_condition_errors(conditions: Sequence[webhooks_pb2.MatchCondition], path: str) -> FieldErrors:
    """Return the errors in matchConditions, without compiling them."""
    if len(conditions) > _MAX_MATCH_CONDITIONS:
        return check.error(path, f"at most {_MAX_MATCH_CONDITIONS} are allowed, not {len(conditions)}")
    errors = check.unique(path, "name", (condition.name for condition in conditions))
    for index, condition in enumerate(conditions):
        errors += check.qualified(f"{path}[{index}].name", condition.name)
        errors += check.required(f"{path}[{index}].expression", condition.expression.strip())
    return errors
