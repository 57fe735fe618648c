"""The permissions of h9s's own control plane components.

A component is recognized by the last part of its certificate's name: `scheduler`, `m1.scheduler`,
`howbe-scheduler`. Certificates with other names belong to other programs. Nothing here limits those: they
have every right that the role `component` gives.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from h9s._pb import api_pb2, config_pb2, coordination_pb2, core_pb2, volumes_pb2
from h9s.api.cluster.notifications import NOTIFIER
from h9s.api.kinds import Kind, kind_of
from h9s.pki import ROLE_COMPONENT, Identity

_Op = api_pb2.Operation
_SECRET = kind_of(config_pb2.Secret)
_CONFIG_MAP = kind_of(config_pb2.ConfigMap)
_EVENT = kind_of(core_pb2.Event)
_LEASE = kind_of(coordination_pb2.Lease)
_EVERY_VERB = frozenset({_Op.CREATE, _Op.UPDATE, _Op.UPDATE_STATUS, _Op.UPDATE_OWNERS, _Op.DELETE, _Op.EVICT})


@dataclass(frozen=True)
class Permissions:
    """The permissions of one component. It may read all kinds that are not `unreadable`."""

    unreadable: frozenset[Kind] = frozenset()
    #: The allowed verbs by kind.
    writes: Mapping[Kind, frozenset[int]] | None = None
    #: The allowed verbs for the kinds that are not in `writes`.
    others: frozenset[int] = frozenset()
    #: The allowed actions on running pods. For example, "measure" reads the usage of their containers.
    pod_access: frozenset[str] = frozenset()

    def may_write(self, kind: Kind, verb: int) -> bool:
        """Return whether the verb is allowed for the kind."""
        return verb in (self.writes or {}).get(kind, self.others)


#: The permission to record Events.
_REPORTS = {_EVENT: frozenset({_Op.CREATE, _Op.UPDATE})}
_PERMISSIONS = {
    # Binds and preempts pods, and binds claims to volumes.
    "scheduler": Permissions(
        unreadable=frozenset({_SECRET, _CONFIG_MAP}),
        writes={
            **_REPORTS,
            _LEASE: frozenset({_Op.CREATE, _Op.UPDATE, _Op.DELETE}),
            kind_of(core_pb2.Pod): frozenset({_Op.UPDATE, _Op.UPDATE_STATUS, _Op.DELETE}),
            kind_of(volumes_pb2.PersistentVolume): frozenset({_Op.UPDATE}),
            kind_of(volumes_pb2.PersistentVolumeClaim): frozenset({_Op.UPDATE}),
        },
    ),
    # Writes most kinds, and deletes everything in a deleted namespace, including Secrets. It sees only the
    # metadata of Secrets, and changes only their owners.
    "controller-manager": Permissions(
        writes={_SECRET: frozenset({_Op.DELETE, _Op.UPDATE_OWNERS})},
        others=_EVERY_VERB,
        pod_access=frozenset({"measure"}),
    ),
    "proxy": Permissions(unreadable=frozenset({_SECRET, _CONFIG_MAP}), writes=_REPORTS),
    # `notifier_role` narrows this to its own objects, and says what it reads.
    NOTIFIER: Permissions(
        writes={
            _CONFIG_MAP: frozenset({_Op.CREATE, _Op.UPDATE}),
            _LEASE: frozenset({_Op.CREATE, _Op.UPDATE, _Op.DELETE}),
        }
    ),
}


def permissions_of(caller: Identity) -> Permissions | None:
    """Return the caller's permissions, or None if it is not one of h9s's own components. None does not mean
    that it has no rights: they then follow from its role alone."""
    if caller.role != ROLE_COMPONENT:
        return None
    return _PERMISSIONS.get(caller.name.rpartition(".")[2].removeprefix("howbe-"))


def is_controller_manager(caller: Identity) -> bool:
    """Return whether the caller is a controller manager."""
    return permissions_of(caller) is _PERMISSIONS["controller-manager"]


def is_notifier(caller: Identity) -> bool:
    """Return whether the caller is the notifier of a server."""
    return caller.role == ROLE_COMPONENT and permissions_of(caller) is _PERMISSIONS[NOTIFIER]
