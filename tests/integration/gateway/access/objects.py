"""One object of each kind, so that a call that is let through has something to read or change."""

from __future__ import annotations

import base64
from typing import Any

from h9s import pki
from h9s.api.images.loaded_images import object_name
from h9s.api.kinds import KINDS, Kind
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.syntax.names import LAST_APPLIED
from tests.integration.gateway.custom.widgets import define, widget
from tests.integration.gateway.objects import DEPLOYMENT, POD_SPEC, created
from tests.integration.gateway.serving import Https
from tools.reference.access.cluster import NAME, NAMESPACE, NODE, OTHER_NAMESPACE

#: The apiservers create these, or `create_examples` does under another name.
_NAMED_OTHERWISE = (
    "Allocation",
    "APIService",
    "ClusterNetwork",
    "ClusterSettings",
    "CustomResourceDefinition",
    "JoinToken",
)
#: The name of these follows from their content. So their copy has it too, and exists already.
FIXED_NAMES = ("APIService", "ClusterNetwork", "ClusterSettings", "CustomResourceDefinition", "LoadedImage")

_WORKLOAD: Any = DEPLOYMENT["spec"]
_TEMPLATE, _SELECTOR = _WORKLOAD["template"], _WORKLOAD["selector"]
_JOB = {"template": {**_TEMPLATE, "spec": {**POD_SPEC, "restartPolicy": "Never"}}}
_STORAGE = {"accessModes": ["ReadWriteOnce"]}
_BINDING = {"roleRef": {"kind": "ClusterRole", "name": NAME}}
_NOTHING = {
    "apiGroups": ["none.example.com"],
    "apiVersions": ["*"],
    "operations": ["CREATE"],
    "resources": ["*"],
}
_POLICY = {"matchConstraints": {"resourceRules": [_NOTHING]}}
_MUTATION = {"patchType": "JSONPatch", "jsonPatch": {"expression": "[]"}}
_DIGEST = "sha256:" + 64 * "0"
#: The spec of each kind that needs one. `_FIELDS` has what kinds need outside their spec.
_SPECS = {
    "BackupRestore": {"backupName": NAME},
    "BackupTarget": {"url": "/backups"},
    "CertificateSigningRequest": {
        "request": base64.b64encode(pki.make_csr("bob")[1]).decode(),
        "signerName": "kubernetes.io/kube-apiserver-client",
        "usages": ["client auth"],
    },
    "ClusterBackup": {"targetName": NAME},
    "ClaimRestore": {"snapshotName": NAME, "claimName": NAME},
    "ClaimSnapshot": {"claimName": NAME},
    "GroupRestore": {"groupName": NAME},
    "SnapshotGroup": {"claims": [{"name": NAME}]},
    "Sync": {"url": "https://git.test/stacks.git", "serviceAccount": f"default:{NAME}"},
    "CronJob": {"schedule": "@daily", "jobTemplate": {"spec": _JOB}},
    "ImagePull": {"workloadKind": "Deployment", "workloadName": NAME, "template": _TEMPLATE},
    "DaemonSet": {"selector": _SELECTOR, "template": _TEMPLATE},
    "HorizontalPodAutoscaler": {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": NAME},
        "maxReplicas": 2,
    },
    "Ingress": {"defaultBackend": {"service": {"name": NAME, "port": {"number": 80}}}},
    "IngressClass": {"controller": "example.com/ingress"},
    "Job": {**_JOB, "manualSelector": True, "selector": _SELECTOR},
    "LimitRange": {"limits": [{"type": "PersistentVolumeClaim", "max": {"storage": "2Gi"}}]},
    "Maintenance": {"action": "Reboot", "cancelled": True},
    "MutatingAdmissionPolicy": {**_POLICY, "mutations": [_MUTATION], "reinvocationPolicy": "Never"},
    "MutatingAdmissionPolicyBinding": {"policyName": NAME},
    "NetworkPolicy": {"podSelector": {}},
    "PersistentVolume": {**_STORAGE, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}},
    "PersistentVolumeClaim": {**_STORAGE, "resources": {"requests": {"storage": "1Gi"}}},
    "Pod": POD_SPEC,
    "PodDisruptionBudget": {"selector": _SELECTOR, "maxUnavailable": 1},
    "ReplicaSet": _WORKLOAD,
    "ReplicationController": {"template": _TEMPLATE},
    "Service": {"clusterIP": "None", "ports": [{"port": 80}]},
    "StatefulSet": {**_WORKLOAD, "serviceName": NAME},
    "ValidatingAdmissionPolicy": {**_POLICY, "validations": [{"expression": "true"}]},
    "ValidatingAdmissionPolicyBinding": {"policyName": NAME, "validationActions": ["Deny"]},
}
_FIELDS: dict[str, dict[str, Any]] = {
    **{kind: {"spec": spec} for kind, spec in _SPECS.items()},
    "ClusterRoleBinding": _BINDING,
    "ControllerRevision": {"revision": 1, "data": {}},
    "EndpointSlice": {"addressType": "IPv4"},
    "Event": {
        "involvedObject": {"kind": "Pod", "namespace": NAMESPACE, "name": NAME},
        "eventTime": "2026-01-01T00:00:00.000000Z",
        **dict.fromkeys(("reason", "action", "reportingComponent", "reportingInstance"), "test"),
        "type": "Normal",
    },
    # It is also the only service of a stack.
    "Deployment": {
        "metadata": {"name": NAME, "labels": {STACK_LABEL: NAME}, "annotations": {LAST_APPLIED: "{}"}},
        "spec": _WORKLOAD,
    },
    "LoadedImage": {
        "metadata": {"name": object_name("shop:1")},
        "spec": {
            "image": "shop:1",
            "archive": _DIGEST,
            "sizeBytes": 1,
            "platforms": [{"platform": "linux/amd64", "id": _DIGEST}],
        },
    },
    "PodTemplate": {"template": _TEMPLATE},
    "RoleBinding": _BINDING,
    "RuntimeClass": {"handler": "runc"},
    "StorageClass": {"provisioner": "example.com/disks"},
}


async def create_examples(admin: Https) -> None:
    for name in (NAMESPACE, OTHER_NAMESPACE):
        await created(admin, "/api/v1/namespaces", {"metadata": {"name": name}})
    await created(admin, "/api/v1/nodes", {"metadata": {"name": NODE}})
    await created(admin, "/apis/h9s.io/v1/clustersettings", {"metadata": {"name": "cluster"}})
    await define(admin)
    await created(admin, f"/apis/example.com/v1/namespaces/{NAMESPACE}/widgets", widget(NAME, size=1))
    for kind in KINDS:
        if kind.kind not in ("Namespace", *_NAMED_OTHERWISE):
            fields = _FIELDS.get(kind.kind, {})
            await created(admin, _collection(kind), {"metadata": {"name": NAME}, **fields})


def example_among(names: list[str]) -> str:
    """The name of the object that calls are about, if these are all of its kind."""
    return next((name for name in names if name in (NAME, NAMESPACE)), names[0])


def _collection(kind: Kind) -> str:
    version = f"/apis/{kind.api_version}" if kind.group else "/api/v1"
    return (
        f"{version}/namespaces/{NAMESPACE}/{kind.plural}" if kind.namespaced else f"{version}/{kind.plural}"
    )
