"""Makes kubeconfigs: what kubectl and Kubernetes' other clients need to reach the gateways. Pure."""

from __future__ import annotations

import io
from base64 import b64encode
from collections.abc import Mapping
from typing import Any

from h9s.config import ClientConfig
from h9s.files.yaml_files import write_yaml

CONTEXT = "h9s"
#: Every gateway's certificate has this name.
GATEWAY_NAME = "kubernetes"
LOCAL_API_HOST = "127.0.0.1"
#: The port of a gateway, as an offset from the base port.
GATEWAY_OFFSET = 4
#: The port of `LOCAL_API_HOST` that forwards to all gateways, as an offset from the base port.
LOCAL_API_OFFSET = 43
#: The API version of the programs that give kubectl its credentials.
EXEC_VERSION = "client.authentication.k8s.io/v1"


def kubeconfig_document(
    config: ClientConfig, addresses: Mapping[str, str], *, server_name: str = ""
) -> dict[str, Any]:
    """Return a kubeconfig with the CAs, certificate and namespace of a client configuration.

    `addresses` maps the name of each context to "host:port", and the first is the current one. `server_name`
    is what clients look for in the gateway's certificate, instead of the host. If the configuration comes
    from `howbectl login`, the kubeconfig has no certificate, and makes kubectl ask howbectl for tokens.
    """
    # `h9s.pki` imports cryptography, which would slow down the start of commands.
    from h9s.pki import with_named_algorithm

    first = next(iter(addresses))
    trust = {"certificate-authority-data": b64encode(config.ca).decode()}
    if server_name:
        trust["tls-server-name"] = server_name
    user: dict[str, Any] = {
        "client-certificate-data": b64encode(config.certificate).decode(),
        # Java's client fabric8 takes every key that begins with `BEGIN PRIVATE KEY` for an RSA key.
        "client-key-data": b64encode(with_named_algorithm(config.key)).decode(),
    }
    if config.login and config.path:
        # The empty `--context=` makes howbectl use this file's own cluster, whichever context is current.
        arguments = [
            "auth",
            "token",
            "-o",
            "exec-credential",
            f"--config={config.path.resolve()}",
            "--context=",
        ]
        program = {"apiVersion": EXEC_VERSION, "command": "howbectl", "args": arguments}
        user = {"exec": program | {"interactiveMode": "Never"}}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": first,
        "contexts": [
            {"name": name, "context": {"cluster": name, "user": first, "namespace": config.namespace}}
            for name in addresses
        ],
        "clusters": [
            {"name": name, "cluster": {"server": f"https://{address}", **trust}}
            for name, address in addresses.items()
        ],
        "users": [{"name": first, "user": user}],
    }


def kubeconfig_text(config: ClientConfig, addresses: Mapping[str, str], *, server_name: str = "") -> str:
    """Return `kubeconfig_document` as YAML."""
    text = io.StringIO()
    write_yaml(kubeconfig_document(config, addresses, server_name=server_name), text)
    return text.getvalue()
