"""Sends the steps of signing in to a gateway. Unlike an apiserver, a gateway accepts them without a client
certificate."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from h9s.api.access.oidc import PROVIDER_PATH
from h9s.client.access.kubeconfig import GATEWAY_NAME
from h9s.errors import CommandError, UnauthenticatedError, UsageError

_CONNECT_SECONDS = 3.0
_ANSWER_SECONDS = 40.0
_MAX_ANSWER_BYTES = 1024 * 1024
#: OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH.
_OTHER_NAME = 62


class Gateways:
    """Some gateways ("host:port") of one cluster. All calls block."""

    def __init__(self, addresses: Sequence[str], ca: bytes) -> None:
        """Trust the cluster's `ca` (PEM) or, if it is empty, the authorities of this machine. Raises
        UsageError."""
        self._addresses = addresses
        # All certificates that the cluster's CA issues to gateways have this name. With other authorities,
        # the host's own name is checked.
        self._name = GATEWAY_NAME if ca else ""
        try:
            self._context = ssl.create_default_context(cadata=ca.decode("ascii") or None)
        except (ssl.SSLError, ValueError) as error:
            raise UsageError("the cluster's CA is not a list of certificates in PEM") from error

    def ask(self, step: str, **fields: str) -> dict[str, Any]:
        """Send one step of signing in, such as "begin" or "redeem", to the first gateway that takes a
        connection, and return its answer. `step` and `fields` are the fields of an AskProviderRequest.

        Raises UnauthenticatedError if the provider or the cluster refuses the person, else CommandError."""
        problems = []
        for address in self._addresses:
            try:
                connection = self._connect(address)
            except ssl.SSLCertVerificationError as error:
                if self._name and error.verify_code == _OTHER_NAME:
                    problem = (
                        "belongs to this cluster, but is not a gateway: use the web page's port, by default "
                        "7404"
                    )
                else:
                    problem = (
                        f"is not trusted ({error.verify_message}): specify this cluster's ca.crt with --ca"
                    )
                problems.append(f"{address} {problem}")
            except OSError as error:
                problems.append(f"{address} cannot be reached: {error.strerror or error}")
            else:
                with closing(connection):
                    return _exchange(connection, address, {"step": step, **fields})
        raise CommandError("; ".join(problems))

    def _connect(self, address: str) -> http.client.HTTPConnection:
        host, _, port = address.rpartition(":")
        connection = http.client.HTTPConnection(host.strip("[]"), int(port))
        with socket.create_connection((connection.host, connection.port), _CONNECT_SECONDS) as plain:
            connection.sock = self._context.wrap_socket(plain, server_hostname=self._name or connection.host)
        connection.sock.settimeout(_ANSWER_SECONDS)
        return connection


def _exchange(connection: http.client.HTTPConnection, address: str, body: dict[str, str]) -> dict[str, Any]:
    headers = {"Content-Type": "application/json", "User-Agent": "howbectl"}
    try:
        connection.request("POST", PROVIDER_PATH, json.dumps(body).encode(), headers)
        with connection.getresponse() as answer:
            document = json.loads(answer.read(_MAX_ANSWER_BYTES))
    except (OSError, http.client.HTTPException, ValueError) as error:
        raise CommandError(f"{address} does not respond like a gateway: {error}") from error
    if answer.status == 404 or not isinstance(document, dict):
        raise CommandError(f"{address} is not a gateway")
    if answer.status != 200:
        raise (UnauthenticatedError if answer.status == 401 else CommandError)(str(document.get("message")))
    return document
