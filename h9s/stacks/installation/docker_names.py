"""The names by which the stacks of one Docker machine find each other, and where their settings use them.

Pure.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from h9s.compose import Project
from h9s.compose.conversion.programs import variables_of, words_of
from h9s.compose.project import Model

_HOST = r"(?P<host>[\w.-]{1,253})"
#: A host name in a URL, after a user's name, or as the value of a setting such as `DB_HOST`.
_HOST_AFTER_PREFIX = re.compile(
    r"(?://|@|(?:host|hostname|server|addr|address)[\"']? ?(?:=>?|:) ?[\"']?"
    rf"|(?:reverse_proxy|forward_auth|\$upstream_app|\$server) [\"']?){_HOST}(?::(?P<port>[0-9]{{1,5}})\b)?"
)
_HOST_BEFORE_PORT = re.compile(rf"[\s=,\"'(\[]{_HOST}:(?P<port>[0-9]{{1,5}})(?![\w.-])")
_COMMENT = re.compile(r"(?:^|\s)#.*")


class Address(NamedTuple):
    """A host name, and the port that was written after it, or 0."""

    host: str
    port: int


def given_names(project: Project, section: str) -> dict[str, str]:
    """Return Docker's name for each network or volume that does not get the stack's name in front, by key."""
    names = {}
    for key, entry in project.model[section].items():
        if entry and (entry.get("external") or "name" in entry):
            names[key] = entry.get("name", key)
    return names


def prefixed_name(stack: str, key: str) -> str:
    """Return Docker's name for any other network or volume of a stack."""
    return f"{stack.lower()}_{key}"


def network_owner(project: Project, service: Model) -> Model:
    """Return the service whose network this one uses. That is itself, unless it has `service:NAME`."""
    mode = service.get("network_mode") or ""
    if mode.startswith("service:"):
        return project.services.get(mode.removeprefix("service:"), service)
    return service


def networks_of(stack: str, project: Project, service: Model) -> set[str]:
    """Return Docker's names of the networks that a service is on."""
    names = given_names(project, "networks")
    keys = network_owner(project, service).get("networks") or ()
    return {names.get(key, prefixed_name(stack, key)) for key in keys}


def generated_host_names(stack: str, service: str) -> set[str]:
    """Return the host names of a service that contain the name of its stack."""
    names = (f"{stack}_{service}", f"{stack}-{service}-1", f"{stack}_{service}_1", f"{service}.{stack}")
    return {name.lower() for name in names}


def host_names_of(stack: str, name: str, service: Model) -> set[str]:
    """Return the names under which other services on its networks reach a service."""
    names = {name, service.get("container_name")}
    # A host name with a domain is mostly the public one of the machine, which others use for their own links.
    if "." not in (service.get("hostname") or ""):
        names.add(service.get("hostname"))
    for options in (service.get("networks") or {}).values():
        names.update((options or {}).get("aliases", ()))
    return {each.lower() for each in names if each} | generated_host_names(stack, name)


def public_names_of(service: Model) -> set[str]:
    """Return the host names under which a service asks a proxy to offer it."""
    texts = [variables_of(service).get("VIRTUAL_HOST", "")]
    for key, value in all_labels_of(service).items():
        if re.fullmatch(r"caddy(_[0-9]+)?", key):
            texts.append(value)
        elif key.startswith("traefik.http.routers.") and key.endswith(".rule"):
            texts += re.findall(r"Host\(([^)]*)\)", value)
    return set(re.findall(r"[\w-]{1,63}(?:\.[\w-]{1,63})+", " ".join(texts).lower()))


def all_labels_of(service: Model) -> dict[str, str]:
    """Return the labels of a service's container, and those under `deploy`."""
    labels = service.get("labels", {}) | service.get("deploy", {}).get("labels", {})
    return {name.lower(): value or "" for name, value in labels.items()}


def addresses_in_settings(service: Model, labels: Iterable[tuple[str, str]]) -> set[Address]:
    """Return what looks like an address in a service's variables and command, and in these labels."""
    words = [f"{key}={value}" for key, value in (*variables_of(service).items(), *labels)]
    words += words_of(service)
    return addresses_in(" ".join(words))


def addresses_in(text: str) -> set[Address]:
    """Return what looks like an address in a text."""
    text = f" {text.lower()}"
    matches = (*_HOST_AFTER_PREFIX.finditer(text), *_HOST_BEFORE_PORT.finditer(text))
    return {Address(match["host"], int(match["port"] or 0)) for match in matches}


def without_comments(text: str) -> str:
    """Return a configuration file without its comments."""
    return _COMMENT.sub("", text)
