"""Where a service's pods may run: Swarm's constraints and preferences."""

from __future__ import annotations

import re

from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.api.volumes import host_folders
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.keys import Keys
from h9s.compose.project import Model
from h9s.syntax.suggestions import suggestion

_CONSTRAINT = re.compile(r"([\w./-]+)\s*(==|!=)\s*(\S.*)")
_HOSTNAME, _ARCHITECTURE = "kubernetes.io/hostname", "kubernetes.io/arch"
_LABELS = {
    "node.hostname": _HOSTNAME,
    "node.platform.os": "kubernetes.io/os",
    "node.platform.arch": _ARCHITECTURE,
}
_LABEL_PREFIXES = ("node.labels.", "engine.labels.")
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def convert_placement(service: Service) -> None:
    """Add affinity, spreading and tolerations to the pod."""
    keys, pod = service.deploy.section("placement"), service.pod
    terms = [term for text in keys.take("constraints", ()) if (term := _constraint(keys, text))]
    # A platform has the form OS/ARCHITECTURE[/VARIANT].
    if architecture := service.keys.take("platform", "").partition("/")[2].partition("/")[0]:
        terms.append(_requirement(_ARCHITECTURE, "==", architecture))
    affinity = pod.setdefault("affinity", {})
    if terms:
        affinity["nodeAffinity"] = {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": terms}]}}
    own = {"labelSelector": {"matchLabels": service.stack.selector(service.name)}}
    labels = [label for entry in keys.entries("preferences") if (label := _spread(entry))]
    pod["topologySpreadConstraints"] = [
        {"maxSkew": 1, "topologyKey": label, "whenUnsatisfiable": "ScheduleAnyway", **own}
        for label in dict.fromkeys(labels)
    ]
    max_per_node = keys.integer("max_replicas_per_node")
    if max_per_node == 1:
        affinity["podAntiAffinity"] = {REQUIRED: [on_machine_of(service.stack.selector(service.name))]}
    elif max_per_node:
        keys.note("max_replicas_per_node", "only 1 is enforced; replicas are spread over the machines")
    paths = sorted(
        data for data in service.written if data.startswith("/") and not host_folders.is_system_path(data)
    )
    is_placed = "constraints" in keys or service.local_volumes or service.deploy.peek("mode") == "global"
    # A single pod needs no warning, because the deploy ties it to the machine that has its folders.
    if paths and not is_placed and service.replicas > 1:
        text = "each machine has its own copy, and a new pod may start on any of them"
        service.keys.lose("volumes", f"{text}: use a named volume, or a placement constraint", about=paths[0])
    if service.local_volumes:
        # The pod stays on its machine when that fails, because no other machine has its data. A
        # replacement could only start there too, beside the old pod. The pods of a replicated volume are
        # moved in spite of this.
        pod["tolerations"] = [
            {"key": f"node.kubernetes.io/{state}", "operator": "Exists", "effect": "NoExecute"}
            for state in ("not-ready", "unreachable")
        ]


def on_machine_of(labels: dict[str, str]) -> Model:
    """Return the term of an affinity or anti-affinity to pods with these labels."""
    return {"labelSelector": {"matchLabels": labels}, "topologyKey": _HOSTNAME}


def _constraint(keys: Keys, text: str) -> Model | None:
    """Return a Swarm constraint as a requirement on node labels, or None if it is ignored with a warning."""
    found = _CONSTRAINT.fullmatch(text.strip())
    if not found:
        raise keys.error("constraints", f"{text!r} is not a constraint such as node.labels.disk == ssd")
    attribute, operator, value = found.groups()
    if attribute.lower() == "node.role":
        value = value.lower()
        if value not in ("manager", "worker"):
            raise keys.error("constraints", f"a node's role is manager or worker, not {value!r}")
        is_server = (value == "manager") == (operator == "==")
        return {"key": SERVER_LABEL, "operator": "Exists" if is_server else "DoesNotExist"}
    if attribute.lower() in ("node.id", "node.ip"):
        reason = "have no Swarm IDs" if attribute.lower() == "node.id" else "are not chosen by address"
        keys.lose("constraints", f"{text!r} is ignored: nodes {reason}; use node.hostname")
        return None
    return _requirement(_label(keys, "constraints", attribute), operator, value)


def _spread(keys: Keys) -> str:
    """Return the node label that a placement preference spreads by, or "" if it is ignored with a warning."""
    attribute = keys.take("spread", "")
    if attribute.lower().startswith(_LABEL_PREFIXES) or attribute in _LABELS:
        return _label(keys, "spread", attribute)
    keys.note("spread", "ignored, as in Swarm: it names no label")
    return ""


def _requirement(label: str, operator: str, value: str) -> Model:
    value = _ARCHITECTURES.get(value, value) if label == _ARCHITECTURE else value
    return {"key": label, "operator": "In" if operator == "==" else "NotIn", "values": [value]}


def _label(keys: Keys, key: str, attribute: str) -> str:
    """Return the node label for an attribute of Swarm. An unknown one is an error in the setting `key`."""
    for prefix in _LABEL_PREFIXES:
        if attribute.lower().startswith(prefix):
            return attribute[len(prefix) :]
    if attribute.lower() not in _LABELS:
        known = (*_LABELS, "node.role")
        raise keys.error(key, f"nodes have no attribute {attribute!r}{suggestion(attribute, known)}")
    return _LABELS[attribute.lower()]
