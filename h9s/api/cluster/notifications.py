"""The setting of `howbectl notify`, and the Secret in which the cluster keeps it for its servers. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from urllib.parse import parse_qs, urlsplit

NAMESPACE, NAME = "kube-system", "h9s-notify"
#: The component that follows the setting on each server. It holds an identity lease.
NOTIFIER = "notifier"
#: Notifiers list what they have reported in ConfigMaps whose names have this prefix.
STATE_PREFIX = "notify-"
#: The key of such a ConfigMap that says why messages are waiting.
FAILURE_KEY = "failure"
#: Each recipient has a notifier of its own on every server.
MOST_RECIPIENTS = 10
_LONGEST_URL = 8000
_RECIPIENT = re.compile(r"(?P<scheme>[a-zA-Z0-9]{1,32})://\S*")
_PASSWORD = re.compile(r"(^\w+://[^/?:]*):[^/?]*(?=@)|([?&]pass(?:word)?=)[^&]*", re.IGNORECASE)
#: The services whose scheme does not tell their name.
_SERVICE_NAMES = {"tgram": "Telegram", "discord": "Discord", "ntfys": "ntfy"}


def url_problem(url: str) -> str:
    """Return why a URL cannot be that of a webhook, or "" if it can. The answer never repeats the URL."""
    try:
        parts = urlsplit(url)
        _ = parts.port  # Reading the port raises ValueError if it is invalid.
    except ValueError:
        return "is not a valid URL: its host or port is invalid"
    if parts.scheme not in ("http", "https") or not parts.hostname:
        return "must begin with https:// or http://, followed by a host"
    return "must be one line, with nothing but the URL" if "\n" in url else ""


def recipient_problem(url: str) -> str:
    """Return why a text cannot be the URL of a recipient, or "". The answer never repeats the text."""
    if len(url) > _LONGEST_URL:
        return f"must not be longer than {_LONGEST_URL} characters"
    if not (url.isprintable() and _RECIPIENT.fullmatch(url)):
        return "must be a URL without spaces, such as ntfys://HOST/TOPIC"
    return ""


def recipients_problem(urls: Sequence[str]) -> str:
    """Return why a cluster cannot have these recipients, or ""."""
    if len(urls) > MOST_RECIPIENTS:
        return f"must be at most {MOST_RECIPIENTS}"
    return next(filter(None, map(recipient_problem, urls)), "")


def without_password(url: str) -> str:
    """Return the URL of a recipient without its password. A token stays, because it may be all that tells
    two recipients apart."""
    return _PASSWORD.sub(r"\1\2", url)


def distinct(urls: Iterable[str]) -> tuple[str, ...]:
    """Return each recipient once. If its URLs have different passwords, the last one counts."""
    return tuple({without_password(url): url for url in urls}.values())


def recipient_label(url: str) -> str:
    """Return what to call a recipient. For most services, even the host in the URL is a credential."""
    scheme, _, rest = url.partition("://")
    scheme, query = scheme.lower(), parse_qs(rest.partition("?")[2])
    if scheme in ("mailto", "mailtos"):
        return " ".join(("e-mail", *(f"to {to}" for to in query.get("to", ()))))
    # A URL for ntfy has a host only in this mode. Otherwise it may begin with the topic.
    if scheme in ("ntfy", "ntfys") and query.get("mode") == ["private"]:
        authority = re.split("[/?]", rest)[0]
        # With a slash in the password, what looks like the host is the beginning of the credentials.
        if "@" not in rest.removeprefix(authority):
            return f"ntfy at {authority.rpartition('@')[2]}"
    return _SERVICE_NAMES.get(scheme, scheme)
