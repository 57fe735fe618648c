"""The names and checks for the cluster's OpenID Connect provider.

The setting is a Secret. Sessions and streams are bound to its uid, so they end when it is replaced.
"""

from __future__ import annotations

import re
from urllib.parse import urlsplit

from h9s.api.access.tokens import ISSUER

NAMESPACE, SECRET_NAME = "h9s-system", "openid-connect"
#: Where gateways take the steps of signing in.
PROVIDER_PATH = "/ui/provider"
#: Names and groups that begin like this belong to the cluster.
RESERVED = ("system:", "h9s:")
#: The apiservers' port needs a certificate, so `howbectl login` gets one with this name. The certificate
#: gives no rights, since no User can have this name. Only the ID token that is sent with it counts.
BEARER_NAME = "system:bearer"
#: The key of that token in a call's metadata.
AUTHORIZATION_KEY = "authorization"
#: What follows a provider's `invalid_scope` in a message.
SCOPE_ADVICE = ". Allow that scope for the client, or set the allowed ones with `howbectl oidc set --scopes`"

_PREFIX = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,31}:")
_WORD = re.compile(r"[!-~]{1,256}")


def issuer_problem(issuer: str) -> str:
    """Return why the text cannot be the provider's URL, or "" if it can."""
    if not is_https(issuer) or len(issuer) > 256 or re.search("[?#]", issuer):
        return "must be an https:// URL of at most 256 characters, without ? and #"
    return "must not be the cluster itself" if issuer == ISSUER else ""


def word_problem(word: str) -> str:
    """Return why the word cannot be a client id, a claim or a scope, or "" if it can."""
    return "" if _WORD.fullmatch(word) else "must have 1 to 256 ASCII characters, and no spaces"


def prefix_problem(prefix: str) -> str:
    """Return why names or groups cannot begin with the prefix, or "" if they can."""
    # No User has a colon in its name, so the provider can pose as none of them.
    if not _PREFIX.fullmatch(prefix) or prefix in RESERVED:
        return "must be a word and a colon, as in oidc:, but not system: or h9s:"
    return ""


def is_https(url: object) -> bool:
    """Return whether the text is an https:// URL with a host, and without a user, spaces or control
    characters."""
    if not isinstance(url, str) or not re.fullmatch(r"https://[!-~]{1,2048}", url):
        return False
    try:
        parts = urlsplit(url)
        return bool(parts.hostname) and "@" not in parts.netloc and parts.port != 0
    except ValueError:
        return False
