"""Merges the securityContext of a pod and a container. The functions are pure.

The container's settings override the pod's, as in Kubernetes. The runtime's defaults apply to all others.
"""

from __future__ import annotations

from typing import Literal

from h9s._pb import core_pb2, security_pb2
from h9s.api.stacks import stack_labels
from h9s.kubelet.containers import annotated
from h9s.kubelet.runtime.configs import Security

_MAX_ID_DIGITS = 10


def security_of(pod: core_pb2.Pod, container: core_pb2.Container) -> Security:
    """Return the container's security settings, merged with those of its pod."""
    shared, own = pod.spec.security_context, container.security_context
    capabilities = own.capabilities
    groups = [*shared.supplemental_groups]
    if shared.HasField("fs_group"):
        groups.append(shared.fs_group)
    return Security(
        user=_first("run_as_user", own, shared),
        group=_first("run_as_group", own, shared),
        named_user=annotated.value_of(pod, container, stack_labels.USER),
        named_groups=annotated.groups_of(pod, container),
        non_root=bool(_first("run_as_non_root", own, shared)),
        supplemental_groups=tuple(dict.fromkeys(groups)),
        privileged=own.privileged,
        read_only_root=own.read_only_root_filesystem,
        added_capabilities=tuple(name.removeprefix("CAP_") for name in capabilities.add),
        dropped_capabilities=tuple(name.removeprefix("CAP_") for name in capabilities.drop),
        no_new_privileges=own.HasField("allow_privilege_escalation") and not own.allow_privilege_escalation,
        seccomp=_profile(own if own.HasField("seccomp_profile") else shared, "seccomp_profile"),
        apparmor=_profile(own if own.HasField("app_armor_profile") else shared, "app_armor_profile"),
        selinux=_selinux(own if own.HasField("se_linux_options") else shared),
        unmasked_proc=own.proc_mount == "Unmasked",
    )


def non_root_problem(security: Security, image_user: str) -> str:
    """Return why a container with runAsNonRoot may not start, or "" if it may. `image_user` is the image's
    user as a name or number, optionally with `:group`, or empty."""
    if not security.non_root:
        return ""
    if security.user is not None:
        return "" if security.user else "runAsNonRoot is set, and runAsUser is 0, which is root"
    user = image_user.partition(":")[0]
    is_number = user.isascii() and user.isdecimal()
    if not user or (is_number and not user.strip("0")):
        return "runAsNonRoot is set, and the image runs as root"
    # Docker treats a number that is too large for a user id as a name, which may stand for root.
    if not is_number or len(user) > _MAX_ID_DIGITS or int(user) >= 2**31:
        return (
            f"runAsNonRoot is set, and the image names its user ({user}) without a number: it may be root. "
            "Set runAsUser"
        )
    return ""


def sysctls_of(pod: core_pb2.Pod) -> tuple[tuple[str, str], ...]:
    """Return the pod's sysctls."""
    return tuple((sysctl.name, sysctl.value) for sysctl in pod.spec.security_context.sysctls)


def _first(
    field: Literal["run_as_user", "run_as_group", "run_as_non_root"],
    own: security_pb2.SecurityContext,
    shared: security_pb2.PodSecurityContext,
) -> int | None:
    """Return the container's value of the field, or else the pod's, or None if neither sets it."""
    if own.HasField(field):
        return int(getattr(own, field))
    return int(getattr(shared, field)) if shared.HasField(field) else None


def _profile(context: security_pb2.SecurityContext | security_pb2.PodSecurityContext, field: str) -> str:
    profile = getattr(context, field)
    if profile.type == "Localhost":
        return str(profile.localhost_profile)
    return profile.type or "RuntimeDefault"


def _selinux(
    context: security_pb2.SecurityContext | security_pb2.PodSecurityContext,
) -> tuple[tuple[str, str], ...]:
    options = context.se_linux_options
    given = {"user": options.user, "role": options.role, "type": options.type, "level": options.level}
    return tuple((name, value) for name, value in given.items() if value)
