"""Reads the user that released clients name in a call's metadata, in place of a Delegation or beside one.

These keys must never be ignored: a call that has only them would then run with the rights of the caller.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.access_pb2 import Delegation

#: Their values are UTF-8. They count only without a Delegation.
USER_NAME_KEY = "h9s-user-name-bin"
USER_ROLE_KEY = "h9s-user-role-bin"


def named_user(entries: Sequence[tuple[str, bytes]]) -> Delegation | None:
    """Return the user if these sorted entries are exactly one name and one role, and None otherwise. Raises
    UnicodeDecodeError."""
    if [key for key, _ in entries] != [USER_NAME_KEY, USER_ROLE_KEY]:
        return None
    (_, name), (_, role) = entries
    return Delegation(name=name.decode(), role=role.decode()) if name and role else None
