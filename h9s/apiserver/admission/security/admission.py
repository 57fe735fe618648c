"""Applies the policy of each namespace to the objects of one transaction. Pure.

A policy has three Pod Security standards (`enforce`, `warn` and `audit`), and says whether the namespace is
confined. Throughout, `index` is the position of the object's operation in the Commit.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

from h9s._pb import api_pb2, config_pb2, core_pb2, networking_pb2, services_pb2, volumes_pb2
from h9s.api.access import oidc
from h9s.api.access.confinement import CONFINED
from h9s.api.details import Details, Fault
from h9s.api.ingress.auth_urls import judged_auth_annotations
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import controller_of, decode
from h9s.api.stacks import shared_networks
from h9s.api.volumes import host_folders
from h9s.api.workloads.pod_templates import template_of
from h9s.apiserver import errors
from h9s.apiserver.admission.security import confinement, networks, proxied_stacks
from h9s.apiserver.admission.security.confinement import INGRESS, SERVICE, Confinement, claims_of
from h9s.apiserver.admission.security.policy import (
    PREFIX,
    PRIVILEGED,
    Policy,
    Standard,
    overridden_labels,
    policy_errors,
    policy_of,
)
from h9s.apiserver.admission.security.standards import judged_annotations, violations
from h9s.apiserver.commit.draft import Draft
from h9s.apiserver.commit.object_metadata import NAMESPACE, POD
from h9s.errors import FieldCode, FieldError, ForbiddenError
from h9s.syntax.caches import bounded_cache

_EXPOSING = (networking_pb2.Ingress, services_pb2.Service)
_CLAIM = kind_of(volumes_pb2.PersistentVolumeClaim)
#: How many objects of each kind are checked when a namespace gets stricter. The leader is busy meanwhile.
_MAX_EXISTING = 200
_MAX_WARNINGS = 20
_MAX_PROBLEMS = 5
#: A warning must be short enough for an HTTP header.
_MAX_WARNING_LENGTH = 4096


class Security:
    """Applies the namespaces' policies to one transaction: it refuses objects, warns, and takes notes for the
    audit log."""

    def __init__(self, draft: Draft) -> None:
        self._keys = draft.keys
        self._warnings = draft.warnings
        self._annotations = draft.context.annotations
        self._caller = draft.context.caller
        self._cluster_level = draft.context.cluster_level
        self._is_dry_run = draft.context.dry_run

    def admit(self, new: ApiObject, old: ApiObject | None, index: int, *, is_whole: bool = True) -> None:
        """Check an object against the policy of its namespace. Raises ForbiddenError, and InvalidError for
        the labels of a namespace.

        `is_whole` is false if only a status, a scale or the owners are written. A namespace that is confined
        gets its list of shared networks, in place.
        """
        if isinstance(new, core_pb2.Pod):
            if not isinstance(old, core_pb2.Pod) or _runs_differently(new, old):
                self._admit_pod(new, index)
            self._admit_networks(new, old, index)
        elif isinstance(new, core_pb2.Namespace):
            self._admit_namespace(new, old, index)
        elif isinstance(new, config_pb2.Secret):
            if isinstance(old, config_pb2.Secret):
                _require_same_provider(new, old)
        elif isinstance(new, volumes_pb2.PersistentVolumeClaim):
            # A server's restore of a backup may have to put a folder on another node.
            if _host_folder(new) not in ("", _host_folder(old)) and not self._caller.is_machine_controller:
                self._admit_host_folder(new, index)
        elif isinstance(new, _EXPOSING):
            if not isinstance(old, _EXPOSING) or _exposes_differently(new, old):
                self._admit_exposing(new, old, index)
        elif is_whole and (template := template_of(new)) is not None:
            self._admit_workload(new, template, old, index)

    def _admit_workload(
        self, new: ApiObject, template: core_pb2.PodTemplateSpec, old: ApiObject | None, index: int
    ) -> None:
        """Warn about what the workload's pods will be refused for. Only joining a shared network is refused
        at once, so that a deploy does not replace running pods with ones that cannot start."""
        policy = _policy(self._keys.peek(NAMESPACE, "", new.metadata.namespace))
        self._audit_and_warn(policy, template, index)
        if not policy.is_confined:
            return
        # A controller only passes on the template of the owner, which has been admitted.
        if controller_of(new) is None:
            self._admit_networks(new, old, index)
        if problems := self._pod_problems(new, policy):
            self._warn(index, f"would violate {CONFINED}: {_listed(problems)}")

    def _admit_networks(self, new: ApiObject, old: ApiObject | None, index: int) -> None:
        """Raise ForbiddenError if the object joins a shared network that its namespace may not use. Only
        networks that are added count, so that an older pod or workload can still be changed."""
        added = shared_networks.joined_networks(new)
        if not added:
            return
        added -= shared_networks.joined_networks(old)
        if not added:
            return
        namespace = new.metadata.namespace
        policy = _policy(self._keys.read_object(NAMESPACE, "", namespace, index).value)
        if problem := self._network_problem(namespace, policy, added):
            raise _forbidden(new, f"{CONFINED}: {problem}")

    def _network_problem(self, namespace: str, policy: Policy, joined: set[str]) -> str:
        """Return why the namespace may not join all of these shared networks, or "" if it may."""
        if not policy.is_confined or not joined:
            return ""
        if policy.allowed_networks is not None:
            listed = list(policy.listed_networks)
            missing = joined - policy.allowed_networks
        elif self._cluster_level() >= shared_networks.LEVEL:
            # A namespace that an earlier release confined has no list of allowed networks. The upgrade has
            # ended, so the leader is about to list those in use, and only they are allowed.
            listed = networks.stored_networks(self._keys, namespace)
            missing = joined - set(listed)
        else:
            return ""
        return networks.not_listed(namespace, listed, missing) if missing else ""

    def _pod_problems(self, obj: ApiObject, policy: Policy) -> list[str]:
        """Return the rules of confinement that a pod, or the template of a workload, breaks."""
        pod = obj if isinstance(obj, core_pb2.Pod) else template_of(obj)
        problems = [] if pod is None else confinement.pod_problems(pod)
        joined = shared_networks.joined_networks(obj)
        if problem := self._network_problem(obj.metadata.namespace, policy, joined):
            problems.append(problem)
        return problems

    def _admit_pod(self, pod: core_pb2.Pod, index: int) -> None:
        policy = _policy(self._keys.read_object(NAMESPACE, "", pod.metadata.namespace, index).value)
        if policy.enforce.level != PRIVILEGED:
            self._audit(index, "enforce-policy", str(policy.enforce))
        self._audit_and_warn(policy, pod, index)
        if found := _violation_message(policy.enforce, pod):
            raise _forbidden(pod, found)
        if policy.is_confined and (problems := confinement.pod_problems(pod)):
            raise _forbidden(pod, f"{CONFINED}: {_listed(problems)}")

    def _admit_host_folder(self, claim: volumes_pb2.PersistentVolumeClaim, index: int) -> None:
        """Raise ForbiddenError for the claim of a host folder, unless its namespace is privileged. Pods and
        snapshots can read the folder through its claim, on whichever node that names."""
        policy = _policy(self._keys.read_object(NAMESPACE, "", claim.metadata.namespace, index).value)
        if policy.enforce.level != PRIVILEGED:
            raise _forbidden(claim, f'PodSecurity "{policy.enforce}": {_host_folder(claim)}')

    def _audit_and_warn(
        self, policy: Policy, pod: core_pb2.Pod | core_pb2.PodTemplateSpec, index: int
    ) -> None:
        if found := _violation_message(policy.audit, pod):
            self._audit(index, "audit-violations", f"would violate {found}")
        # A pod that violates the enforced standard is refused, so it needs no warning about that one.
        is_enforced = isinstance(pod, core_pb2.Pod) and policy.warn == policy.enforce
        if not is_enforced and (found := _violation_message(policy.warn, pod)):
            self._warn(index, f"would violate {found}")

    def _admit_exposing(
        self, new: networking_pb2.Ingress | services_pb2.Service, old: ApiObject | None, index: int
    ) -> None:
        name = new.metadata.namespace
        own = self._keys.read_object(NAMESPACE, "", name, index)
        if not _policy(own.value).is_confined:
            return
        policies = self._policies()
        if problems := _listed(Confinement(self._keys, name, policies).problems(new)):
            raise _forbidden(new, f"{CONFINED}: {problems}")
        if claims_of(new) - claims_of(old):
            # Two confined namespaces must not take the same host or port at the same time. Each transaction
            # writes its own Namespace and guards the others, so the second one is built again.
            own.always_write = True
            for other in policies:
                if policies[other].is_confined:
                    self._keys.read_object(NAMESPACE, "", other, index)

    def _policies(self) -> dict[str, Policy]:
        found = self._keys.scan_unguarded(NAMESPACE, "")
        return {key.rpartition("/")[2]: _policy(value) for key, value in found}

    def _admit_namespace(self, new: core_pb2.Namespace, old: ApiObject | None, index: int) -> None:
        name, before = new.metadata.name, (old or core_pb2.Namespace()).metadata
        # Invalid labels that are stored already do not block an update.
        known = list(policy_errors(before))
        if problems := [each for each in policy_errors(new.metadata) if each not in known]:
            raise errors.invalid(NAMESPACE, name, problems)
        if warning := networks.keep_list(new.metadata, before):
            self._warn(index, warning)
        for label in sorted({*overridden_labels(new.metadata)} - {*overridden_labels(before)}):
            self._warn(index, f"the label {label} has no effect while the namespace has {CONFINED}=true")
        policy = policy_of(new.metadata)
        # A dry run is the way to ask what breaks the rules of a namespace that is confined already.
        earlier = Policy() if self._is_dry_run and policy.is_confined else policy_of(before)
        standard, earlier_standard = policy.enforce, earlier.enforce
        # Existing objects are never removed. If the rules may have become stricter, the caller is told of
        # those that break them.
        if standard.level != PRIVILEGED and (
            standard.level > earlier_standard.level or standard.version != earlier_standard.version
        ):
            self._warn(index, *self._existing_host_folders(name), *self._existing_pods(name, standard))
        has_changed = (
            policy.hosts != earlier.hosts
            or policy.auth_urls != earlier.auth_urls
            or policy.allowed_networks != earlier.allowed_networks
        )
        if policy.is_confined and (not earlier.is_confined or has_changed):
            self._warn(index, *self._existing_unconfined(name, policy))
        if policy.is_confined and not earlier.is_confined:
            self._warn(index, *proxied_stacks.lost_routes(self._keys, name))

    def _existing_host_folders(self, namespace: str) -> Iterator[str]:
        for _, value in sorted(self._keys.scan_unguarded(_CLAIM, namespace))[:_MAX_EXISTING]:
            claim = volumes_pb2.PersistentVolumeClaim.FromString(value)
            if folder := _host_folder(claim):
                yield f'existing {_CLAIM.singular} "{claim.metadata.name}" lets the namespace read {folder}'

    def _existing_pods(self, namespace: str, standard: Standard) -> Iterator[str]:
        stored = sorted(self._keys.scan_unguarded(POD, namespace))
        if len(stored) > _MAX_EXISTING:
            yield (
                f"new PodSecurity enforce level only checked against the first {_MAX_EXISTING} of "
                f"{len(stored)} existing pods"
            )
        names = defaultdict[str, list[str]](list)
        for _, value in stored[:_MAX_EXISTING]:
            pod = core_pb2.Pod.FromString(value)
            if found := violations(standard, pod.metadata.annotations, pod.spec):
                names[", ".join(each.reason for each in found)].append(pod.metadata.name)
        if names:
            yield (
                f'existing pods in namespace "{namespace}" violate the new PodSecurity enforce level '
                f'"{standard}"'
            )
        for reasons, (first, *others) in names.items():
            noun = "pod" if len(others) == 1 else "pods"
            more = f" (and {len(others)} other {noun})" if others else ""
            yield f"{first}{more}: {reasons}"

    def _existing_unconfined(self, namespace: str, policy: Policy) -> Iterator[str]:
        rules = Confinement(self._keys, namespace, self._policies() | {namespace: policy})
        for kind in (INGRESS, SERVICE, *shared_networks.JOINING_KINDS):
            stored = sorted(self._keys.scan_unguarded(kind, namespace))
            if len(stored) > _MAX_EXISTING:
                yield f"{CONFINED} only checked against the first {_MAX_EXISTING} existing {kind.plural}"
            for _, value in stored[:_MAX_EXISTING]:
                obj: Any = decode(kind, value, 0)
                if isinstance(obj, _EXPOSING):
                    problems = _listed(rules.problems(obj))
                elif kind is POD:
                    problems = _listed(self._pod_problems(obj, policy))
                elif controller_of(obj) is None:
                    # A workload may have no pod to judge, as in a stopped stack or between two runs of a job.
                    problems = _listed([*_template_problems(obj, policy), *self._pod_problems(obj, policy)])
                else:
                    continue
                if problems:
                    yield f'existing {kind.singular} "{obj.metadata.name}" violates {CONFINED}: {problems}'

    def _audit(self, index: int, name: str, text: str) -> None:
        if self._annotations is not None:
            self._annotations.setdefault(index, {})[PREFIX + name] = text

    def _warn(self, index: int, *messages: str) -> None:
        if len(messages) > _MAX_WARNINGS:
            messages = (*messages[:_MAX_WARNINGS], f"and {len(messages) - _MAX_WARNINGS} more")
        self._warnings += (
            api_pb2.Warning(operation=index, message=each[:_MAX_WARNING_LENGTH]) for each in messages
        )


@bounded_cache(4096)
def _policy(namespace: bytes | None) -> Policy:
    """Return the policy of a Namespace in its stored form. None is read as a Namespace without labels."""
    return policy_of(core_pb2.Namespace.FromString(namespace or b"").metadata)


def _violation_message(standard: Standard, pod: core_pb2.Pod | core_pb2.PodTemplateSpec) -> str:
    """Return the message that says how the pod violates the standard, or "" if it does not."""
    if standard.level == PRIVILEGED:
        return ""
    found = violations(standard, pod.metadata.annotations, pod.spec)
    return f'PodSecurity "{standard}": {", ".join(map(str, found))}' if found else ""


def _template_problems(workload: ApiObject, policy: Policy) -> list[str]:
    """Return how the next pods of a workload violate the enforced standard. The standards name only the
    volumes of the host, so this also names their paths, by which the author of a Compose file knows them."""
    template = template_of(workload)
    if template is None:
        return []
    paths = sorted({each.host_path.path for each in template.spec.volumes if each.HasField("host_path")})
    problems = [f"it mounts {', '.join(paths)} from the machine"] if paths else []
    found = violations(policy.enforce, template.metadata.annotations, template.spec)
    return problems + [str(each) for each in found]


def _host_folder(claim: ApiObject | None) -> str:
    """Return the folder and the node that a stack's claim gives access to; "" for other claims."""
    if not (isinstance(claim, volumes_pb2.PersistentVolumeClaim) and host_folders.is_tie(claim)):
        return ""
    node = host_folders.node_of(claim)
    return f"the hostPath {host_folders.folder_of(claim)}" + (f" of node {node}" if node else "")


def _require_same_provider(new: config_pb2.Secret, old: config_pb2.Secret) -> None:
    """Raise InvalidError if the Secret with the setting of OpenID Connect is changed in place. Sessions are
    bound to the uid of the setting, so they would outlast such a change."""
    is_setting = (new.metadata.namespace, new.metadata.name) == (oidc.NAMESPACE, oidc.SECRET_NAME)
    if is_setting and new.data != old.data:
        problem = "cannot be changed in place: use `howbectl oidc set`, or delete and create the Secret"
        raise errors.invalid(
            kind_of(new), oidc.SECRET_NAME, [FieldError("data", problem, FieldCode.IMMUTABLE)]
        )


def _runs_differently(new: core_pb2.Pod, old: core_pb2.Pod) -> bool:
    """Return whether an update changes the pod's images, or an annotation that the policy judges. Other
    updates pass, so that a pod from before the policy can still be bound, labelled and released."""
    return (
        _images(new) != _images(old)
        or judged_annotations(new.metadata.annotations) != judged_annotations(old.metadata.annotations)
        or confinement.name_server_annotations(new) != confinement.name_server_annotations(old)
        or confinement.docker_socket_annotations(new) != confinement.docker_socket_annotations(old)
    )


def _exposes_differently(
    new: networking_pb2.Ingress | services_pb2.Service, old: networking_pb2.Ingress | services_pb2.Service
) -> bool:
    return (
        new.spec != old.spec
        or claims_of(new) != claims_of(old)
        or judged_auth_annotations(new.metadata) != judged_auth_annotations(old.metadata)
    )


def _images(pod: core_pb2.Pod) -> list[str]:
    spec = pod.spec
    return [
        each.image
        for part in (spec.init_containers, spec.containers, spec.ephemeral_containers)
        for each in part
    ]


def _listed(problems: Iterable[str]) -> str:
    return "; ".join(itertools.islice(problems, _MAX_PROBLEMS))


def _forbidden(obj: ApiObject, what: str) -> ForbiddenError:
    error = errors.forbidden(f'{kind_of(obj).resource} "{obj.metadata.name}"', f"violates {what}")
    return Details(Fault.NOT_ADMITTED, "Namespace", obj.metadata.namespace).attach_to(error)
