"""Rules for HorizontalPodAutoscalers and PodDisruptionBudgets.

`check.recent` marks the errors of rules that released versions of h9s did not have. Such an error does not
refuse an update if the stored object has it too.
"""

from __future__ import annotations

from h9s._pb import autoscaling_pb2, policy_pb2
from h9s.api import rules
from h9s.api.rules import check, set_missing
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import is_container_resource
from h9s.errors import FieldCode
from h9s.syntax import quantity

#: The type of a metric -> its field, as named in the .proto file and in manifests.
METRIC_TYPES = {
    "Resource": ("resource", "resource"),
    "ContainerResource": ("container_resource", "containerResource"),
    "Pods": ("pods", "pods"),
    "Object": ("object", "object"),
    "External": ("external", "external"),
}
_MAX_PERIOD_SECONDS = 1800
_MAX_WINDOW_SECONDS = 3600
_DEFAULT_CPU_PERCENT = 80


@rules.defaults
def _autoscaler_defaults(autoscaler: autoscaling_pb2.HorizontalPodAutoscaler) -> None:
    spec = autoscaler.spec
    set_missing(spec, min_replicas=1)
    if not spec.metrics:
        metric = spec.metrics.add(type="Resource")
        metric.resource.name = "cpu"
        metric.resource.target.type = "Utilization"
        metric.resource.target.average_utilization = _DEFAULT_CPU_PERCENT
    # The rules for scaling get their defaults only if `behavior` is set.
    if not spec.HasField("behavior"):
        return
    up = spec.behavior.scale_up
    down = spec.behavior.scale_down
    # As in Kubernetes, every 15 seconds the replicas may double or grow by four, and may all be removed.
    set_missing(up, stabilization_window_seconds=0)
    if not up.policies:
        up.policies.add(type="Pods", value=4, period_seconds=15)
        up.policies.add(type="Percent", value=100, period_seconds=15)
    if not down.policies:
        down.policies.add(type="Percent", value=100, period_seconds=15)
    for direction in (up, down):
        direction.select_policy = direction.select_policy or "Max"


@rules.spec
def autoscaler_errors(autoscaler: autoscaling_pb2.HorizontalPodAutoscaler) -> FieldErrors:
    spec = autoscaler.spec
    errors = check.required("spec.maxReplicas", spec.max_replicas)
    if spec.max_replicas:
        errors += check.at_least("spec.maxReplicas", spec.max_replicas, 1)
    errors += check.at_least("spec.minReplicas", spec.min_replicas, 1)
    if spec.max_replicas and spec.max_replicas < spec.min_replicas:
        message = f"is less than minReplicas, {spec.min_replicas}"
        errors += check.error("spec.maxReplicas", message)
    errors += check.required("spec.scaleTargetRef.kind", spec.scale_target_ref.kind)
    errors += check.required("spec.scaleTargetRef.name", spec.scale_target_ref.name)
    for field, name in (("kind", spec.scale_target_ref.kind), ("name", spec.scale_target_ref.name)):
        errors += check.recent(check.if_set(check.path_segment, f"spec.scaleTargetRef.{field}", name))
    errors += check.each("spec.metrics", spec.metrics, _metric_errors)
    if spec.HasField("behavior"):
        errors += _rules_errors(spec.behavior.scale_up, "spec.behavior.scaleUp")
        errors += _rules_errors(spec.behavior.scale_down, "spec.behavior.scaleDown")
    return errors


def _metric_errors(metric: autoscaling_pb2.MetricSpec, path: str) -> FieldErrors:
    if type_errors := check.enum(f"{path}.type", metric.type, tuple(METRIC_TYPES)):
        return type_errors
    field, name = METRIC_TYPES[metric.type]
    errors = check.exactly_one(metric, path, *(field for field, _ in METRIC_TYPES.values()))
    if not check.has(metric, field):
        return errors or check.error(
            f"{path}.{name}", f"required with type {metric.type}", FieldCode.REQUIRED
        )
    source = getattr(metric, field)
    place = f"{path}.{name}"
    is_resource_metric = metric.type in ("Resource", "ContainerResource")
    if is_resource_metric:
        errors += check.required(f"{place}.name", source.name)
    else:
        errors += check.required(f"{place}.metric.name", source.metric.name)
    if metric.type == "ContainerResource":
        errors += check.required(f"{place}.container", source.container)
        errors += check.recent(check.if_set(check.dns_label, f"{place}.container", source.container))
        if source.name and not is_container_resource(source.name):
            errors += check.recent(check.error(f"{place}.name", "is not a resource of containers"))
    elif metric.type == "Object":
        errors += check.required(f"{place}.describedObject.kind", source.described_object.kind)
        errors += check.required(f"{place}.describedObject.name", source.described_object.name)
    return errors + _target_errors(source.target, f"{place}.target", is_resource_metric=is_resource_metric)


def _target_errors(
    target: autoscaling_pb2.MetricTarget, path: str, *, is_resource_metric: bool
) -> FieldErrors:
    errors = check.enum(f"{path}.type", target.type, ("Utilization", "Value", "AverageValue"))
    if target.HasField("average_utilization"):
        errors += check.at_least(f"{path}.averageUtilization", target.average_utilization, 1)
        if is_resource_metric and target.average_value:
            message = "may not be set together with averageUtilization"
            errors += check.recent(check.error(f"{path}.averageValue", message))
    for field, text in (("value", target.value), ("averageValue", target.average_value)):
        if not text:
            continue
        if amount_errors := check.amount(f"{path}.{field}", text):
            errors += amount_errors
        elif quantity.parse(text) == 0:
            errors += check.recent(check.error(f"{path}.{field}", "must be more than 0"))
    if errors:
        return errors
    if target.type == "Utilization":
        return check.required(f"{path}.averageUtilization", target.HasField("average_utilization"))
    if target.type == "Value":
        return check.required(f"{path}.value", target.value)
    return check.required(f"{path}.averageValue", target.average_value)


def _rules_errors(rules: autoscaling_pb2.HPAScalingRules, path: str) -> FieldErrors:
    errors = check.enum(f"{path}.selectPolicy", rules.select_policy, ("Max", "Min", "Disabled"))
    window = rules.stabilization_window_seconds
    errors += check.between(f"{path}.stabilizationWindowSeconds", window, 0, _MAX_WINDOW_SECONDS)
    if rules.tolerance:
        errors += check.amount(f"{path}.tolerance", rules.tolerance)
    for index, policy in enumerate(rules.policies):
        place = f"{path}.policies[{index}]"
        errors += check.enum(f"{place}.type", policy.type, ("Pods", "Percent"))
        errors += check.at_least(f"{place}.value", policy.value, 1)
        errors += check.between(f"{place}.periodSeconds", policy.period_seconds, 1, _MAX_PERIOD_SECONDS)
    return errors


@rules.spec
def disruption_budget_errors(budget: policy_pb2.PodDisruptionBudget) -> FieldErrors:
    spec = budget.spec
    errors: FieldErrors = []
    if spec.HasField("max_unavailable") and spec.HasField("min_available"):
        errors += check.error("spec.maxUnavailable", "may not be set together with minAvailable")
    if spec.HasField("min_available"):
        errors += check.percentage_up_to_all("spec.minAvailable", spec.min_available)
    if spec.HasField("max_unavailable"):
        errors += check.int_or_percentage("spec.maxUnavailable", spec.max_unavailable) or check.recent(
            check.percentage_up_to_all("spec.maxUnavailable", spec.max_unavailable)
        )
    policies = ("", "IfHealthyBudget", "AlwaysAllow")
    errors += check.enum("spec.unhealthyPodEvictionPolicy", spec.unhealthy_pod_eviction_policy, policies)
    return errors + check.label_selector(spec.selector, "spec.selector")
