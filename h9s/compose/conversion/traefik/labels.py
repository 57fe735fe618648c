"""Traefik's labels and options as flat mappings with names in lower case. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeAlias

from h9s.compose.project import Model

#: The options of routers, services or middlewares, by their names.
Named: TypeAlias = dict[str, dict[str, str]]


def labels_of(service: Model) -> dict[str, str]:
    """Return a service's Traefik labels, those of the container and those under `deploy`, without
    `traefik.`."""
    both = service.get("labels", {}) | service.get("deploy", {}).get("labels", {})
    return below({key.lower(): (value or "").strip() for key, value in both.items()}, "traefik.")


def repeated_labels(service: Model) -> set[str]:
    """Return the Traefik labels that the service has twice with different values: in another case, or both
    for the container and under `deploy`."""
    effective = labels_of(service)
    repeated = set()
    for labels in (service.get("labels", {}), service.get("deploy", {}).get("labels", {})):
        for key, value in labels.items():
            repeated |= {
                name for name, text in labels_of({"labels": {key: value}}).items() if text != effective[name]
            }
    return repeated


def named(labels: Mapping[str, str], section: str, *, protocol: str = "http") -> Named:
    """Return the options of each entry of a section, by the entry's name.

    The sections are routers, services and middlewares.
    """
    found: Named = {}
    for key, value in below(labels, f"{protocol}.{section}.").items():
        name, _, option = key.partition(".")
        found.setdefault(name, {})[option] = value
    return found


def is_enabled(labels: Mapping[str, str]) -> bool:
    """Return whether these labels of a service ask Traefik for anything."""
    return bool(labels) and is_true(labels.get("enable", "true"))


def is_true(text: str | None) -> bool:
    """Return whether Go reads the text as true."""
    return (text or "").lower() in ("true", "t", "1")


def below(options: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the options that begin with the prefix, without it."""
    return {key.removeprefix(prefix): value for key, value in options.items() if key.startswith(prefix)}
