"""ResourceQuota: an object and its usage are stored in one transaction.

`status.used` is never less than the real usage. Every change of the usage writes the quota, so two changes
cannot both be applied to the same state.

`status.used` can be more than the real usage only if something was deleted while the quota itself was
changed. To *count* a quota is to compute its usage anew from all objects. An update of the quota's status
does that. A quota that was not counted since its spec changed is counted when something is added to it.
"""

from __future__ import annotations

from collections.abc import Iterable
from fractions import Fraction

from h9s._pb import config_pb2, core_pb2, services_pb2, volumes_pb2
from h9s.api.details import Details, Fault
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.scheduling import quotas
from h9s.errors import ForbiddenError
from h9s.syntax import quantity
from h9s.syntax.quantity import ResourceList

RESOURCE_QUOTA = kind_of(config_pb2.ResourceQuota)
_NOTHING = Fraction(0)
#: Kinds whose objects can use more after an update, or come into the scope of another quota.
_GROWING = (core_pb2.Pod, services_pb2.Service, volumes_pb2.PersistentVolumeClaim)


class QuotaExceededError(ForbiddenError):
    """A write exceeds a quota. All other checks have allowed it."""


def difference(
    quota: config_pb2.ResourceQuota, before: ApiObject | None, after: ApiObject | None
) -> ResourceList:
    """Return by how much a change raises or lowers what the quota counts. Amounts that do not change are left
    out."""
    old = quotas.charged(quota, before)
    new = quotas.charged(quota, after)
    changes = {name: new.get(name, _NOTHING) - old.get(name, _NOTHING) for name in old | new}
    return {name: amount for name, amount in changes.items() if amount}


def may_add(before: ApiObject, after: ApiObject | None) -> bool:
    """Return whether an object may use more of some quota after an update."""
    # The claim of a host folder uses no storage. It begins to when the folder is adopted, even if its spec
    # stays the same.
    if quotas.is_free(before):
        return True
    return isinstance(after, _GROWING) and after.spec != before.spec  # type: ignore[union-attr]


def count(quota: config_pb2.ResourceQuota, objects: Iterable[ApiObject]) -> ResourceList:
    """Return the usage of these objects, for everything that the quota limits."""
    total = dict.fromkeys(quota.spec.hard, _NOTHING)
    for message in objects:
        for name, amount in quotas.charged(quota, message).items():
            total[name] += amount
    return total


def is_counted(quota: config_pb2.ResourceQuota) -> bool:
    """Return whether the status has the usage of everything that the spec limits."""
    return quota.spec.hard.keys() == quota.status.used.keys() and quota.spec.hard == quota.status.hard


def set_status(quota: config_pb2.ResourceQuota, total: ResourceList) -> None:
    """Set the limits and the usage in the status, in place."""
    status = quota.status
    status.Clear()
    status.hard.update(quota.spec.hard)
    status.used.update({name: _text(name, amount) for name, amount in total.items()})


def charge(quota: config_pb2.ResourceQuota, change: ResourceList) -> None:
    """Add the change to a counted quota, in place. A stored usage is capped at `quantity.MAXIMUM`. One at
    that cap is not lowered, because the real usage may be larger, and only counting again gives it."""
    used = quota.status.used
    for name, amount in change.items():
        before = quantity.parse(used[name])
        if amount > 0 or before < quantity.MAXIMUM:
            used[name] = _text(name, max(_NOTHING, before + amount))


def require_not_exceeded(quota: config_pb2.ResourceQuota, change: ResourceList) -> None:
    """Raise ForbiddenError if the change, which is charged already, exceeds a limit."""
    over = [
        name
        for name, amount in sorted(change.items())
        if amount > 0 and quantity.parse(quota.status.used[name]) > quantity.parse(quota.spec.hard[name])
    ]
    if not over:
        return
    spec, status = quota.spec, quota.status
    before = {name: quantity.parse(status.used[name]) - change[name] for name in over}
    limits = _listed(over, dict(spec.hard))
    error = QuotaExceededError(
        f'resource quota "{quota.metadata.name}" would be exceeded: '
        f"requested {_listed(over, quotas.texts(change))}; "
        f"used {_listed(over, quotas.texts(before))}; limited to {limits}"
    )
    raise Details(Fault.QUOTA_EXCEEDED, "ResourceQuota", quota.metadata.name, limits).attach_to(error)


def require_requests(quota: config_pb2.ResourceQuota, message: ApiObject) -> None:
    """Raise ForbiddenError if the object has no request or limit for a resource that the quota limits."""
    if lacking := quotas.missing(quota, message):
        error = ForbiddenError(
            f'resource quota "{quota.metadata.name}" needs {"; ".join(lacking)}: set it in the '
            "containers' resources, or as a default in a LimitRange"
        )
        raise Details(Fault.NOT_ADMITTED, "ResourceQuota", quota.metadata.name).attach_to(error)


def drop_unlimited(quota: config_pb2.ResourceQuota) -> None:
    """Remove the usage of what the quota no longer limits, in place: it would not be kept up to date."""
    for name in [name for name in quota.status.used if name not in quota.spec.hard]:
        del quota.status.used[name]


def _text(name: str, amount: Fraction) -> str:
    """Return the quantity for a status: at most the largest one."""
    return quantity.format_amount(name, min(amount, Fraction(quantity.MAXIMUM)))


def _listed(names: Iterable[str], texts: dict[str, str]) -> str:
    return ",".join(f"{name}={texts[name]}" for name in names)
