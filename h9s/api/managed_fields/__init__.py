"""Kubernetes' field management: who has set which field of an object, and server-side apply. Pure.

Clients keep `metadata.managedFields` up to date; the apiserver only stores it. A client that writes without
recording, as most controllers do, adds fields that have no manager. An apply leaves those alone, unless it
sets them or removes the struct or list item that holds them.
"""

from h9s.api.managed_fields.conflicts import ApplyConflictError
from h9s.api.managed_fields.server_side_apply import apply
from h9s.api.managed_fields.updates import record_update

__all__ = ["ApplyConflictError", "apply", "record_update"]
