"""Rules for ConfigMaps, Secrets, ResourceQuotas and LimitRanges.

`check.recent` marks the errors of a rule that released versions did not have. Such an error does not refuse
an update if the stored object has it too.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping

from h9s._pb import config_pb2
from h9s.api import rules
from h9s.api.access import tokens
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import resource_name_errors
from h9s.api.scheduling import quotas
from h9s.errors import FieldCode, FieldError
from h9s.syntax import quantity
from h9s.syntax.quantity import make_canonical

MAX_DATA_BYTES = 1024 * 1024
_KEY = re.compile(r"[-._a-zA-Z0-9]{1,253}")
#: The type of a Secret -> the keys that it must have.
_KEYS_OF_TYPE = {
    "kubernetes.io/basic-auth": (),
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
    "kubernetes.io/tls": ("tls.crt", "tls.key"),
}
_JSON_KEYS = frozenset({".dockercfg", ".dockerconfigjson"})
SCOPES = (
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "PriorityClass",
    "CrossNamespacePodAffinity",
    "VolumeAttributesClass",
)
_SCOPES_WITH_VALUES = ("PriorityClass", "VolumeAttributesClass")
_LIMIT_TYPES = ("Pod", "Container", "PersistentVolumeClaim")


@rules.spec
def config_map_errors(config_map: config_pb2.ConfigMap) -> FieldErrors:
    errors = _key_errors(config_map.data, "data") + _key_errors(config_map.binary_data, "binaryData")
    for key in set(config_map.data) & set(config_map.binary_data):
        errors += check.error(f"binaryData[{key}]", "is also in data")
    size = sum(len(value.encode()) for value in config_map.data.values())
    size += sum(map(len, config_map.binary_data.values()))
    return errors + _size_errors(size)


@rules.update
def config_map_update_errors(new: config_pb2.ConfigMap, old: config_pb2.ConfigMap) -> FieldErrors:
    """Refuse changes of an immutable ConfigMap."""
    return check.unchanged(new, old, "", but=("metadata",)) if old.immutable else []


@rules.defaults
def _secret_defaults(secret: config_pb2.Secret) -> None:
    if not secret.type:
        secret.type = "Opaque"
    # As in Kubernetes, stringData is write-only.
    for key, text in secret.string_data.items():
        secret.data[key] = text.encode()
    secret.string_data.clear()


@rules.spec
def secret_errors(secret: config_pb2.Secret) -> FieldErrors:
    errors = _key_errors(secret.data, "data") + _key_errors(secret.string_data, "stringData")
    keys = {*secret.data, *secret.string_data}
    for key in _KEYS_OF_TYPE.get(secret.type, ()):
        if key not in keys:
            errors += check.error(f"data[{key}]", f"required with type {secret.type}", FieldCode.REQUIRED)
        elif key in _JSON_KEYS:
            errors += _json_errors(key, secret)
    account_name = secret.metadata.annotations.get(tokens.ACCOUNT_NAME_ANNOTATION)
    if secret.type == tokens.SECRET_TYPE and not account_name:
        place = f"metadata.annotations[{tokens.ACCOUNT_NAME_ANNOTATION}]"
        errors += check.error(place, f"required with type {secret.type}", FieldCode.REQUIRED)
    if secret.type == "kubernetes.io/basic-auth" and keys.isdisjoint(("username", "password")):
        errors += check.error(
            "data[username]", f"required with type {secret.type}, unless password is set", FieldCode.REQUIRED
        )
    return errors + _size_errors(sum(map(len, secret.data.values())))


def _json_errors(key: str, secret: config_pb2.Secret) -> FieldErrors:
    try:
        json.loads(secret.data[key] if key in secret.data else secret.string_data[key])
    except ValueError:
        return check.error(f"data[{key}]", "is not JSON")
    return []


@rules.update
def secret_update_errors(new: config_pb2.Secret, old: config_pb2.Secret) -> FieldErrors:
    """Refuse a change of a Secret's type, and all changes of an immutable Secret."""
    if old.immutable:
        return check.unchanged(new, old, "", but=("metadata",))
    if new.type != old.type:
        return check.error("type", f"cannot be changed (it is {old.type!r})", FieldCode.IMMUTABLE)
    return []


def _key_errors(data: Mapping[str, object], path: str) -> FieldErrors:
    return [
        FieldError(f"{path}[{key}]", f"{key!r} is not a key: letters, digits, '-', '_' and '.'")
        for key in data
        if not _KEY.fullmatch(key) or key == "." or key.startswith("..")
    ]


def _size_errors(size: int) -> FieldErrors:
    if size <= MAX_DATA_BYTES:
        return []
    return check.error("data", f"{size} bytes in total; at most {MAX_DATA_BYTES} are allowed")


@rules.defaults
def _resource_quota_defaults(quota: config_pb2.ResourceQuota) -> None:
    make_canonical(quota.spec.hard)


@rules.spec
def resource_quota_errors(quota: config_pb2.ResourceQuota) -> FieldErrors:
    spec = quota.spec
    errors = check.amounts("spec.hard", spec.hard)
    if not errors:
        errors = _hard_errors(quota)
    errors += check.enums("spec.scopes", spec.scopes, SCOPES)
    for index, term in enumerate(spec.scope_selector.match_expressions):
        place = f"spec.scopeSelector.matchExpressions[{index}]"
        errors += check.enum(f"{place}.scopeName", term.scope_name, SCOPES)
        errors += check.enum(f"{place}.operator", term.operator, ("In", "NotIn", "Exists", "DoesNotExist"))
        needs_values = term.operator in ("In", "NotIn")
        if needs_values != bool(term.values):
            message = "required with In and NotIn, and only with these"
            errors += check.error(f"{place}.values", message, FieldCode.REQUIRED)
        if term.scope_name not in _SCOPES_WITH_VALUES and term.operator != "Exists":
            errors += check.recent(check.error(f"{place}.operator", f"must be Exists with {term.scope_name}"))
    return errors + check.recent(_scope_errors(spec))


def _scope_errors(spec: config_pb2.ResourceQuotaSpec) -> FieldErrors:
    """Refuse scopes with which the quota could never limit anything."""
    scopes = {*spec.scopes, *(term.scope_name for term in spec.scope_selector.match_expressions)}
    errors: FieldErrors = []
    for scope in ("Terminating", "BestEffort"):
        if {scope, f"Not{scope}"} <= scopes:
            errors += check.error("spec.scopes", f"no pod is both {scope} and Not{scope}")
    for name in filter(quotas.is_of_pods, spec.hard):
        if "VolumeAttributesClass" in scopes and "/" not in name:
            errors += check.error(f"spec.hard[{name}]", "is not allowed with the scope VolumeAttributesClass")
        elif "BestEffort" in scopes and name.endswith(("cpu", "memory")):
            errors += check.error(f"spec.hard[{name}]", "is not allowed with BestEffort: such pods have none")
    return errors


def _hard_errors(quota: config_pb2.ResourceQuota) -> FieldErrors:
    """Check that quotas can limit each resource, that counts are whole numbers, and that a quota with scopes
    limits only pods."""
    errors: FieldErrors = []
    has_scopes = bool(quota.spec.scopes or quota.spec.scope_selector.match_expressions)
    for name, text in quota.spec.hard.items():
        place = f"spec.hard[{name}]"
        if not quotas.is_known(name):
            errors += check.error(place, "is not a resource that a quota can limit")
        elif quotas.is_count(name) and quantity.parse(text).denominator != 1:
            errors += check.error(place, f"{text} is not a whole number")
        elif has_scopes and not quotas.is_of_pods(name):
            errors += check.error(place, "is not allowed with scopes: they only apply to pods")
    return errors


@rules.update
def resource_quota_update_errors(new: config_pb2.ResourceQuota, old: config_pb2.ResourceQuota) -> FieldErrors:
    """Refuse a change of a quota's scopes."""
    return check.unchanged(new.spec, old.spec, "spec", but=("hard",))


@rules.defaults
def _limit_range_defaults(limit_range: config_pb2.LimitRange) -> None:
    for item in limit_range.spec.limits:
        for quantities in (
            item.default,
            item.default_request,
            item.max,
            item.min,
            item.max_limit_request_ratio,
        ):
            make_canonical(quantities)
        if item.type != "Container":
            continue
        for name, amount in item.max.items():
            if name not in item.default:
                item.default[name] = amount
        for source in (item.default, item.min):
            for name, amount in source.items():
                if name not in item.default_request:
                    item.default_request[name] = amount


@rules.spec
def limit_range_errors(limit_range: config_pb2.LimitRange) -> FieldErrors:
    errors = check.recent(
        check.unique("spec.limits", "type", [each.type for each in limit_range.spec.limits])
    )
    for index, item in enumerate(limit_range.spec.limits):
        place = f"spec.limits[{index}]"
        errors += check.enum(f"{place}.type", item.type, _LIMIT_TYPES)
        amount_errors: FieldErrors = []
        for name, values in _limits_of(item):
            amount_errors += check.amounts(f"{place}.{name}", values)
        errors += (
            amount_errors or _order_errors(item, place) or check.recent(_pointless_limit_errors(item, place))
        )
        if item.type == "Pod":
            for name, values in (("default", item.default), ("defaultRequest", item.default_request)):
                if values:
                    errors += check.error(f"{place}.{name}", "may not be set for type Pod")
    return errors


def _pointless_limit_errors(item: config_pb2.LimitRangeItem, path: str) -> FieldErrors:
    """Refuse an item that limits nothing, names an unknown resource, or has a ratio that is out of reach."""
    if item.type == "PersistentVolumeClaim":
        is_limited = "storage" in item.min or "storage" in item.max
        return [] if is_limited else check.error(path, "required: storage in min or max", FieldCode.REQUIRED)
    errors: FieldErrors = []
    for name, values in _limits_of(item):
        errors += resource_name_errors(f"{path}.{name}", values)
    for name, ratio in item.max_limit_request_ratio.items():
        least = item.min.get(name)
        most = item.max.get(name)
        if least and most and quantity.parse(ratio) * quantity.parse(least) > quantity.parse(most):
            errors += check.error(f"{path}.maxLimitRequestRatio[{name}]", "is more than max divided by min")
    return errors


def _limits_of(item: config_pb2.LimitRangeItem) -> tuple[tuple[str, Mapping[str, str]], ...]:
    """Return the item's quantities, each with the name of its field.

    The first four fields come in the order in which their quantities must ascend. `_order_errors` needs that.
    """
    return (
        ("min", item.min),
        ("defaultRequest", item.default_request),
        ("default", item.default),
        ("max", item.max),
        ("maxLimitRequestRatio", item.max_limit_request_ratio),
    )


def _order_errors(item: config_pb2.LimitRangeItem, path: str) -> FieldErrors:
    """Check that min, defaultRequest, default and max are in ascending order, and that ratios are at least
    1."""
    errors: FieldErrors = []
    ordered = _limits_of(item)[:4]
    for index, (name, values) in enumerate(ordered):
        for higher_name, higher_values in ordered[index + 1 :]:
            for resource in set(values) & set(higher_values):
                if quantity.parse(values[resource]) > quantity.parse(higher_values[resource]):
                    message = f"{values[resource]} is more than {higher_name}, {higher_values[resource]}"
                    errors += check.error(f"{path}.{name}[{resource}]", message)
    for resource, ratio in item.max_limit_request_ratio.items():
        if quantity.parse(ratio) < 1:
            errors += check.error(f"{path}.maxLimitRequestRatio[{resource}]", "must be at least 1")
    return errors
