"""The process that `lexicon_provider` starts. It reads a request from its input, and prints why it failed,
if so.

It never passes on an error message of Lexicon or the provider. Those messages quote URLs and bodies, which
may contain the credentials in any encoding, or tokens that were made from them.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Mapping, Sequence
from typing import Any

import requests

# Lexicon's public client would guess the zone, from a list that it downloads.
from lexicon._private.discovery import load_provider_module
from lexicon.config import ConfigResolver
from lexicon.exceptions import AuthenticationError

from h9s.api.ingress.acme_dns import SECRET, DnsError, options_of

_CHECK_ACCESS = f"check the credentials in {SECRET}, and that they are allowed to change this zone"
#: Gandi's old API keys are this long, and its personal access tokens are longer.
_GANDI_KEY_LENGTH = 24


def _change(
    provider: str, options: Mapping[str, str], ttl: int, zone: str, records: Sequence[list[str]], remove: bool
) -> None:
    """Create the TXT records, each given as [name, value], or with `remove` delete them."""
    # This begins as the provider's defaults, and the given options replace them.
    known = options_of(provider, options)
    if provider == "gandi" and len(options.get("auth_token", "")) > _GANDI_KEY_LENGTH:
        # Lexicon defaults to the XML-RPC API, which takes no personal access tokens.
        known["api_protocol"] = "rest"
    for name, text in options.items():
        known[name] = text.lower() == "true" if isinstance(known[name], bool) else text
    config = {"provider_name": provider, "domain": zone, "ttl": ttl or None, provider: known}
    client = load_provider_module(provider).Provider(ConfigResolver().with_dict(config))
    client.authenticate()
    try:
        for name, value in records:
            if remove:
                _remove(client, name, value)
            elif client.create_record("TXT", name, value) is False:
                raise DnsError(f"{provider} has not accepted the record")
    finally:
        client.cleanup()


def _remove(client: Any, name: str, value: str) -> None:
    try:
        if client.delete_record(rtype="TXT", name=name, content=value) is False:
            raise DnsError(f"{client.provider_name} has not removed the record")
    except Exception:
        # Some providers fail to delete a record that is already gone. So it is an error only if the record
        # is left.
        if any(value in str(one.get("content")) for one in client.list_records("TXT", name)):
            raise


def _describe(provider: str, error: Exception) -> str:
    if isinstance(error, DnsError):
        return str(error)
    if isinstance(error, requests.HTTPError) and error.response is not None:
        status = error.response.status_code
        return f"{provider} answers HTTP {status}" + (f": {_CHECK_ACCESS}" if 400 <= status < 429 else "")
    if isinstance(error, AuthenticationError):
        return f"{provider} gives no access: {_CHECK_ACCESS}"
    if isinstance(error, requests.ConnectionError | requests.Timeout):
        return f"cannot reach {provider} ({type(error).__name__})"
    return f"{provider} fails ({type(error).__name__}): {_CHECK_ACCESS}"


def main() -> None:
    """Carry out one request. The only argument is the number of seconds after which the process ends, even if
    its parent is gone."""
    signal.alarm(int(sys.argv[1]))
    request = json.load(sys.stdin)
    with os.fdopen(os.dup(1), "w") as result:
        # Some providers print to the standard output, which must carry only the result.
        os.dup2(2, 1)
        try:
            _change(**request)
        except Exception as error:
            result.write(_describe(request["provider"], error))
            raise SystemExit(1) from error


if __name__ == "__main__":
    main()
