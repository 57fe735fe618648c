"""Rules for Namespaces, Nodes, Events, Leases and JoinTokens."""

from __future__ import annotations

import re

from h9s._pb import cluster_pb2, coordination_pb2, core_pb2
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import quantity_errors
from h9s.api.rules.metadata import condition_errors
from h9s.api.rules.scheduling import taint_errors
from h9s.errors import FieldCode
from h9s.syntax import names
from h9s.syntax.quantity import make_canonical

_NAMESPACE_FINALIZER = "kubernetes"
_NAMESPACE_NAME_LABEL = "kubernetes.io/metadata.name"
_MAX_EVENT_FIELD_LENGTH = 128
_SHA256 = re.compile(r"[0-9a-f]{64}")


@rules.defaults
def _namespace_defaults(namespace: core_pb2.Namespace) -> None:
    metadata = namespace.metadata
    # Namespace selectors can match this label. It is always equal to the name.
    if metadata.labels.get(_NAMESPACE_NAME_LABEL) != metadata.name:
        metadata.labels[_NAMESPACE_NAME_LABEL] = metadata.name
    # A namespace that is being deleted has lost its finalizer for good: it must not get it again.
    if _NAMESPACE_FINALIZER not in namespace.spec.finalizers and not metadata.HasField("deletion_timestamp"):
        namespace.spec.finalizers.append(_NAMESPACE_FINALIZER)
    if not namespace.status.phase:
        namespace.status.phase = "Active"


@rules.spec
def _namespace_spec_errors(namespace: core_pb2.Namespace) -> FieldErrors:
    errors: FieldErrors = []
    for index, finalizer in enumerate(namespace.spec.finalizers):
        errors += check.error(f"spec.finalizers[{index}]", names.label_key_problem(finalizer))
    return errors


@rules.status
def _namespace_status_errors(namespace: core_pb2.Namespace) -> FieldErrors:
    errors = condition_errors(namespace.status.conditions)
    return errors + check.enum("status.phase", namespace.status.phase, ("Active", "Terminating"))


@rules.defaults
def _node_defaults(node: core_pb2.Node) -> None:
    spec = node.spec
    status = node.status
    if spec.pod_cidr and not spec.pod_cidrs:
        spec.pod_cidrs.append(spec.pod_cidr)
    if status.capacity:
        make_canonical(status.capacity)
        if not status.allocatable:
            status.allocatable.MergeFrom(status.capacity)
    if status.allocatable:
        make_canonical(status.allocatable)


@rules.spec
def _node_spec_errors(node: core_pb2.Node) -> FieldErrors:
    spec = node.spec
    errors = taint_errors(spec.taints, "spec.taints") if spec.taints else []
    if spec.pod_cidrs and list(spec.pod_cidrs) != [spec.pod_cidr]:
        errors += check.error("spec.podCIDRs", "must have podCIDR, and nothing else")
    return errors


@rules.update
def _node_update_errors(new: core_pb2.Node, old: core_pb2.Node) -> FieldErrors:
    before = old.spec.pod_cidr
    if before and new.spec.pod_cidr != before:
        return check.error("spec.podCIDR", f"cannot be changed from {before}", FieldCode.IMMUTABLE)
    return []


@rules.status
def _node_status_errors(node: core_pb2.Node) -> FieldErrors:
    status = node.status
    errors = condition_errors(status.conditions)
    errors += quantity_errors(status.capacity, "status.capacity")
    # `allocatable` defaults to `capacity`, so an entry that is the same in both is reported only once.
    return errors + quantity_errors(status.allocatable, "status.allocatable", but=status.capacity)


@rules.spec
def _event_errors(event: core_pb2.Event) -> FieldErrors:
    errors: FieldErrors = []
    namespace = event.involved_object.namespace
    if namespace and namespace != event.metadata.namespace:
        message = f"{namespace!r} is not the event's own, {event.metadata.namespace!r}"
        errors += check.error("involvedObject.namespace", message)
    # Only events of the newer form have an eventTime. As in Kubernetes, the others may have any type.
    if event.HasField("event_time"):
        errors += check.enum("type", event.type, ("", "Normal", "Warning"))
        errors += check.recent(_report_errors(event))
    return errors


def _report_errors(event: core_pb2.Event) -> FieldErrors:
    """Check that an event of the newer form says who did what, and why."""
    errors = check.qualified("reportingComponent", event.reporting_component)
    for field, text in (
        ("reportingInstance", event.reporting_instance),
        ("action", event.action),
        ("reason", event.reason),
    ):
        errors += check.required(field, text)
        if len(text) > _MAX_EVENT_FIELD_LENGTH:
            errors += check.error(field, f"must have at most {_MAX_EVENT_FIELD_LENGTH} characters")
    return errors


@rules.spec
def _lease_errors(lease: coordination_pb2.Lease) -> FieldErrors:
    errors: FieldErrors = []
    spec = lease.spec
    if spec.HasField("lease_duration_seconds") and spec.lease_duration_seconds <= 0:
        errors += check.error("spec.leaseDurationSeconds", "must be more than 0")
    return errors + check.at_least("spec.leaseTransitions", spec.lease_transitions, 0)


@rules.spec
def _join_token_errors(token: cluster_pb2.JoinToken) -> FieldErrors:
    errors: FieldErrors = []
    if not _SHA256.fullmatch(token.spec.secret_sha256):
        errors += check.error("spec.secretSha256", "expected 64 hexadecimal digits")
    if not token.spec.HasField("expires_at"):
        errors += check.error("spec.expiresAt", check.REQUIRED, FieldCode.REQUIRED)
    return errors
