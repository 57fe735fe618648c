"""The setting of `howbectl notify`, and the Secret in which the cluster keeps it for its servers. Pure."""

from __future__ import annotations

from urllib.parse import urlsplit

NAMESPACE, NAME = "kube-system", "h9s-notify"
#: The component that follows the setting on each server. It holds an identity lease.
NOTIFIER = "notifier"
#: Notifiers list what they have reported in ConfigMaps whose names have this prefix.
STATE_PREFIX = "notify-"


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
