"""The headers in which gateways name a user to the server of an aggregated API."""

from __future__ import annotations

USER_HEADER = "X-Remote-User"
UID_HEADER = "X-Remote-Uid"
GROUP_HEADER = "X-Remote-Group"
#: This prefix is followed by the key, percent-encoded.
EXTRA_PREFIX = "X-Remote-Extra-"
