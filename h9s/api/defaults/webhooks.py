"""Kubernetes' defaults for admission webhooks. All functions work in place."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import admission_policies_pb2, webhooks_pb2

_TIMEOUT_SECONDS = 10
_HTTPS_PORT = 443


def configuration(
    configuration: webhooks_pb2.MutatingWebhookConfiguration | webhooks_pb2.ValidatingWebhookConfiguration,
) -> None:
    """For both kinds of configurations."""
    for webhook in configuration.webhooks:
        webhook.failure_policy = webhook.failure_policy or "Fail"
        webhook.match_policy = webhook.match_policy or "Equivalent"
        webhook.namespace_selector.SetInParent()
        webhook.object_selector.SetInParent()
        if not webhook.HasField("timeout_seconds"):
            webhook.timeout_seconds = _TIMEOUT_SECONDS
        if isinstance(webhook, webhooks_pb2.MutatingWebhook):
            webhook.reinvocation_policy = webhook.reinvocation_policy or "Never"
        client_config(webhook.client_config)
        rules(webhook.rules)


def client_config(config: webhooks_pb2.WebhookClientConfig) -> None:
    """For admission and conversion webhooks."""
    if config.HasField("service") and not config.service.HasField("port"):
        config.service.port = _HTTPS_PORT


def rules(
    rules: Iterable[webhooks_pb2.RuleWithOperations | admission_policies_pb2.NamedRuleWithOperations],
) -> None:
    """For webhooks and policies."""
    for rule in rules:
        rule.scope = rule.scope or "*"
