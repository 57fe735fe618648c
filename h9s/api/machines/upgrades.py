"""The objects with which machines are upgraded, in the namespace h9s-system."""

from __future__ import annotations

from h9s._pb import config_pb2
from h9s._pb.coordination_pb2 import Lease
from h9s.api.kinds import Kind, kind_of

NAMESPACE = "h9s-system"
#: The name of the maintenance lock, which is a Lease. The ConfigMaps with the parts of a wheel have names
#: that begin with this text. 0.4.0 also gives its orders to upgrade in the ConfigMap of this name.
UPGRADE = "h9s-upgrade"
#: While a machine runs 0.4.0, each machine takes the lock for its own upgrade, and `h9s upgrade --all` holds
#: this second Lease for the time between the machines.
RESERVATION = f"{UPGRADE}-all"
#: A Lease that ends further in the future than this is ignored. Holders take these Leases for only a minute,
#: and the rest of the time allows for a clock that is ahead.
_LONGEST_SECONDS = 600

_CONFIG_MAP = kind_of(config_pb2.ConfigMap)


def is_upgrade_request(kind: Kind, name: str) -> bool:
    """Return whether an object of this name could ask machines to upgrade, or be a part of the wheel."""
    return kind is _CONFIG_MAP and name.startswith(UPGRADE)


def controls_upgrades(kind: Kind, name: str) -> bool:
    """Return whether an object of this name could start upgrades, or block them."""
    return is_upgrade_request(kind, name) or (kind.message is Lease and name in (UPGRADE, RESERVATION))


def is_held(lease: Lease, *, now: float) -> bool:
    """Return whether one of the two Leases is in force. One that would end far in the future is not."""
    left = lease.spec.renew_time.seconds + lease.spec.lease_duration_seconds - now
    return bool(lease.spec.holder_identity) and 0 < left <= _LONGEST_SECONDS
