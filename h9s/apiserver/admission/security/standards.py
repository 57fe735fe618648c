"""The Pod Security Standards, in the words and order of Kubernetes 1.34. Pure.

Kubernetes asks less of a pod with `os.name: windows`. Here such a pod would run on Linux, so it is judged
like any other. A `version` in this module is a minor version of Kubernetes, such as 34 for 1.34.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from h9s._pb import core_pb2
from h9s.apiserver.admission.security import docker_settings
from h9s.apiserver.admission.security.policy import BASELINE, PRIVILEGED, RESTRICTED, Standard

_CAPABILITIES = frozenset(
    "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID "  # noqa: SIM905
    "SYS_CHROOT".split()
)
#: The allowed sysctls, each with the first version that allows it.
_SYSCTLS = {
    "kernel.shm_rmid_forced": 0,
    **{
        f"net.ipv4.{name}": version
        for version, names in (
            (0, "ip_local_port_range ip_unprivileged_port_start ping_group_range tcp_syncookies"),
            (27, "ip_local_reserved_ports"),
            (29, "tcp_fin_timeout tcp_keepalive_intvl tcp_keepalive_probes tcp_keepalive_time"),
            (32, "tcp_rmem tcp_wmem"),
        )
        for name in names.split()
    },
}
#: The allowed SELinux types, each with the first version that allows it.
_SELINUX_TYPES = {
    "": 0,
    "container_t": 0,
    "container_init_t": 0,
    "container_kvm_t": 0,
    "container_engine_t": 31,
}
_APPARMOR = "container.apparmor.security.beta.kubernetes.io/"
_SECCOMP_OF_POD = "seccomp.security.alpha.kubernetes.io/pod"
_SECCOMP = "container.seccomp.security.alpha.kubernetes.io/"


class Violation(NamedTuple):
    """A rule that a pod breaks, and where."""

    reason: str
    detail: str

    def __str__(self) -> str:
        return f"{self.reason} ({self.detail})"


def violations(standard: Standard, annotations: Mapping[str, str], spec: core_pb2.PodSpec) -> list[Violation]:
    """Return what a pod, or a template for one, does against the standard."""
    if standard.level == PRIVILEGED:
        return []
    pod = _Pod(annotations, spec, standard)
    found = [*_baseline(pod), *(_restricted(pod) if standard.level == RESTRICTED else ())]
    found += (Violation(*each) for each in docker_settings.violations(annotations, standard.level))
    return [each for each in found if each.detail]


def judged_annotations(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return the annotations on which `violations` depends."""
    return {
        key: value
        for key, value in annotations.items()
        if key.startswith((_APPARMOR, _SECCOMP, _SECCOMP_OF_POD)) or docker_settings.is_judged(key)
    }


class _Pod:
    """Answers the questions about a pod that the rules have in common."""

    def __init__(self, annotations: Mapping[str, str], spec: core_pb2.PodSpec, standard: Standard) -> None:
        self.annotations, self.spec, self.version = annotations, spec, standard.version
        self.is_baseline = standard.level == BASELINE
        self.containers: list[Any] = [*spec.init_containers, *spec.containers, *spec.ephemeral_containers]

    def values(self, of: Callable[[Any], Iterable[str]], *, with_pod: bool = False) -> tuple[str, list[str]]:
        """Return who has something, as in `pod and container "web"`, and what they have, sorted. `of` is
        called with each container, and with the spec too if `with_pod` is set."""
        own = [*of(self.spec)] if with_pod else []
        found = {each.name: values for each in self.containers if (values := [*of(each)])}
        who = _joined(" and ", "pod" if own else "", _named("container", found))
        return who, sorted(set(own).union(*found.values()))

    def who(self, test: Callable[[Any], bool], says: str, *, with_pod: bool = False) -> str:
        """Return a sentence about the containers whose security context meets the test; "" if there are
        none."""
        is_pod = with_pod and test(self.spec.security_context)
        names = dict.fromkeys(each.name for each in self.containers if test(each.security_context))
        who = _joined(" and ", "pod" if is_pod else "", _named("container", names))
        return f"{who} {says}" if who else ""

    def lacking(self, field: str, says: str) -> str:
        """Return a sentence about the containers that do not set the field; "" if the pod sets it for all."""
        is_shared = self.spec.security_context.HasField(field)  # type: ignore[arg-type]
        who = self.who(lambda context: not is_shared and not context.HasField(field), says)
        return f"pod or {who}" if who else ""


def _baseline(pod: _Pod) -> Iterator[Violation]:
    """Yield the violations of the level baseline. Like `_restricted`, this may also yield a Violation with an
    empty detail for a rule that the pod keeps. `violations` drops those."""
    spec = pod.spec
    yield _apparmor(pod)
    # Rules under `is_baseline` are skipped at the level restricted, which has a stricter rule for the same.
    if pod.is_baseline or pod.version < 22:
        yield Violation("non-default capabilities", _added_capabilities(pod, _CAPABILITIES))
    shared = {"hostNetwork": spec.host_network, "hostPID": spec.host_pid, "hostIPC": spec.host_ipc}
    yield Violation("host namespaces", ", ".join(f"{name}=true" for name in shared if shared[name]))
    if pod.is_baseline:
        volumes = [each.name for each in spec.volumes if each.HasField("host_path")]
        yield Violation("hostPath volumes", _named("volume", volumes))
    who, ports = pod.values(lambda each: (str(port.host_port) for port in each.ports if port.host_port))
    if who:
        yield Violation("hostPort", f"{_use(who)} {_plural('hostPort', ports)} {', '.join(ports)}")
    if pod.version >= 34:
        who, hosts = pod.values(_probed_hosts)
        reason = "probe or lifecycle host"
        if who:
            yield Violation(reason, f"{_use(who)} {_named(reason, hosts)}")
    says = "must not set securityContext.privileged=true"
    yield Violation("privileged", pod.who(lambda context: context.privileged, says))
    says = 'must not set securityContext.procMount to "Unmasked"'
    yield Violation("procMount", pod.who(lambda context: context.proc_mount == "Unmasked", says))
    yield Violation("seLinuxOptions", _selinux(pod))
    if pod.version < 19:
        keys = (_SECCOMP_OF_POD, *(_SECCOMP + each.name for each in pod.containers))
        found = _forbidden_profiles(pod, keys, "runtime/default", "docker/default")
        if found:
            yield Violation("seccompProfile", f"forbidden {_plural('annotation', found)} {', '.join(found)}")
    elif pod.is_baseline:
        yield Violation("seccompProfile", _without_seccomp(pod))
    names = (each.name for each in spec.security_context.sysctls)
    yield Violation(
        "forbidden sysctls", ", ".join(name for name in names if not _is_allowed(_SYSCTLS, name, pod))
    )


def _restricted(pod: _Pod) -> Iterator[Violation]:
    if pod.version >= 8:
        says = "must set securityContext.allowPrivilegeEscalation=false"
        who = pod.who(lambda context: not _is(context, "allow_privilege_escalation", False), says)
        yield Violation("allowPrivilegeEscalation != false", who)
    if pod.version >= 22:
        says = 'must set securityContext.capabilities.drop=["ALL"]'
        who = pod.who(lambda context: "ALL" not in context.capabilities.drop, says)
        added = _added_capabilities(pod, {"NET_BIND_SERVICE"})
        yield Violation("unrestricted capabilities", _joined("; ", who, added))
    types = {
        each.name: "nfs" if each.HasField("nfs") else "hostPath"
        for each in pod.spec.volumes
        if each.HasField("nfs") or each.HasField("host_path")
    }
    who = _named("volume", types)
    used = _named("restricted volume type", sorted(set(types.values())))
    if who:
        yield Violation("restricted volume types", f"{_use(who)} {used}")
    says = "must not set securityContext.runAsNonRoot=false"
    who = pod.who(lambda context: _is(context, "run_as_non_root", False), says, with_pod=True)
    who = who or pod.lacking("run_as_non_root", "must set securityContext.runAsNonRoot=true")
    yield Violation("runAsNonRoot != true", who)
    if pod.version >= 23:
        who = pod.who(
            lambda context: _is(context, "run_as_user", 0), "must not set runAsUser=0", with_pod=True
        )
        yield Violation("runAsUser=0", who)
    if pod.version >= 19:
        says = 'must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost"'
        yield Violation("seccompProfile", _without_seccomp(pod) or pod.lacking("seccomp_profile", says))


def _apparmor(pod: _Pod) -> Violation:
    def forbidden(owner: Any) -> Iterator[str]:
        if _is_unconfined(owner.security_context.app_armor_profile):
            yield "Unconfined"

    who, types = pod.values(forbidden, with_pod=True)
    keys = (key for key in pod.annotations if key.startswith(_APPARMOR))
    annotated = _forbidden_profiles(pod, keys, "runtime/default", "")
    if annotated:
        who = _joined(" and ", who, _plural("annotation", annotated))
        types += annotated
    detail = f"{who} must not set AppArmor profile type to {_quoted(types)}" if who else ""
    return Violation(_plural("forbidden AppArmor profile", types), detail)


def _forbidden_profiles(pod: _Pod, keys: Iterable[str], *allowed: str) -> list[str]:
    values = ((key, pod.annotations[key]) for key in keys if key in pod.annotations)
    return sorted(
        f"{key}={json.dumps(value)}"
        for key, value in values
        if value not in allowed and not value.startswith("localhost/")
    )


def _without_seccomp(pod: _Pod) -> str:
    """Return a sentence about who explicitly turns seccomp off; "" if nobody does."""
    says = 'must not set securityContext.seccompProfile.type to "Unconfined"'
    return pod.who(lambda context: _is_unconfined(context.seccomp_profile), says, with_pod=True)


def _is_unconfined(profile: Any) -> bool:
    # To Docker, a profile with the name "unconfined" means no profile at all.
    return "unconfined" in (profile.type.lower(), profile.localhost_profile.lower())


def _added_capabilities(pod: _Pod, allowed: Collection[str]) -> str:
    who, added = pod.values(
        lambda each: (name for name in each.security_context.capabilities.add if name not in allowed)
    )
    return f"{who} must not include {_quoted(added)} in securityContext.capabilities.add" if who else ""


def _probed_hosts(container: Any) -> Iterator[str]:
    probes = (container.liveness_probe, container.readiness_probe, container.startup_probe)
    for each in (*probes, container.lifecycle.post_start, container.lifecycle.pre_stop):
        yield from filter(None, (each.http_get.host, each.tcp_socket.host))


def _selinux(pod: _Pod) -> str:
    def forbidden(owner: Any) -> Iterator[str]:
        options = owner.security_context.se_linux_options
        if not _is_allowed(_SELINUX_TYPES, options.type, pod):
            yield f"type {options.type}"
        yield from (name for name in ("user", "role") if getattr(options, name))

    who, found = pod.values(forbidden, with_pod=True)
    if not who:
        return ""
    types = _named("type", [each.removeprefix("type ") for each in found if each.startswith("type ")])
    others = (f"{name} may not be set" for name in ("user", "role") if name in found)
    return f"{who} set forbidden securityContext.seLinuxOptions: {_joined('; ', types, *others)}"


def _is_allowed(allowed_since: Mapping[str, int], name: str, pod: _Pod) -> bool:
    """Return whether the version by which the pod is judged allows this name."""
    return name in allowed_since and allowed_since[name] <= pod.version


def _is(context: Any, field: str, value: int) -> bool:
    """Return whether the field of a security context is explicitly set to this value."""
    return bool(context.HasField(field) and getattr(context, field) == value)


def _named(noun: str, names: Collection[str]) -> str:
    return f"{_plural(noun, names)} {_quoted(names)}" if names else ""


def _plural(noun: str, items: Collection[str]) -> str:
    return noun if len(items) == 1 else f"{noun}s"


def _use(who: str) -> str:
    """Add the verb to a subject: `container "a" uses`, but `containers "a", "b" use`."""
    return f"{who} {'use' if who.partition(' ')[0].endswith('s') else 'uses'}"


def _quoted(names: Iterable[str]) -> str:
    return ", ".join(f'"{name}"' for name in names)


def _joined(separator: str, *parts: str) -> str:
    return separator.join(filter(None, parts))
