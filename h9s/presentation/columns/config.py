"""Columns of namespaces, ConfigMaps, Secrets, quotas, limits and the like. Pure."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from h9s._pb import cluster_pb2, config_pb2, core_pb2
from h9s.presentation.columns.column import AGE, CREATED_AT, NAME, UNKNOWN, Cell, Column
from h9s.syntax.durations import human_duration


def used_of(quota: config_pb2.ResourceQuota, *, limits: bool) -> str:
    """Return a quota's use, such as `pods: 2/10, requests.cpu: 1/4`. With `limits`, return the resources that
    begin with `limits.`; without it, all others."""
    hard, used = quota.spec.hard, quota.status.used
    return ", ".join(
        f"{name}: {used.get(name) or '?'}/{hard[name]}"
        for name in sorted(hard)
        if name.startswith("limits.") is limits
    )


def _expires_in(token: cluster_pb2.JoinToken) -> Cell:
    end = token.spec.expires_at.seconds
    return lambda now: human_duration(max(0.0, end - now))


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    config_pb2.ConfigMap: (
        NAME,
        Column("Data", lambda obj: len(obj.data) + len(obj.binary_data)),
        AGE,
    ),
    config_pb2.Secret: (
        NAME,
        Column("Type", lambda secret: secret.type),
        Column("Data", lambda secret: len(secret.data)),
        AGE,
    ),
    config_pb2.ServiceAccount: (
        NAME,
        Column("Secrets", lambda account: len(account.secrets)),
        AGE,
    ),
    config_pb2.ResourceQuota: (
        NAME,
        Column("Request", lambda quota: used_of(quota, limits=False)),
        Column("Limit", lambda quota: used_of(quota, limits=True)),
        AGE,
    ),
    config_pb2.LimitRange: (
        NAME,
        Column(
            "Types",
            lambda obj: ",".join(sorted({item.type for item in obj.spec.limits})),
            only="howbectl",
        ),
        replace(AGE, only="howbectl"),
        replace(CREATED_AT, only="kubectl"),
    ),
    core_pb2.Namespace: (NAME, Column("Status", lambda namespace: namespace.status.phase or UNKNOWN), AGE),
    cluster_pb2.JoinToken: (
        NAME,
        Column("Expires In", _expires_in),
        AGE,
    ),
}
