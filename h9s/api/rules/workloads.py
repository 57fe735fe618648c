"""Rules for ReplicaSets, ReplicationControllers, Deployments, StatefulSets and DaemonSets.

`check.recent` marks the errors of a rule that released versions of h9s did not have. Such an error does not
refuse an update if the stored object has it too.
"""

from __future__ import annotations

from collections.abc import Collection

from h9s._pb import apps_pb2, core_pb2, meta_pb2
from h9s.api import rules
from h9s.api.labels import Selector
from h9s.api.rules import check, set_missing
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.metadata import label_and_annotation_errors
from h9s.api.rules.pod_defaults import claim_spec_defaults, pod_spec_defaults
from h9s.errors import FieldCode
from h9s.syntax import int_or_string

STRATEGIES = ("RollingUpdate", "Recreate")
SET_STRATEGIES = ("RollingUpdate", "OnDelete")
_NO_REPLACEMENT = "cannot be 0 when maxSurge is 0 too: no pod could ever be replaced"
_RETENTION = ("Retain", "Delete")
_DEFAULT_HISTORY_LIMIT = 10
_DEFAULT_PROGRESS_SECONDS = 600


@rules.defaults
def _replica_set_defaults(replica_set: apps_pb2.ReplicaSet) -> None:
    spec = replica_set.spec
    set_missing(spec, replicas=1)
    pod_spec_defaults(spec.template.spec)


@rules.spec
def replica_set_errors(replica_set: apps_pb2.ReplicaSet) -> FieldErrors:
    spec = replica_set.spec
    errors = check.not_negative(spec, "spec", "replicas", "min_ready_seconds")
    return errors + _selector_and_template_errors(spec.selector, spec.template)


@rules.defaults
def _deployment_defaults(deployment: apps_pb2.Deployment) -> None:
    spec = deployment.spec
    set_missing(spec, replicas=1)
    strategy = spec.strategy
    if not strategy.type:
        strategy.type = "RollingUpdate"
    if strategy.type == "RollingUpdate":
        rolling = strategy.rolling_update
        _set_if_missing(rolling.max_unavailable, "25%")
        _set_if_missing(rolling.max_surge, "25%")
    set_missing(
        spec,
        revision_history_limit=_DEFAULT_HISTORY_LIMIT,
        progress_deadline_seconds=_DEFAULT_PROGRESS_SECONDS,
    )
    pod_spec_defaults(spec.template.spec)


@rules.spec
def deployment_errors(deployment: apps_pb2.Deployment) -> FieldErrors:
    spec = deployment.spec
    errors = check.not_negative(
        spec,
        "spec",
        "replicas",
        "min_ready_seconds",
        "revision_history_limit",
        "progress_deadline_seconds",
    )
    if 0 <= spec.progress_deadline_seconds <= spec.min_ready_seconds:
        message = f"must be more than minReadySeconds, {spec.min_ready_seconds}"
        errors += check.error("spec.progressDeadlineSeconds", message)
    errors += _selector_and_template_errors(spec.selector, spec.template)
    return errors + _strategy_errors(spec.strategy)


@rules.defaults
def _replication_controller_defaults(controller: apps_pb2.ReplicationController) -> None:
    spec = controller.spec
    labels = controller.spec.template.metadata.labels
    set_missing(spec, replicas=1)
    if not spec.selector:
        spec.selector.update(labels)
    if not controller.metadata.labels:
        controller.metadata.labels.update(labels)
    pod_spec_defaults(spec.template.spec)


@rules.spec
def replication_controller_errors(controller: apps_pb2.ReplicationController) -> FieldErrors:
    spec = controller.spec
    errors = check.not_negative(spec, "spec", "replicas", "min_ready_seconds")
    errors += check.required("spec.selector", spec.selector)
    label_errors = check.labels(spec.selector, "spec.selector")
    labels = spec.template.metadata.labels
    if not label_errors and any(labels.get(key) != value for key, value in spec.selector.items()):
        label_errors = check.error("spec.template.metadata.labels", "do not match spec.selector")
    return errors + label_errors + _long_running_template_errors(spec.template)


@rules.defaults
def _stateful_set_defaults(stateful_set: apps_pb2.StatefulSet) -> None:
    spec = stateful_set.spec
    set_missing(spec, replicas=1, revision_history_limit=_DEFAULT_HISTORY_LIMIT)
    spec.pod_management_policy = spec.pod_management_policy or "OrderedReady"
    strategy = spec.update_strategy
    if not strategy.type:
        strategy.type = "RollingUpdate"
        strategy.rolling_update.SetInParent()
    # A manifest that names only the type gets no default rollingUpdate, because a stored one would block a
    # later change to OnDelete.
    rolling = strategy.rolling_update
    if strategy.type == "RollingUpdate" and strategy.HasField("rolling_update"):
        set_missing(rolling, partition=0)
    elif strategy.type == "OnDelete" and not rolling.partition and not rolling.HasField("max_unavailable"):
        # Earlier versions stored a default rollingUpdate in every StatefulSet. It means nothing with
        # OnDelete, and users would not know that they must remove it.
        strategy.ClearField("rolling_update")
    retention = spec.persistent_volume_claim_retention_policy
    retention.when_deleted = retention.when_deleted or "Retain"
    retention.when_scaled = retention.when_scaled or "Retain"
    for claim in spec.volume_claim_templates:
        claim_spec_defaults(claim.spec)
        claim.status.phase = claim.status.phase or "Pending"
    pod_spec_defaults(spec.template.spec)


@rules.spec
def stateful_set_errors(stateful_set: apps_pb2.StatefulSet) -> FieldErrors:
    spec = stateful_set.spec
    errors = check.not_negative(spec, "spec", "replicas", "min_ready_seconds", "revision_history_limit")
    errors += check.at_least("spec.ordinals.start", spec.ordinals.start, 0)
    errors += check.enum("spec.podManagementPolicy", spec.pod_management_policy, ("OrderedReady", "Parallel"))
    errors += check.subdomain("spec.serviceName", spec.service_name) or check.recent(
        check.if_set(check.dns_label, "spec.serviceName", spec.service_name)
    )
    if "." in stateful_set.metadata.name:
        message = "must not contain '.': it becomes part of the pods' host names"
        errors += check.error("metadata.name", message)
    strategy = spec.update_strategy
    place = "spec.updateStrategy"
    errors += check.enum(f"{place}.type", strategy.type, SET_STRATEGIES)
    if strategy.type == "OnDelete" and strategy.HasField("rolling_update"):
        errors += check.error(f"{place}.rollingUpdate", "may not be set with strategy OnDelete")
    rolling = strategy.rolling_update
    errors += check.at_least(f"{place}.rollingUpdate.partition", rolling.partition, 0)
    if rolling.HasField("max_unavailable"):
        below = f"{place}.rollingUpdate.maxUnavailable"
        limit_errors = check.percentage_up_to_all(below, rolling.max_unavailable)
        if not limit_errors and _is_zero(rolling.max_unavailable):
            limit_errors = check.error(below, "cannot be 0: no pod could ever be replaced")
        errors += limit_errors
    retention = spec.persistent_volume_claim_retention_policy
    for name, value in (("whenDeleted", retention.when_deleted), ("whenScaled", retention.when_scaled)):
        errors += check.enum(f"spec.persistentVolumeClaimRetentionPolicy.{name}", value, _RETENTION)
    # This import is late for the same reason as the one in `template_errors`.
    from h9s.api.rules.persistent_volumes import claim_spec_errors

    claims = [claim.metadata.name for claim in spec.volume_claim_templates]
    errors += check.unique("spec.volumeClaimTemplates", "metadata.name", claims)
    for index, claim in enumerate(spec.volume_claim_templates):
        place = f"spec.volumeClaimTemplates[{index}]"
        errors += check.dns_label(f"{place}.metadata.name", claim.metadata.name)
        errors += claim_spec_errors(claim.spec, f"{place}.spec")
    return errors + _selector_and_template_errors(spec.selector, spec.template, claims=claims)


@rules.update
def stateful_set_update_errors(new: apps_pb2.StatefulSet, old: apps_pb2.StatefulSet) -> FieldErrors:
    """Refuse changes of the fields that define the identity of pods and claims."""
    return check.unchanged(
        new.spec,
        old.spec,
        "spec",
        but=(
            "replicas",
            "ordinals",
            "template",
            "update_strategy",
            "persistent_volume_claim_retention_policy",
            "min_ready_seconds",
            "revision_history_limit",
        ),
    )


@rules.defaults
def _daemon_set_defaults(daemon_set: apps_pb2.DaemonSet) -> None:
    spec = daemon_set.spec
    set_missing(spec, revision_history_limit=_DEFAULT_HISTORY_LIMIT)
    strategy = spec.update_strategy
    strategy.type = strategy.type or "RollingUpdate"
    if strategy.type == "RollingUpdate":
        _set_if_missing(strategy.rolling_update.max_unavailable, 1)
        _set_if_missing(strategy.rolling_update.max_surge, 0)
    pod_spec_defaults(spec.template.spec)


@rules.spec
def daemon_set_errors(daemon_set: apps_pb2.DaemonSet) -> FieldErrors:
    spec = daemon_set.spec
    errors = check.not_negative(spec, "spec", "min_ready_seconds", "revision_history_limit")
    errors += check.enum("spec.updateStrategy.type", spec.update_strategy.type, SET_STRATEGIES)
    if spec.update_strategy.type == "RollingUpdate":
        errors += _daemon_set_rolling_errors(spec.update_strategy.rolling_update)
    return errors + _selector_and_template_errors(spec.selector, spec.template)


def _daemon_set_rolling_errors(rolling: apps_pb2.RollingUpdateDaemonSet) -> FieldErrors:
    """Check that maxUnavailable and maxSurge are valid, and that exactly one of them is 0."""
    path = "spec.updateStrategy.rollingUpdate"
    errors = check.percentage_up_to_all(f"{path}.maxUnavailable", rolling.max_unavailable)
    errors += check.percentage_up_to_all(f"{path}.maxSurge", rolling.max_surge)
    if errors:
        return errors
    allows_unavailable = not _is_zero(rolling.max_unavailable)
    allows_surge = not _is_zero(rolling.max_surge)
    if not allows_unavailable and not allows_surge:
        return check.error(f"{path}.maxUnavailable", _NO_REPLACEMENT)
    if allows_unavailable and allows_surge:
        return check.error(f"{path}.maxSurge", "must be 0 unless maxUnavailable is 0")
    return []


@rules.update
def selector_update_errors(
    new: apps_pb2.ReplicaSet | apps_pb2.Deployment | apps_pb2.DaemonSet,
    old: apps_pb2.ReplicaSet | apps_pb2.Deployment | apps_pb2.DaemonSet,
) -> FieldErrors:
    """Refuse a change of a workload's selector, because it identifies the workload's pods."""
    if new.spec.selector == old.spec.selector:
        return []
    return check.error("spec.selector", "cannot be changed in an existing object", FieldCode.IMMUTABLE)


@rules.spec
def revision_errors(revision: apps_pb2.ControllerRevision) -> FieldErrors:
    errors = check.recent(check.required("data", revision.HasField("data")))
    return errors + check.at_least("revision", revision.revision, 0)


@rules.update
def revision_update_errors(new: apps_pb2.ControllerRevision, old: apps_pb2.ControllerRevision) -> FieldErrors:
    """Refuse a change of a revision's data."""
    return check.unchanged(new, old, "", but=("metadata", "revision"))


def _set_if_missing(value: meta_pb2.IntOrString, default: int | str) -> None:
    if value.WhichOneof("value") is None:
        value.CopyFrom(int_or_string.of(default))


def selector_errors(selector: meta_pb2.LabelSelector, path: str) -> FieldErrors:
    """Return the errors of a label selector that must not be empty."""
    if not selector.match_labels and not selector.match_expressions:
        return check.error(path, check.REQUIRED, FieldCode.REQUIRED)
    return check.label_selector(selector, path)


def _selector_and_template_errors(
    selector: meta_pb2.LabelSelector, template: core_pb2.PodTemplateSpec, *, claims: Collection[str] = ()
) -> FieldErrors:
    errors = selector_errors(selector, "spec.selector")
    if not errors and not Selector.from_label_selector(selector).matches(template.metadata.labels):
        message = f"do not match spec.selector ({Selector.from_label_selector(selector)})"
        errors += check.error("spec.template.metadata.labels", message)
    return errors + _long_running_template_errors(template, claims=claims)


def _long_running_template_errors(
    template: core_pb2.PodTemplateSpec, *, claims: Collection[str] = ()
) -> FieldErrors:
    """Return the errors in the template of pods that must run indefinitely."""
    errors = template_errors(template, "spec.template", claims=claims)
    if template.spec.restart_policy in ("OnFailure", "Never"):
        message = f"{template.spec.restart_policy!r} is not supported here: must be Always"
        errors += check.error("spec.template.spec.restartPolicy", message)
    if template.spec.HasField("active_deadline_seconds"):
        message = "is not supported here: the pods must run indefinitely"
        errors += check.error("spec.template.spec.activeDeadlineSeconds", message)
    return errors


def template_errors(
    template: core_pb2.PodTemplateSpec, path: str, *, claims: Collection[str] = ()
) -> FieldErrors:
    """Return the errors in a pod template. `claims` names the volumes that a StatefulSet adds to its pods."""
    # This import is late because `howbectl apply` needs only this module's defaults, and must start quickly.
    from h9s.api.rules.pods import pod_spec_errors

    errors = label_and_annotation_errors(template.metadata, f"{path}.metadata")
    return errors + pod_spec_errors(template.spec, f"{path}.spec", claims=claims)


def _strategy_errors(strategy: apps_pb2.DeploymentStrategy) -> FieldErrors:
    path = "spec.strategy.rollingUpdate"
    if type_errors := check.enum("spec.strategy.type", strategy.type, STRATEGIES):
        return type_errors
    if strategy.type == "Recreate":
        if strategy.HasField("rolling_update"):
            return check.error(path, "may not be set with strategy Recreate")
        return []
    surge = strategy.rolling_update.max_surge
    unavailable = strategy.rolling_update.max_unavailable
    errors = check.int_or_percentage(f"{path}.maxSurge", surge)
    errors += check.percentage_up_to_all(f"{path}.maxUnavailable", unavailable)
    if not errors and _is_zero(surge) and _is_zero(unavailable):
        return check.error(f"{path}.maxUnavailable", _NO_REPLACEMENT)
    return errors


def _is_zero(value: meta_pb2.IntOrString) -> bool:
    """Return whether the value is 0 or 0%."""
    return not int_or_string.resolve(value, 100, round_up=True)
