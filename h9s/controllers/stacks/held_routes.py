"""Holds and releases the Ingresses of stacks, by the rule in `api/stacks/held_routes.py`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, ClassVar

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.core_pb2 import Namespace
from h9s._pb.networking_pb2 import Ingress
from h9s.api.access.confinement import is_confined
from h9s.api.kinds import ApiObject
from h9s.api.stacks import docker_view
from h9s.api.stacks.held_routes import HELD_FOR, TRUSTED_PROTECTIONS, held, missing_protections, released
from h9s.client import operations
from h9s.client.informer import Index, Key, key_of
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote, format_names
from h9s.stacks.members import stack_of, was_deployed


def decide(ingress: Ingress, missing: Sequence[str]) -> Decision:
    """Hold the Ingress for the protections that it lacks, or release it if there are none."""
    wanted = held(ingress, missing) if missing else released(ingress)
    if wanted == ingress:
        return NOTHING_TO_DO
    if missing:
        message = f"it lacks the protection of {format_names(missing)} until its stack is deployed again"
        note = EventNote(ingress, "Warning", "Held", f"all requests get status 403, because {message}")
    else:
        protections = ingress.metadata.annotations[HELD_FOR]
        note = EventNote(ingress, "Normal", "Released", f"it is no longer held for {protections}")
    return Decision((operations.update(wanted),), (note,))


class HeldRouteController(Controller[Key]):
    """Closes the Ingresses of stacks that lack the protection of an entry point. Its keys are those of
    Ingresses."""

    name: ClassVar[str] = "heldroute"
    events_on = Ingress

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._ingresses = cluster.cache.of(Ingress)
        self._workloads: Sequence[Any] = (cluster.deployments, cluster.daemon_sets, cluster.jobs)
        self._ingresses_by_stack = Index(self._ingresses, _stack_key)
        self._workloads_by_stack = [Index(each, _stack_key) for each in self._workloads]
        #: The key True has the records with trusted protections.
        self._trusted_records = Index(cluster.config_maps, lambda it: (True,) if _is_trusted(it) else ())

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            watch_own(self._ingresses),
            Watch(self._cluster.config_maps, keys_of_old_and_new(self._keys_for_config_map)),
            Watch(self._cluster.namespaces, self._keys_for_namespace),
            # The labels of workloads tell the entry points of an Ingress that has no note about them.
            *(Watch(each, keys_of_old_and_new(self._keys_of_same_stack)) for each in self._workloads),
        )

    async def decide(self, key: Key) -> Decision:
        ingress = self._ingresses.get(*key)
        if ingress is None or ingress.metadata.HasField("deletion_timestamp"):
            return NOTHING_TO_DO
        return decide(ingress, self._missing_protections(ingress))

    def _missing_protections(self, ingress: Ingress) -> list[str]:
        namespace, stack = ingress.metadata.namespace, stack_of(ingress)
        if not stack or not was_deployed(ingress):
            return []
        own_record = self._cluster.config_maps.get(namespace, docker_view.record_name(stack)) or ConfigMap()
        workloads = [each for index in self._workloads_by_stack for each in index.get((namespace, stack))]
        # These are the records that a deploy of the stack gets from `FindProxies`.
        other_records = [
            each
            for each in self._trusted_records.get(True)
            if (each.metadata.namespace, stack_of(each)) != (namespace, stack)
            and not _is_confined(self._cluster.namespaces.get("", each.metadata.namespace))
        ]
        return missing_protections(ingress, own_record, workloads, other_records)

    def _keys_for_config_map(self, config_map: ConfigMap) -> Iterable[Key]:
        """Return all Ingresses for a record with trusted protections, and those of its own stack for any
        other record, whose options may waive a protection."""
        if _is_trusted(config_map):
            return map(key_of, self._ingresses.items())
        if config_map.metadata.name.endswith(docker_view.RECORD_SUFFIX):
            return self._keys_of_same_stack(config_map)
        return ()

    def _keys_for_namespace(self, old: Namespace | None, new: Namespace | None) -> Iterable[Key]:
        """Return all Ingresses if the namespace starts or stops being confined."""
        if old is None or new is None or _is_confined(old) == _is_confined(new):
            return ()
        return map(key_of, self._ingresses.items())

    def _keys_of_same_stack(self, obj: ApiObject) -> Iterable[Key]:
        return [key_of(each) for stack in _stack_key(obj) for each in self._ingresses_by_stack.get(stack)]


def _stack_key(obj: ApiObject) -> Iterable[Key]:
    """Return the namespace and the name of the object's stack, or nothing if it has none."""
    return [(obj.metadata.namespace, stack_of(obj))] if stack_of(obj) else []


def _is_trusted(config_map: ConfigMap) -> bool:
    """Return whether this is a record with trusted protections. The apiserver controls the annotation only
    on records."""
    metadata = config_map.metadata
    is_record = metadata.name.endswith(docker_view.RECORD_SUFFIX)
    return is_record and bool(metadata.annotations.get(TRUSTED_PROTECTIONS))


def _is_confined(namespace: Namespace | None) -> bool:
    return namespace is not None and is_confined(namespace.metadata)
