"""Makes the entry for an object that a run has just written."""

from __future__ import annotations

from h9s._pb.sync_pb2 import SyncObject
from h9s.api.kinds import ApiObject
from h9s.api.objects import object_name
from h9s.client.reporter import Reporter
from h9s.stacks.synced_objects import digest_of, entry_of

#: The commands with which people change fields. Their managers have names such as `kubectl-edit`.
_EDITING_COMMANDS = ("edit", "patch", "set")


def deployed_entry(stored: ApiObject, reporter: Reporter, *, with_replicas: bool = True) -> SyncObject:
    """Return the entry, with the digest by which a later change is noticed.

    As after any apply, a field that somebody has added and that the files do not mention stays. It counts as
    deployed from now on, so it gets a warning.
    """
    editors = set()
    for fields in stored.metadata.managed_fields:
        _, _, command = fields.manager.partition("-")
        if fields.operation == "Update" and command.startswith(_EDITING_COMMANDS):
            editors.add(fields.manager)
    if editors:
        names = ", ".join(sorted(editors))
        reporter.warn(f"{object_name(stored)} keeps fields that the files do not have, from {names}")
    return entry_of(stored, digest_of(stored, with_replicas=with_replicas))
