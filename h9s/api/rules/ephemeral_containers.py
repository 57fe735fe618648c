"""Rules for ephemeral containers. Only an update can add one to a pod, and it cannot be changed later."""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import container_errors
from h9s.api.workloads.pods import as_container
from h9s.errors import FieldCode, FieldError

_PATH = "spec.ephemeralContainers"
_NOT_ALLOWED = "must not be set for an ephemeral container"
#: These fields would change what the pod needs of its node or when the pod is ready, or they would make the
#: container run again.
_FORBIDDEN_FIELDS = frozenset(
    {
        "lifecycle",
        "livenessProbe",
        "ports",
        "readinessProbe",
        "resizePolicy",
        "restartPolicy",
        "restartPolicyRules",
        "startupProbe",
    }
)


def absent(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    """Check that the spec of a new pod or of a template has no ephemeral containers."""
    if not spec.ephemeral_containers:
        return []
    return check.error(
        f"{path}.ephemeralContainers", "must not be set: they can only be added to an existing pod"
    )


def update_errors(new: core_pb2.PodSpec, old: core_pb2.PodSpec) -> FieldErrors:
    """Return the errors of the ephemeral containers in an update.

    Their order may change, because a patch can insert one.
    """
    errors: FieldErrors = []
    for container in old.ephemeral_containers:
        if container not in new.ephemeral_containers:
            errors += check.error(
                _PATH, f"{container.name!r} cannot be changed or removed", FieldCode.IMMUTABLE
            )
    if not new.ephemeral_containers:
        return errors
    targets = {container.name for container in (*new.init_containers, *new.containers)}
    taken = set(targets)
    volumes = {volume.name for volume in new.volumes}
    for index, container in enumerate(new.ephemeral_containers):
        path = f"{_PATH}[{index}]"
        errors += container_errors(as_container(container), path, volumes)
        errors += _forbidden_field_errors(container, path)
        if container.name in taken:
            errors += check.error(f"{path}.name", f"duplicate value: {container.name!r}", FieldCode.DUPLICATE)
        taken.add(container.name)
        target = container.target_container_name
        if target and target not in targets:
            errors += check.error(f"{path}.targetContainerName", f"the pod has no container {target!r}")
    return errors


def _forbidden_field_errors(container: core_pb2.EphemeralContainer, path: str) -> FieldErrors:
    forbidden = [
        field.json_name for field, _ in container.ListFields() if field.json_name in _FORBIDDEN_FIELDS
    ]
    # Go clients always send `resources: {}`, so an empty value is accepted.
    if container.resources.ByteSize():
        forbidden.append("resources")
    for index, mount in enumerate(container.volume_mounts):
        if mount.sub_path:
            forbidden.append(f"volumeMounts[{index}].subPath")
        elif mount.sub_path_expr:
            forbidden.append(f"volumeMounts[{index}].subPathExpr")
    return [FieldError(f"{path}.{name}", _NOT_ALLOWED) for name in forbidden]
