"""Callers in Kubernetes' terms, as role bindings, webhooks and the audit log name them. Pure."""

from __future__ import annotations

from h9s._pb.access_pb2 import UserExtra, UserInfo
from h9s.pki import ROLE_ADMIN, ROLE_NODE, ROLE_USER, Identity

AUTHENTICATED = "system:authenticated"
MASTERS = "system:masters"
#: The roles of people and their programs. A gateway may call only on behalf of these, and only they
#: impersonate. Of the two, only ROLE_USER gets its rights from roles and bindings; ROLE_ADMIN has fixed ones.
USER_ROLES = (ROLE_ADMIN, ROLE_USER)
#: The identity of the apiserver's own writes. Certificates cannot have this role, so no caller can.
SYSTEM = Identity(name="h9s-apiserver", role="h9s:system")


def with_implied_groups(name: str, groups: tuple[str, ...]) -> tuple[str, ...]:
    """Return the groups with `system:authenticated` added. Only the anonymous user, whom reviews and
    impersonation can name, is not in that group."""
    is_anonymous = name == "system:anonymous" or "system:unauthenticated" in groups
    return groups if is_anonymous else (*groups, AUTHENTICATED)


def user_info(caller: Identity) -> UserInfo:
    """Return the caller's user name and groups."""
    if caller.role == ROLE_USER:
        name, groups = caller.name, caller.groups
    elif caller.role == ROLE_ADMIN:
        name, groups = caller.name, (caller.role, MASTERS)
    elif caller.role == ROLE_NODE:
        name = f"system:node:{caller.name}"
        groups = (caller.role, "system:nodes")
    else:
        name = f"system:{caller.role.removeprefix('h9s:')}:{caller.name}"
        groups = (caller.role,)
    return UserInfo(
        username=name,
        uid=caller.uid,
        groups=dict.fromkeys(with_implied_groups(name, groups)),
        extra=(UserExtra(key=key, values=values) for key, values in caller.extra),
    )
