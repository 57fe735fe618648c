"""ConfigMaps and Secrets."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from h9s._pb import config_pb2
from tests.builders.metadata import meta


def config_map(
    name: str = "settings",
    namespace: str = "default",
    *,
    data: Mapping[str, str] | None = None,
    **metadata: Any,
) -> config_pb2.ConfigMap:
    """Return a ConfigMap. Further keywords, such as `labels`, go to `meta`."""
    return config_pb2.ConfigMap(metadata=meta(name, namespace, **metadata), data=data)


def secret(
    name: str = "password",
    namespace: str = "default",
    *,
    data: Mapping[str, bytes] | None = None,
    **metadata: Any,
) -> config_pb2.Secret:
    """Return a Secret. Further keywords, such as `labels`, go to `meta`."""
    return config_pb2.Secret(metadata=meta(name, namespace, **metadata), data=data)
