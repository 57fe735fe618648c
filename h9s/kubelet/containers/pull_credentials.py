"""Selects the registry logins for an image from a pod's imagePullSecrets. The functions are pure; the rules
are Kubernetes'."""

from __future__ import annotations

import base64
import binascii
import fnmatch
import json
from collections.abc import Iterable, Mapping
from typing import Any

from h9s._pb import config_pb2
from h9s.errors import InvalidError
from h9s.kubelet.runtime.configs import Login

CONFIG_TYPE, OLD_CONFIG_TYPE = "kubernetes.io/dockerconfigjson", "kubernetes.io/dockercfg"
_KEYS = {CONFIG_TYPE: ".dockerconfigjson", OLD_CONFIG_TYPE: ".dockercfg"}
#: The names of the default registry.
_DEFAULT_REGISTRIES = ("docker.io", "index.docker.io", "registry-1.docker.io")


def logins_of(secret: config_pb2.Secret) -> list[Login]:
    """Return the logins in a Secret. Raises InvalidError if it has another type or cannot be read."""
    key = _KEYS.get(secret.type)
    name = secret.metadata.name
    if key is None:
        raise InvalidError(f"secret {name!r} is of type {secret.type or 'Opaque'}, not {' or '.join(_KEYS)}")
    try:
        found = json.loads(secret.data[key])
        if secret.type == CONFIG_TYPE:
            found = found["auths"]
        return [Login(_registry(url), _settings(entry)) for url, entry in found.items()]
    except (ValueError, KeyError, TypeError, AttributeError, binascii.Error):
        # The original error is dropped, because it may contain the secret.
        raise InvalidError(f"key {key!r} of secret {name!r} is not a Docker configuration") from None


def matching(image: str, logins: Iterable[Login]) -> list[Login]:
    """Return the logins for this image, the most specific one first."""
    repository = image.partition("@")[0]
    head, _, path = repository.partition("/")
    looks_like_host = "." in head or ":" in head or head == "localhost"
    names_registry = bool(path) and looks_like_host
    host, path = (head, path) if names_registry else (_DEFAULT_REGISTRIES[0], repository)
    hosts = _DEFAULT_REGISTRIES if host in _DEFAULT_REGISTRIES else (host,)
    found = [login for login in logins if any(_matches(login.registry, one, path) for one in hosts)]
    return sorted(found, key=lambda login: len(login.registry), reverse=True)


def _matches(pattern: str, host: str, path: str) -> bool:
    """Return whether a login for `pattern`, such as `*.example.com:5000/team`, applies to an image. A
    wildcard matches within one part of the host name, and the pattern's path is a prefix."""
    wanted_host, _, wanted_path = pattern.partition("/")
    wanted_name, _, wanted_port = wanted_host.partition(":")
    name, _, port = host.partition(":")
    wanted_parts = wanted_name.split(".")
    parts = name.split(".")
    return (
        wanted_port == port
        and len(wanted_parts) == len(parts)
        and all(fnmatch.fnmatchcase(part, wanted) for part, wanted in zip(parts, wanted_parts, strict=True))
        and path.startswith(wanted_path)
    )


def _registry(url: str) -> str:
    """Return the URL without its scheme and API version."""
    bare = url.removeprefix("https://").removeprefix("http://").rstrip("/")
    return bare.removesuffix("/v1").removesuffix("/v2")


def _settings(entry: Mapping[str, Any]) -> tuple[tuple[str, str], ...]:
    """Return the credentials in one registry's entry as pairs of name and value, without empty ones."""
    user = str(entry.get("username", ""))
    password = str(entry.get("password", ""))
    if entry.get("auth") and not (user or password):
        user, _, password = base64.b64decode(entry["auth"]).decode().strip("\0").partition(":")
    settings = {"username": user, "password": password, "email": str(entry.get("email", ""))}
    for token in ("identitytoken", "registrytoken"):
        settings[token] = str(entry.get(token, ""))
    return tuple((name, value) for name, value in settings.items() if value)
