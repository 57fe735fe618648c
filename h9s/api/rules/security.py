"""Rules for the security contexts of pods and containers.

`check.recent` marks the errors of a rule that earlier releases did not have. Such an error does not refuse an
update if the stored object has it too.
"""

from __future__ import annotations

import re

from h9s._pb import security_pb2
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.errors import FieldCode
from h9s.syntax.names import MAX_SUBDOMAIN

_MAX_ID = 2**31 - 1
_PROFILE_TYPES = ("Unconfined", "RuntimeDefault", "Localhost")
_SYSCTL = re.compile(r"[a-z0-9](?:[-_a-z0-9]*[a-z0-9])?(?:[./][a-z0-9](?:[-_a-z0-9]*[a-z0-9])?)*", re.I)


def pod_security_errors(context: security_pb2.PodSecurityContext, path: str) -> FieldErrors:
    """Return the errors in a pod's security context."""
    errors = _identity_errors(context, path)
    errors += check.between(f"{path}.fsGroup", context.fs_group, 0, _MAX_ID)
    for index, group in enumerate(context.supplemental_groups):
        errors += check.between(f"{path}.supplementalGroups[{index}]", group, 0, _MAX_ID)
    policy = context.fs_group_change_policy
    errors += check.enum(f"{path}.fsGroupChangePolicy", policy, ("", "Always", "OnRootMismatch"))
    policy = context.supplemental_groups_policy
    errors += check.enum(f"{path}.supplementalGroupsPolicy", policy, ("", "Merge", "Strict"))
    policy = context.se_linux_change_policy
    errors += check.enum(f"{path}.seLinuxChangePolicy", policy, ("", "MountOption", "Recursive"))
    seen: set[str] = set()
    for index, sysctl in enumerate(context.sysctls):
        place = f"{path}.sysctls[{index}].name"
        if not _SYSCTL.fullmatch(sysctl.name):
            message = f"{sysctl.name!r} is not a name such as net.core.somaxconn"
            errors += check.required(place, sysctl.name) or check.error(place, message)
        elif sysctl.name != sysctl.name.lower() or len(sysctl.name) > MAX_SUBDOMAIN:
            errors += check.recent(
                check.error(place, f"must be in lower case, at most {MAX_SUBDOMAIN} characters")
            )
        elif sysctl.name in seen:
            errors += check.error(place, f"duplicate value: {sysctl.name!r}", FieldCode.DUPLICATE)
        seen.add(sysctl.name)
    return errors


def security_errors(context: security_pb2.SecurityContext, path: str) -> FieldErrors:
    """Return the errors in a container's security context."""
    errors = _identity_errors(context, path)
    errors += check.enum(f"{path}.procMount", context.proc_mount, ("", "Default", "Unmasked"))
    if context.HasField("allow_privilege_escalation") and not context.allow_privilege_escalation:
        place = f"{path}.allowPrivilegeEscalation"
        if context.privileged:
            errors += check.error(place, "cannot be false where privileged is true")
        # Like Kubernetes, refuse only the spelling with "CAP_". Published manifests add "SYS_ADMIN" in this
        # case, and they must stay valid.
        if "CAP_SYS_ADMIN" in context.capabilities.add:
            errors += check.error(place, "cannot be false where the capability CAP_SYS_ADMIN is added")
    return errors


def _identity_errors(
    context: security_pb2.PodSecurityContext | security_pb2.SecurityContext, path: str
) -> FieldErrors:
    errors = check.between(f"{path}.runAsUser", context.run_as_user, 0, _MAX_ID)
    errors += check.between(f"{path}.runAsGroup", context.run_as_group, 0, _MAX_ID)
    if context.HasField("seccomp_profile"):
        errors += _profile_errors(context.seccomp_profile, f"{path}.seccompProfile")
    if context.HasField("app_armor_profile"):
        errors += _profile_errors(context.app_armor_profile, f"{path}.appArmorProfile")
    return errors


def _profile_errors(
    profile: security_pb2.SeccompProfile | security_pb2.AppArmorProfile, path: str
) -> FieldErrors:
    errors = check.enum(f"{path}.type", profile.type, _PROFILE_TYPES)
    if profile.type == "Localhost" and not profile.localhost_profile:
        errors += check.error(f"{path}.localhostProfile", "required with Localhost", FieldCode.REQUIRED)
    elif profile.type != "Localhost" and profile.localhost_profile:
        errors += check.error(f"{path}.localhostProfile", "may only be set with Localhost")
    elif isinstance(profile, security_pb2.SeccompProfile):
        file = profile.localhost_profile
        errors += check.recent(check.relative_path(f"{path}.localhostProfile", file, needed=False))
    return errors
