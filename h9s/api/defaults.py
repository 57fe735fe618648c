"""Sets Kubernetes' default values in objects.

The leader does this before every commit, so it must be fast. Defaulting is idempotent. Invalid values are
left unchanged, so that validation can report them.
"""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject
from h9s.api.rules import rules_of
from h9s.api.rules.pod_defaults import pod_status_defaults


def set_defaults(message: ApiObject) -> None:
    """Set the defaults of missing fields, in place."""
    rules_of(type(message)).defaults(message)


def set_status_defaults(message: ApiObject) -> None:
    """Set the defaults, in place, for an update that only changes the status."""
    if isinstance(message, core_pb2.Pod):
        pod_status_defaults(message)
    else:
        set_defaults(message)
