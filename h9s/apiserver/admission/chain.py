"""Admission of objects in Kubernetes' phases: mutate, validate, charge quota.

It works on the read-write set of one transaction, so the objects that it depends on are guarded. A guard
cannot cover a ResourceQuota or LimitRange that does not exist yet. So a transaction that creates or changes
one also writes its Namespace, and every transaction that may add to a quota guards that Namespace. A
transaction that was built without the new rule then fails its guard, and is built again.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from fractions import Fraction
from typing import Any, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import config_pb2, core_pb2, network_pb2, volumes_pb2
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.cluster import cluster_settings
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.details import Details, Fault
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.manifests.unsupported_fields import IgnoredField
from h9s.api.objects import controller_of, decode, encode
from h9s.api.scheduling.quotas import count_resource, counted_custom_kinds, counted_kinds
from h9s.api.stacks.rehearsals import is_rehearsal, original_of
from h9s.api.volumes import storage
from h9s.api.workloads import resize
from h9s.apiserver import errors
from h9s.apiserver.admission import (
    host_folders,
    image_volumes,
    limit_ranges,
    localhost_groups,
    priority,
    published_services,
    quotas,
    rehearsals,
    replicated_volumes,
    service_accounts,
    transport,
)
from h9s.apiserver.admission.addresses import Addresses
from h9s.apiserver.admission.quotas import RESOURCE_QUOTA
from h9s.apiserver.admission.service_accounts import SERVICE_ACCOUNT
from h9s.apiserver.commit.object_metadata import NAMESPACE, SYSTEM_NAMESPACES, new_uid
from h9s.apiserver.commit.read_write_set import ReadWriteSet, TrackedKey
from h9s.errors import ForbiddenError, NotFoundError, UnavailableError
from h9s.syntax.caches import bounded_cache
from h9s.syntax.quantity import ResourceList

_NODE = kind_of(core_pb2.Node)
_VOLUME = kind_of(volumes_pb2.PersistentVolume)
_CLASS = kind_of(volumes_pb2.StorageClass)
_LIMITED = (core_pb2.Pod, volumes_pb2.PersistentVolumeClaim)
_RULES = (config_pb2.LimitRange, config_pb2.ResourceQuota)


class Admission:
    """The admission of all objects of one transaction. In all methods, `index` is the position of the
    object's operation in the Commit."""

    def __init__(
        self,
        keys: ReadWriteSet,
        *,
        now: Timestamp,
        rng: random.Random,
        custom_kinds: Callable[[], CustomKinds] = CustomKinds,
    ) -> None:
        self._custom_kinds = custom_kinds
        self._keys = keys
        #: The quotas whose status this transaction has written. `finish` looks at them again.
        self._charged_quotas: list[TrackedKey] = []
        #: The fields about priority that will not act as they say in new pods, by the operation's index.
        self._unmet_priorities: dict[int, list[IgnoredField]] = {}
        self._now = now
        self._rng = rng
        self.addresses = Addresses(keys, now=now, rng=rng)

    def require_active_namespace(self, name: str, index: int) -> None:
        """Raise NotFoundError or ForbiddenError unless objects can be created in the namespace."""
        value = self._keys.read_object(NAMESPACE, "", name, index).value
        if value is None:
            if name in SYSTEM_NAMESPACES:
                # They are never deleted: the cluster is so new that its leader has not created them yet.
                raise UnavailableError(f'namespace "{name}" is not created yet: try again')
            details = Details(Fault.NAMESPACE_NOT_FOUND, "Namespace", name)
            raise details.attach_to(NotFoundError(f'namespace "{name}" not found: create it first'))
        if _is_terminating(value):
            details = Details(Fault.NAMESPACE_TERMINATING, "Namespace", name)
            raise details.attach_to(
                ForbiddenError(f'namespace "{name}" is being deleted: nothing can be created in it')
            )

    # Mutate

    def mutate_create(self, new: ApiObject, index: int) -> bool:
        """Set a valid new pod's service account, token, priority and defaults of LimitRanges, or a new
        claim's default class, in place.

        Return whether the object must be validated again. Raises ForbiddenError if the service account is
        missing.
        """
        if isinstance(new, volumes_pb2.PersistentVolumeClaim):
            self._set_default_class(new)
        if not isinstance(new, core_pb2.Pod):
            return False
        namespace, name = new.metadata.namespace, service_accounts.account_name(new)
        value = self._keys.read_object(SERVICE_ACCOUNT, namespace, name, index).value
        account = None if value is None else _decode_once(SERVICE_ACCOUNT, value)
        if account is None and not service_accounts.may_be_missing(name):
            raise _forbidden(new, f'there is no service account "{name}" in its namespace')
        service_accounts.set_account(new, account)
        service_accounts.mount_token(new, account)
        # This must be found before `set_priority` overwrites the fields. A pod with a controller gets no
        # warning, because its workload has got it.
        if index not in self._unmet_priorities and controller_of(new) is None:
            self._unmet_priorities[index] = [*priority.unmet_fields(new, self._keys)]
        priority.set_priority(new, self._keys)
        image_volumes.add_claim(new, self._keys)
        host_folders.tie(new, self._keys)
        localhost_groups.add_claims(new, self._keys)
        ranges = self._limit_ranges(namespace, index)
        return bool(ranges) and limit_ranges.set_resource_defaults(new, ranges)

    def _set_default_class(self, claim: volumes_pb2.PersistentVolumeClaim) -> None:
        """Give a claim without a class and without a volume the default class, in place. Its controller would
        set it too, but then the quota of the class could not refuse the claim.

        The volumes of a rehearsal are thrown away, so they are always local ones.
        """
        if is_rehearsal(claim.metadata.namespace):
            claim.spec.storage_class_name = storage.LOCAL_PATH_CLASS
        elif storage.class_of(claim) is None and not claim.spec.volume_name:
            stored = self._keys.scan_unguarded(_CLASS, "")
            if default := storage.default_class(_decode_once(_CLASS, value) for _, value in stored):
                claim.spec.storage_class_name = default.metadata.name

    def restore_labels(self, node: core_pb2.Node) -> None:
        """Add the labels that a node of this name had before the cluster was restored, in place. That way, no
        pod or volume is placed before the labels are back."""
        stored = self._keys.peek(kind_of(ClusterSettings), "", cluster_settings.NAME)
        for former in ClusterSettings.FromString(stored or b"").status.former_nodes:
            if former.name == node.metadata.name:
                node.metadata.labels.update({**former.labels, **node.metadata.labels})

    def mutate_update(self, new: ApiObject, old: ApiObject) -> None:
        """Keep the account, priority, addresses and transport of `old` where `new` has none, in place."""
        service_accounts.keep_account(new, old)
        self.addresses.keep(new, old)
        if isinstance(new, core_pb2.Pod) and isinstance(old, core_pb2.Pod):
            priority.keep_priority(new, old, self._keys)
        if isinstance(new, network_pb2.ClusterNetwork) and isinstance(old, type(new)):
            transport.keep(new.spec, old.spec)

    def mutate_resize(self, new: core_pb2.Pod, index: int) -> None:
        """Set the defaults of LimitRanges in a pod that is resized, in place."""
        limit_ranges.fill(new, self._limit_ranges(new.metadata.namespace, index))

    def unmet_priority(self, new: ApiObject, old: ApiObject | None, index: int) -> list[IgnoredField]:
        """Return the fields about priority that do not act as they say, without those that `old` had."""
        if isinstance(new, core_pb2.Pod) or controller_of(new) is not None:
            return self._unmet_priorities.get(index, [])
        found = [*priority.unmet_fields(new, self._keys)]
        known = [*priority.unmet_fields(old, self._keys)] if found and old is not None else []
        return [each for each in found if each not in known]

    # Validate

    def validate(self, new: ApiObject, old: ApiObject | None, index: int) -> None:
        """Check a valid object against the rest of the cluster.

        Raises ForbiddenError if the object exceeds a LimitRange, or is a claim that leaves its volume. An
        update of a pod is checked against LimitRanges only if it is a resize. Raises RefusedError if a node
        could not follow the change, or a replicated volume would lose its data.
        """
        if isinstance(new, network_pb2.ClusterNetwork) and isinstance(old, type(new)):
            nodes = (core_pb2.Node.FromString(value) for _, value in self._keys.scan_unguarded(_NODE, ""))
            transport.require_possible(new.spec, old.spec, nodes)
        if isinstance(new, volumes_pb2.PersistentVolumeClaim) and isinstance(old, type(new)):
            self._check_move(new, old, index)
        if isinstance(new, ReplicatedVolume):
            replicated_volumes.check_spec(new, old, self._keys, index)
        published_services.require_possible(new, old, self._keys)
        rehearsals.require_unpublished(new)
        if not isinstance(new, _LIMITED):
            return
        if isinstance(old, core_pb2.Pod) and not _is_resize(new, old):
            return
        ranges = self._limit_ranges(new.metadata.namespace, index)
        if ranges and (violations := limit_ranges.violations(new, ranges)):
            raise _forbidden(new, "; ".join(violations))

    def _check_move(
        self, claim: volumes_pb2.PersistentVolumeClaim, old: volumes_pb2.PersistentVolumeClaim, index: int
    ) -> None:
        """Raise ForbiddenError if a claim changes its volume, or the class that it was moved to, outside of a
        restore or a move.

        The volume that a claim leaves is deleted, so an undo or an old manifest must not make such a change.
        A restore or a move is recognized by creating the claim's new volume in the same transaction.
        """
        before, after = old.spec.volume_name, claim.spec.volume_name
        leaves_volume = before != "" and before != after
        if not leaves_volume and storage.moved_class(claim) == storage.moved_class(old):
            return
        if before != after:
            volume = self._keys.read_object(_VOLUME, "", after, index)
            is_created_now = volume.stored is None and volume.value is not None
            if is_created_now:
                return
        if leaves_volume:
            raise _forbidden(claim, f'its volume is "{before}": only `howbectl volume restore` changes that')
        raise _forbidden(claim, f"only `howbectl volume move` changes {storage.MOVED_TO_CLASS}")

    # Charge quota

    def charge_quota(
        self, before: ApiObject | None, after: ApiObject | None, index: int, *, enforce: bool = True
    ) -> None:
        """Charge the namespace's quotas for a change. `before` or `after` is None if the object does not
        exist then.

        Raises ForbiddenError if a quota is exceeded, but not if `enforce` is false: a status only reports
        what has happened already.
        """
        changed = cast("ApiObject", before if after is None else after)
        if not kind_of(changed).namespaced:
            return
        # What a rehearsal uses is charged to its original.
        namespace = original_of(changed.metadata.namespace)
        # The write and the read of the Namespace keep a transaction from missing a new rule, as the module's
        # docstring explains.
        if isinstance(after, _RULES) and (before is None or before.spec != after.spec):  # type: ignore[union-attr]
            self._keys.read_object(NAMESPACE, "", namespace, index).always_write = True
        if before is None or (enforce and quotas.may_add(before, after)):
            self._keys.read_object(NAMESPACE, "", namespace, index)
        for key, value in list(self._keys.scan_unguarded(RESOURCE_QUOTA, namespace)):
            current = _decode_once(RESOURCE_QUOTA, value)
            if before is None and after is not None:
                quotas.require_requests(current, after)
            if change := quotas.difference(current, before, after):
                try:
                    self._charge(self._keys.read(key, index), change, enforce=enforce)
                except quotas.QuotaExceededError as error:
                    if changed.metadata.generate_name:
                        # The error does not name the object, whose name differs with each attempt.
                        raise
                    refusal = _forbidden(changed, error.message)
                    named = quotas.QuotaExceededError(refusal.message).with_details(**refusal.details)
                    raise Details.of_error(error).attach_to(named) from None

    def _charge(self, key: TrackedKey, change: ResourceList, *, enforce: bool) -> None:
        """Add the change to the quota's status. A quota that is not counted yet is counted from scratch if
        the change adds something, and is otherwise left alone."""
        quota = cast("config_pb2.ResourceQuota", key.decode(RESOURCE_QUOTA))
        adds = any(amount > 0 for amount in change.values())
        if quotas.is_counted(quota):
            quotas.charge(quota, change)
        elif adds:
            self._recount(quota)
        else:
            return
        if adds and enforce:
            quotas.require_not_exceeded(quota, change)
        key.value = encode(quota)
        self._charged_quotas.append(key)

    def update_usage(self, quota: config_pb2.ResourceQuota, index: int, *, recount: bool) -> None:
        """Set the status of a quota that a client updates, in place: clients do not write it themselves.

        With `recount`, the usage is counted from scratch. Otherwise the resources that the quota no longer
        limits are dropped from it.
        """
        if not recount:
            quotas.drop_unlimited(quota)
            return
        self._recount(quota)
        metadata = quota.metadata
        key = self._keys.read_object(RESOURCE_QUOTA, metadata.namespace, metadata.name, index)
        self._charged_quotas.append(key)

    def _recount(self, quota: config_pb2.ResourceQuota) -> None:
        namespaces = self._charged_namespaces(quota.metadata.namespace)
        total = quotas.count(quota, self._counted_objects(quota, namespaces))
        for kind in counted_custom_kinds(quota.spec.hard, self._custom_kinds()):
            found = (each for name in namespaces for each in self._keys.scan_unguarded(kind, name))
            total[count_resource(kind)] = Fraction(sum(1 for _ in found))
        quotas.set_status(quota, total)

    def _charged_namespaces(self, original: str) -> list[str]:
        """Return the namespace and those of its rehearsals."""
        names = (key.rpartition("/")[2] for key, _ in self._keys.scan_unguarded(NAMESPACE, ""))
        return [original, *(name for name in names if name != original and original_of(name) == original)]

    def _counted_objects(self, quota: config_pb2.ResourceQuota, namespaces: list[str]) -> Iterator[ApiObject]:
        for kind in counted_kinds(quota.spec.hard):
            for namespace in namespaces:
                for _, value in self._keys.scan_unguarded(kind, namespace):
                    yield decode(kind, value, 0)

    def finish(self) -> None:
        """Clear the status of the quotas whose spec the transaction itself creates or changes, so that their
        usage is counted again later. Call this after the last operation.

        Other writers do not know the new spec yet, so the status may lack what they create meanwhile.
        """
        for key in self._charged_quotas:
            new = key.decode(RESOURCE_QUOTA)
            old = None if key.stored is None else _decode_once(RESOURCE_QUOTA, key.stored.value)
            if isinstance(new, config_pb2.ResourceQuota) and (old is None or old.spec != new.spec):
                new.ClearField("status")
                key.value = encode(new)

    # What follows from a write

    def create_default_account(self, namespace: str, index: int) -> None:
        """Create the service account `default` of a new namespace."""
        key = self._keys.read_object(SERVICE_ACCOUNT, namespace, service_accounts.DEFAULT, index)
        if key.value is None:
            account = service_accounts.default_account(namespace, uid=new_uid(self._rng), now=self._now)
            key.value = encode(account)

    def _limit_ranges(self, namespace: str, index: int) -> list[config_pb2.LimitRange]:
        ranges = []
        for key, value in sorted(self._keys.scan_unguarded(limit_ranges.LIMIT_RANGE, original_of(namespace))):
            self._keys.read(key, index)
            ranges.append(_decode_once(limit_ranges.LIMIT_RANGE, value))
        return ranges


@bounded_cache(1024)
def _is_terminating(namespace: bytes) -> bool:
    """Return whether the stored namespace is being deleted. The answer is cached, because this runs for every
    new object and reading the field would take most of the time."""
    return core_pb2.Namespace.FromString(namespace).metadata.HasField("deletion_timestamp")


@bounded_cache(1024)
def _decode_once(kind: Kind, value: bytes) -> Any:
    """Return the object in the stored bytes. It comes from a cache, so do not change it."""
    return decode(kind, value, 0)


def _is_resize(new: ApiObject, old: core_pb2.Pod) -> bool:
    return isinstance(new, core_pb2.Pod) and resize.asked(new) != resize.asked(old)


def _forbidden(message: ApiObject, reason: str) -> ForbiddenError:
    return errors.forbidden(f'{kind_of(message).kind} "{message.metadata.name}"', reason)
