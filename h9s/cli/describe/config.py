"""Describes namespaces, ConfigMaps, Secrets (not their values), service accounts, quotas and limits."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb import config_pb2, core_pb2
from h9s.cli.describe.description import Description, Section
from h9s.presentation.columns.column import UNKNOWN

_UNSET = "-"


def describe_config_map(description: Description, config_map: config_pb2.ConfigMap) -> None:
    """Add all data; for binary data only its size."""
    _add_immutable(description, immutable=config_map.immutable)
    data = description.add_section("Data")
    for key in sorted(config_map.data):
        data.add_lines(key, config_map.data[key].rstrip("\n").split("\n"))
    if config_map.binary_data:
        binary = description.add_section("BinaryData")
        _add_sizes(binary, {key: len(value) for key, value in config_map.binary_data.items()})


def describe_secret(description: Description, secret: config_pb2.Secret) -> None:
    """Add the keys and the size of each value, never the values."""
    description.add_map("Labels", secret.metadata.labels)
    # An annotation may hold the applied manifest with the values, so only its name is shown.
    description.add_lines("Annotations", sorted(secret.metadata.annotations))
    description.add("Type", secret.type)
    description.add_creation_time(secret)
    _add_immutable(description, immutable=secret.immutable)
    _add_sizes(description.add_section("Data"), {key: len(value) for key, value in secret.data.items()})


def describe_service_account(description: Description, account: config_pb2.ServiceAccount) -> None:
    """Add the secrets that the pods of the account get."""
    description.add_lines("Image pull secrets", [each.name for each in account.image_pull_secrets])
    description.add_lines("Mountable secrets", [each.name for each in account.secrets])


def describe_quota(description: Description, quota: config_pb2.ResourceQuota) -> None:
    """Add how much of the quota is used."""
    if quota.spec.scopes:
        description.add("Scopes", ", ".join(quota.spec.scopes))
    _add_quota(description, "Resources", quota)


def describe_limit_range(description: Description, limits: config_pb2.LimitRange) -> None:
    """Add a row for each type and resource."""
    _add_limits(description, "Limits", [limits])


def describe_namespace(description: Description, namespace: core_pb2.Namespace) -> None:
    """Add the state of the namespace, its quotas and its limits."""
    description.add("Status", namespace.status.phase or UNKNOWN)
    if namespace.status.conditions:
        description.add_conditions(namespace.status.conditions)
    for quota in description.related.quotas:
        _add_quota(description, f"Quota {quota.metadata.name}", quota)
    if description.related.limit_ranges:
        _add_limits(description, "Limits", description.related.limit_ranges)


def _add_quota(section: Section, title: str, quota: config_pb2.ResourceQuota) -> None:
    hard, used = quota.spec.hard, quota.status.used
    rows = [[name, used.get(name) or UNKNOWN, hard[name]] for name in sorted(hard)]
    section.add_table(title, ["Resource", "Used", "Hard"], rows)


def _add_limits(section: Section, title: str, ranges: Sequence[config_pb2.LimitRange]) -> None:
    items = [item for found in ranges for item in found.spec.limits]
    rows = [row for item in items for row in _rows(item)]
    section.add_table(
        title,
        ["Type", "Resource", "Min", "Max", "Default Request", "Default Limit", "Max Limit/Request Ratio"],
        rows,
    )


def _rows(item: config_pb2.LimitRangeItem) -> list[list[str]]:
    columns = (item.min, item.max, item.default_request, item.default, item.max_limit_request_ratio)
    names = sorted({name for column in columns for name in column})
    return [[item.type, name, *(column.get(name) or _UNSET for column in columns)] for name in names]


def _add_immutable(section: Section, *, immutable: bool) -> None:
    if immutable:
        section.add("Immutable", "true")


def _add_sizes(section: Section, sizes: dict[str, int]) -> None:
    for key in sorted(sizes):
        section.add(key, f"{sizes[key]} bytes")
