"""How each field is merged by a strategic merge patch and by server-side apply.

The tables go by message and field, since one name can mean different things (a container's ports, a
Service's). What is in no table is merged if it is an object and replaced if it is a list.

The content of a custom object is merged as its schema says.
"""

from __future__ import annotations

from enum import Enum
from functools import cache
from typing import Any, NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.custom_resources.schema import RESOURCE_FIELDS, Schema

_CONTAINER_KEYS = {
    "env": ("name",),
    "ports": ("containerPort", "protocol"),
    "volumeDevices": ("devicePath",),
    "volumeMounts": ("mountPath",),
}
#: The fields that tell the items of a list apart. A strategic merge patch uses only the first. All lists of
#: conditions go by `type`.
LIST_KEYS: dict[str, tuple[str, ...]] = {
    **{f"Container.{field}": keys for field, keys in _CONTAINER_KEYS.items()},
    **{f"EphemeralContainer.{field}": keys for field, keys in _CONTAINER_KEYS.items()},
    "MutatingAdmissionPolicySpec.matchConditions": ("name",),
    "MutatingWebhook.matchConditions": ("name",),
    "MutatingWebhookConfiguration.webhooks": ("name",),
    "NodeStatus.addresses": ("type",),
    "ObjectMeta.ownerReferences": ("uid",),
    "PodSpec.containers": ("name",),
    "PodSpec.ephemeralContainers": ("name",),
    "PodSpec.hostAliases": ("ip",),
    "PodSpec.imagePullSecrets": ("name",),
    "PodSpec.initContainers": ("name",),
    "PodSpec.schedulingGates": ("name",),
    "PodSpec.topologySpreadConstraints": ("topologyKey", "whenUnsatisfiable"),
    "PodSpec.volumes": ("name",),
    "PodStatus.hostIPs": ("ip",),
    "PodStatus.podIPs": ("ip",),
    "ServiceAccount.secrets": ("name",),
    "ServiceSpec.ports": ("port", "protocol"),
    "ValidatingAdmissionPolicySpec.matchConditions": ("name",),
    "ValidatingAdmissionPolicySpec.variables": ("name",),
    "ValidatingWebhook.matchConditions": ("name",),
    "ValidatingWebhookConfiguration.webhooks": ("name",),
}
#: The value of a key that an item leaves out.
KEY_DEFAULTS = {"protocol": "TCP"}
#: Lists of scalars in which each value has its own managers.
SETS = frozenset(
    {
        "ContainerRestartRuleOnExitCodes.values",
        "Endpoint.addresses",
        "NodeSpec.podCIDRs",
        "ObjectMeta.finalizers",
        "PodFailurePolicyOnExitCodesRequirement.values",
        "UncountedTerminatedPods.failed",
        "UncountedTerminatedPods.succeeded",
        "ValidatingAdmissionPolicyBindingSpec.validationActions",
        "VolumeMount.bindMountOptions",
    }
)
#: Fields and messages that server-side apply treats as one value.
ATOMIC_FIELDS = frozenset(
    {
        "JobStatus.conditions",
        "PodSpec.nodeSelector",
        "PodStatus.hostIPs",
        "ReplicationControllerSpec.selector",
        "ServiceSpec.selector",
    }
)
ATOMIC_MESSAGES = frozenset(
    {
        "ConfigMapKeySelector",
        "EndpointAddress",
        "EndpointPort",
        "EndpointSlicePort",
        "LabelSelector",
        "LocalObjectReference",
        "MatchResources",
        "NamedRuleWithOperations",
        "NodeSelector",
        "NodeSelectorTerm",
        "ObjectFieldSelector",
        "ObjectReference",
        "OwnerReference",
        "ParamKind",
        "ParamRef",
        "ResourceFieldSelector",
        "RoleRef",
        "ScopeSelector",
        "SecretKeySelector",
        "SecretReference",
        "ServiceBackendPort",
        "Subject",
        "TopologySelectorTerm",
        "TypedLocalObjectReference",
        "Variable",
    }
)
#: Fields that are merged although their message is atomic elsewhere.
GRANULAR_FIELDS = frozenset({"PersistentVolumeSpec.claimRef"})
#: Lists with keys have the strategy `merge` unless they are named here.
PATCH_STRATEGIES = {
    "DeploymentSpec.strategy": "retainKeys",
    "NodeSpec.podCIDRs": "merge",
    "ObjectMeta.finalizers": "merge",
    "PodDisruptionBudgetSpec.selector": "replace",
    "PodSpec.volumes": "merge,retainKeys",
}
#: Messages whose other fields depend on their `type`.
DISCRIMINATED_UNIONS = frozenset(
    {"DaemonSetUpdateStrategy", "DeploymentStrategy", "StatefulSetUpdateStrategy"}
)
#: Message -> fields of which only one can be set.
UNIONS: dict[str, frozenset[str]] = {
    "EnvVar": frozenset({"value", "valueFrom"}),
    "EnvVarSource": frozenset({"configMapKeyRef", "fieldRef", "resourceFieldRef", "secretKeyRef"}),
    "IngressBackend": frozenset({"resource", "service"}),
    "LifecycleHandler": frozenset({"exec", "httpGet", "sleep", "tcpSocket"}),
    "PersistentVolumeSpec": frozenset({"hostPath", "local", "nfs"}),
    "PodDisruptionBudgetSpec": frozenset({"maxUnavailable", "minAvailable"}),
    "Probe": frozenset({"exec", "grpc", "httpGet", "tcpSocket"}),
    "Volume": frozenset(
        {
            "configMap",
            "downwardAPI",
            "emptyDir",
            "ephemeral",
            "hostPath",
            "nfs",
            "persistentVolumeClaim",
            "projected",
            "secret",
        }
    ),
}
#: Messages whose JSON is not made of their fields.
_OPAQUE = frozenset({"FieldsV1", "IntOrString", "JSONObject", "Struct", "Timestamp"})
#: Of a field that no schema describes: objects are merged, and all else is replaced.
_UNDESCRIBED = Schema({"x-kubernetes-preserve-unknown-fields": True})
_EMBEDDED_METADATA = Schema(
    {
        "x-kubernetes-preserve-unknown-fields": True,
        "properties": {
            "finalizers": {"type": "array", "x-kubernetes-list-type": "set"},
            "ownerReferences": {
                "type": "array",
                "x-kubernetes-list-type": "map",
                "x-kubernetes-list-map-keys": ["uid"],
                "items": {"x-kubernetes-map-type": "atomic"},
            },
        },
    }
)


class Shape(Enum):
    """Which parts of a value can have managers of their own."""

    ATOMIC = "none"
    STRUCT = "fields"
    MAP = "entries"
    KEYED_LIST = "items, by their keys"
    SET = "items, by their values"


class Rule(NamedTuple):
    """How a field is merged. `message` is the type of its value, or of its items."""

    shape: Shape = Shape.ATOMIC
    message: Descriptor | None = None
    keys: tuple[str, ...] = ()
    patch_strategy: str = ""
    #: In a custom object, it takes the place of `message`. It describes the value, also if that is a list.
    schema: Schema | None = None


def field_rule(rule: Rule, name: str) -> Rule | None:
    """The rule for a field of a struct or an entry of a map; None if there is no such field."""
    schema = rule.schema
    if schema is None:
        return _ATOMIC if rule.shape is Shape.MAP else rules_of(rule.message).get(name)
    if name in RESOURCE_FIELDS and rule.message is not None:
        return message_rule(rule.message) if name == "metadata" else None
    if name == "metadata" and schema.embedded:
        return _schema_rule(_EMBEDDED_METADATA)
    return _schema_rule(schema.field(name) or _UNDESCRIBED)


def item_rule(rule: Rule) -> Rule:
    """The rule for the items of a keyed list or a set."""
    if rule.schema is None:
        return message_rule(rule.message)
    items = rule.schema.items
    is_atomic = items is None or rule.shape is Shape.SET or items.map_type == "atomic"
    return _ATOMIC if is_atomic else Rule(Shape.STRUCT, schema=items)


def custom_object_rule(schema: Schema | None) -> Rule:
    """The rule for a whole custom object. Only this one has both a schema and a message: that of metadata."""
    return Rule(Shape.STRUCT, ObjectMeta.DESCRIPTOR, schema=schema or _UNDESCRIBED)


def _schema_rule(schema: Schema) -> Rule:
    if schema.list_type != "atomic":
        shape = Shape.KEYED_LIST if schema.list_keys else Shape.SET
        return Rule(shape, keys=schema.list_keys, schema=schema)
    is_merged = schema.type in ("object", "") and schema.map_type != "atomic"
    return Rule(Shape.MAP, schema=schema) if is_merged else _ATOMIC


_ATOMIC = Rule()


@cache
def rules_of(descriptor: Descriptor | None) -> dict[str, Rule]:
    """The rules for the fields of a message, by their names in JSON."""
    return {field.json_name: _rule(field) for field in descriptor.fields} if descriptor else {}


@cache
def message_rule(descriptor: Descriptor | None) -> Rule:
    """The rule for a whole object or for an item of a list. None stands for a scalar."""
    is_atomic = descriptor is None or descriptor.name in ATOMIC_MESSAGES
    return Rule(Shape.ATOMIC if is_atomic else Shape.STRUCT, descriptor)


def _rule(field: FieldDescriptor) -> Rule:
    name = _name(field)
    if _is_map(field):
        return Rule(Shape.ATOMIC if name in ATOMIC_FIELDS else Shape.MAP)
    message = field.message_type
    if message is not None and message.name in _OPAQUE:
        message = None
    keys = ("type",) if field.is_repeated and field.name == "conditions" else LIST_KEYS.get(name, ())
    if not field.is_repeated:
        shape = Shape.STRUCT if name in GRANULAR_FIELDS else message_rule(message).shape
    elif keys and name not in ATOMIC_FIELDS:
        shape = Shape.KEYED_LIST
    else:
        shape = Shape.SET if name in SETS else Shape.ATOMIC
    return Rule(shape, message, keys, PATCH_STRATEGIES.get(name, "merge" if keys else ""))


def _name(field: FieldDescriptor) -> str:
    return f"{field.full_name.split('.')[-2]}.{field.json_name}"


def _is_map(field: FieldDescriptor) -> bool:
    return field.message_type is not None and bool(field.message_type.GetOptions().map_entry)


def displaced_fields(descriptor: Descriptor | None, written: dict[str, Any]) -> frozenset[str]:
    """The fields of a union that cannot stay beside the written ones.

    Kubernetes keeps them and refuses the result. howbectl removes them.
    """
    if descriptor is None:
        return frozenset()
    if descriptor.name in DISCRIMINATED_UNIONS:
        return frozenset(rules_of(descriptor)).difference(written)
    union = UNIONS.get(descriptor.name, frozenset())
    return union.difference(written) if any(written.get(name) is not None for name in union) else frozenset()


def field_extensions(field: FieldDescriptor) -> dict[str, Any]:
    """The OpenAPI extensions that tell clients how a field is merged."""
    rule = _rule(field)
    extensions: dict[str, Any] = {}
    if rule.patch_strategy:
        extensions["x-kubernetes-patch-strategy"] = rule.patch_strategy
    if rule.keys:
        extensions["x-kubernetes-patch-merge-key"] = rule.keys[0]
    if rule.shape is Shape.KEYED_LIST:
        extensions["x-kubernetes-list-type"] = "map"
        extensions["x-kubernetes-list-map-keys"] = list(rule.keys)
    elif field.is_repeated and not _is_map(field):
        extensions["x-kubernetes-list-type"] = "set" if rule.shape is Shape.SET else "atomic"
    elif _name(field) in ATOMIC_FIELDS | GRANULAR_FIELDS:
        extensions["x-kubernetes-map-type"] = "atomic" if rule.shape is Shape.ATOMIC else "granular"
    return extensions


def message_extensions(descriptor: Descriptor) -> dict[str, Any]:
    """The OpenAPI extensions that tell clients how a message is merged."""
    return {"x-kubernetes-map-type": "atomic"} if descriptor.name in ATOMIC_MESSAGES else {}
