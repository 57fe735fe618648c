"""Reads what the labels of a namespace ask for. Pure."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from typing import NamedTuple

from h9s._pb import meta_pb2
from h9s.api.access.confinement import CONFINED, INGRESS_HOSTS, hosts_set_aside, is_confined
from h9s.api.ingress.auth_urls import allowed_auth_urls
from h9s.api.stacks.shared_networks import allowed_networks, listed_networks
from h9s.apiserver.admission.security import networks
from h9s.errors import FieldError
from h9s.syntax.names import dns_subdomain_problem

PREFIX = "pod-security.kubernetes.io/"

PRIVILEGED, BASELINE, RESTRICTED = range(3)
_LEVELS = ("privileged", "baseline", "restricted")
_LATEST = sys.maxsize
_VERSION = re.compile(r"v1\.(0|[1-9][0-9]{0,17})")
_MODES = ("enforce", "audit", "warn")


class Standard(NamedTuple):
    """A level of the Pod Security Standards, as the minor `version` of Kubernetes defines it."""

    level: int = PRIVILEGED
    version: int = _LATEST

    def __str__(self) -> str:
        return f"{_LEVELS[self.level]}:{'latest' if self.version == _LATEST else f'v1.{self.version}'}"


class Policy(NamedTuple):
    """All that a namespace asks for. `hosts` are the host names that are reserved for its Ingresses, or
    None if it lacks that annotation."""

    enforce: Standard = Standard()
    audit: Standard = Standard()
    warn: Standard = Standard()
    is_confined: bool = False
    hosts: frozenset[str] | None = None
    auth_urls: frozenset[str] = frozenset()
    #: The shared networks as an administrator has written them.
    listed_networks: tuple[str, ...] = ()
    #: The listed networks as labels name them. None if the namespace has no list, or needs none.
    allowed_networks: frozenset[str] | None = None


def policy_of(namespace: meta_pb2.ObjectMeta) -> Policy:
    """Return the policy that the namespace's labels and annotations ask for.

    An earlier version may have stored an invalid level. It counts as restricted for `enforce`, and as
    privileged for `warn` and `audit`.
    """
    labels = namespace.labels

    def standard(mode: str, if_invalid: int) -> Standard:
        level_name = labels.get(PREFIX + mode, "privileged")
        level = _LEVELS.index(level_name) if level_name in _LEVELS else if_invalid
        version = _VERSION.fullmatch(labels.get(f"{PREFIX}{mode}-version", ""))
        if version is None:
            return Standard(level, _LATEST)
        return Standard(level, int(version[1]))

    enforce = standard("enforce", RESTRICTED)
    warn = standard("warn", PRIVILEGED)
    if is_confined(namespace):
        # A confined namespace gets at least baseline, and the latest version, because earlier versions of the
        # standards have gaps.
        enforce = Standard(max(enforce.level, BASELINE))
    if f"{PREFIX}warn" not in labels:
        # Warn at the level that is enforced. Only pods are refused, so a workload would otherwise be accepted
        # without a word, and never get a pod.
        warn = warn._replace(level=enforce.level) if f"{PREFIX}warn-version" in labels else enforce
    return Policy(
        enforce,
        standard("audit", PRIVILEGED),
        warn,
        is_confined(namespace),
        hosts_set_aside(namespace),
        allowed_auth_urls(namespace),
        tuple(listed_networks(namespace)),
        allowed_networks(namespace),
    )


def policy_errors(namespace: meta_pb2.ObjectMeta) -> Iterator[FieldError]:
    """Yield an error for each label and annotation whose value means nothing."""
    expected = [(CONFINED, "true|false", 'must be "true" or "false"')]
    for mode in _MODES:
        expected += (
            (PREFIX + mode, "|".join(_LEVELS), f"must be one of {', '.join(_LEVELS)}"),
            (f"{PREFIX}{mode}-version", f"latest|{_VERSION.pattern}", 'must be "latest" or "v1.x"'),
        )
    for label, pattern, message in expected:
        if (value := namespace.labels.get(label)) is not None and not re.fullmatch(pattern, value):
            yield FieldError(f"metadata.labels[{label}]", f'Invalid value: "{value}": {message}')
    for host in sorted(hosts_set_aside(namespace) or ()):
        if message := dns_subdomain_problem(host.removeprefix("*.")):
            yield FieldError(f"metadata.annotations[{INGRESS_HOSTS}]", message)
            break
    yield from networks.annotation_errors(namespace)


def overridden_labels(namespace: meta_pb2.ObjectMeta) -> list[str]:
    """Return the labels that have no effect because the namespace is confined."""
    labels = namespace.labels
    is_lax = {
        f"{PREFIX}enforce": labels.get(f"{PREFIX}enforce") == "privileged",
        f"{PREFIX}enforce-version": labels.get(f"{PREFIX}enforce-version", "latest") != "latest",
    }
    return [label for label in is_lax if is_lax[label] and labels.get(CONFINED) == "true"]
