"""Acting as another user, as `kubectl --as` asks for. Pure."""

from __future__ import annotations

from h9s._pb.access_pb2 import UserInfo
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.tokens import SERVICE_ACCOUNT_PREFIX, service_account_groups
from h9s.errors import InvalidError
from h9s.pki import ROLE_USER, Identity

_VERB = "impersonate"
_GROUP = "authentication.k8s.io"


def user_of(info: UserInfo) -> Identity:
    """Return the user with exactly these groups. Whatever its name is, only role bindings give it rights."""
    extra = tuple((each.key, tuple(each.values)) for each in info.extra)
    return Identity(name=info.username, role=ROLE_USER, uid=info.uid, groups=tuple(info.groups), extra=extra)


def impersonated(wanted: UserInfo) -> Identity:
    """Return who the caller becomes. Raises InvalidError."""
    if not wanted.username:
        raise InvalidError("to impersonate groups, a uid or extra values, name a user too")
    account = _service_account(wanted.username)
    if account is None or wanted.groups:
        return user_of(wanted)
    # A ServiceAccount for which no groups are asked gets the groups that its token would have.
    complete = UserInfo(groups=service_account_groups(account[0]))
    complete.MergeFrom(wanted)
    return user_of(complete)


def permissions_for(wanted: UserInfo) -> list[Attributes]:
    """Return what the caller needs to become this user."""
    if account := _service_account(wanted.username):
        needed = [Attributes(_VERB, "", "serviceaccounts", namespace=account[0], name=account[1])]
    else:
        needed = [Attributes(_VERB, "", "users", name=wanted.username)]
    needed += (Attributes(_VERB, "", "groups", name=group) for group in wanted.groups)
    for extra in wanted.extra:
        needed += (Attributes(_VERB, _GROUP, "userextras", extra.key, name=value) for value in extra.values)
    if wanted.uid:
        needed.append(Attributes(_VERB, _GROUP, "uids", name=wanted.uid))
    return needed


def _service_account(username: str) -> tuple[str, str] | None:
    """Return the namespace and name in the user name of a ServiceAccount, or None for any other name."""
    parts = username.removeprefix(SERVICE_ACCOUNT_PREFIX).split(":")
    is_account = username.startswith(SERVICE_ACCOUNT_PREFIX) and len(parts) == 2 and all(parts)
    return (parts[0], parts[1]) if is_account else None
