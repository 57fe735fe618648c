"""Warnings about the spec of a pod or template."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice, pairwise

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.advice import values
from h9s.api.images.image_pins import has_claim
from h9s.api.rules.pod_volumes import item_paths
from h9s.api.scheduling.label_keys import pod_affinity_terms
from h9s.syntax.caches import bounded_cache

_APPLY_KEEPS_ONE = "and an apply may keep only one of them"


def pod_spec_advice(spec: core_pb2.PodSpec, path: str) -> tuple[str, ...]:
    """Return the warnings about a pod spec, at most `values.MAX_WARNINGS` of them.

    They are cached, because many objects have the same spec.
    """
    return _of_serialized(spec.SerializeToString(deterministic=True), path)


@bounded_cache(64)
def _of_serialized(serialized: bytes, path: str) -> tuple[str, ...]:
    spec = core_pb2.PodSpec.FromString(serialized)
    warnings = chain(
        _containers(spec, path), _placement(spec, path), _other_fields(spec, path), _volumes(spec, path)
    )
    if has_claim(spec):
        warnings = chain(warnings, pull_policy_advice(spec, path))
    return tuple(islice(warnings, values.MAX_WARNINGS))


def pull_policy_advice(spec: core_pb2.PodSpec, path: str) -> Iterator[str]:
    """Yield a warning for each container that may run another version of its image after any restart.

    The warning is meant for pods with a claim. Kubernetes has no such warning.
    """
    for field, containers in (("initContainers", spec.init_containers), ("containers", spec.containers)):
        for index, container in enumerate(containers):
            if container.image_pull_policy == "Always" and "@" not in container.image:
                yield (
                    f"{path}.{field}[{index}].imagePullPolicy: with Always, the default for the tag latest, "
                    f"any restart can run another version of {container.image} on the claim's data; "
                    "IfNotPresent keeps one version until you change or restart the workload"
                )


def _containers(spec: core_pb2.PodSpec, path: str) -> Iterator[str]:
    ports: list[tuple[str, core_pb2.ContainerPort]] = []
    for field, containers in (("initContainers", spec.init_containers), ("containers", spec.containers)):
        for index, container in enumerate(containers):
            place = f"{path}.{field}[{index}]"
            yield from values.fractional_bytes(container.resources, place)
            yield from _variables(container, place)
            ports += ((f"{place}.ports[{number}]", port) for number, port in enumerate(container.ports))
    for place, port in ports:
        if port.host_ip and not port.host_port:
            yield f"{place}: hostIP has no effect without hostPort"
    identities = ((port.container_port, port.protocol, port.host_port, port.host_ip) for _, port in ports)
    for index, first in values.repeated(identities):
        yield f"{ports[index][0]}: it is the same port as {ports[first][0]}"
    # A port without a name is represented by its path, so that it repeats no other.
    for index, first in values.repeated(port.name or place for place, port in ports):
        yield f"{ports[index][0]}: {ports[first][0]} has the same name, so Services will use that one"


def _variables(container: core_pb2.Container, path: str) -> Iterator[str]:
    for index, _ in values.repeated(variable.name for variable in container.env):
        variable = container.env[index]
        # A variable such as `PATH: $(PATH):/opt` repeats the name on purpose, to extend the earlier value.
        reference = f"$({variable.name})"
        extends_earlier = reference in variable.value and variable.value != reference
        if not extends_earlier:
            yield f"{path}.env[{index}]: it hides an earlier variable {variable.name!r}, {_APPLY_KEEPS_ONE}"


def _placement(spec: core_pb2.PodSpec, path: str) -> Iterator[str]:
    for key in sorted(spec.node_selector):
        yield from values.node_label(key, f"{path}.nodeSelector[{key}]", [spec.node_selector[key]])
    nodes = spec.affinity.node_affinity
    place = f"{path}.affinity.nodeAffinity"
    required = nodes.required_during_scheduling_ignored_during_execution
    yield from values.node_selector(required, f"{place}.requiredDuringSchedulingIgnoredDuringExecution")
    for index, each in enumerate(nodes.preferred_during_scheduling_ignored_during_execution):
        below = f"{place}.preferredDuringSchedulingIgnoredDuringExecution[{index}].preference"
        yield from values.node_preference(each.preference, below)
    for below, term in pod_affinity_terms(spec):
        if not term.HasField("label_selector"):
            yield f"{path}.affinity.{below}.labelSelector: without one, the term matches no pod"
    for index, constraint in enumerate(spec.topology_spread_constraints):
        place = f"{path}.topologySpreadConstraints[{index}]"
        yield from values.node_label(constraint.topology_key, f"{place}.topologyKey")
        if not constraint.HasField("label_selector"):
            yield f"{place}.labelSelector: without one, the constraint matches no pod"


def _other_fields(spec: core_pb2.PodSpec, path: str) -> Iterator[str]:
    if spec.termination_grace_period_seconds < 0:
        yield f"{path}.terminationGracePeriodSeconds: pods get 1 instead of a negative value"
    for index, secret in enumerate(spec.image_pull_secrets):
        if not secret.name:
            yield f"{path}.imagePullSecrets[{index}].name: it is empty, so the entry is skipped"
    for index, _ in values.repeated(secret.name for secret in spec.image_pull_secrets):
        yield f"{path}.imagePullSecrets[{index}].name: an earlier entry has the same name"
    for index, _ in values.repeated(alias.ip for alias in spec.host_aliases):
        yield f"{path}.hostAliases[{index}].ip: an earlier entry has the same address, {_APPLY_KEEPS_ONE}"
    for index, alias in enumerate(spec.host_aliases):
        yield from values.address(alias.ip, f"{path}.hostAliases[{index}].ip")
    for index, server in enumerate(spec.dns_config.nameservers):
        yield from values.address(server, f"{path}.dnsConfig.nameservers[{index}]")


def _volumes(spec: core_pb2.PodSpec, path: str) -> Iterator[str]:
    for index, volume in enumerate(spec.volumes):
        claim = volume.ephemeral.volume_claim_template.spec
        place = f"{path}.volumes[{index}]"
        yield from values.fractional_bytes(claim.resources, f"{place}.ephemeral.volumeClaimTemplate.spec")
        # After sorting, a path comes right before the paths that it contains.
        split_paths = sorted(file.rstrip("/").split("/") for file in _files(volume))
        for first, second in pairwise(split_paths):
            if second[: len(first)] == first:
                yield f"volume {volume.name!r}: {'/'.join(first)!r} and {'/'.join(second)!r} overlap"
        for number, source in enumerate(volume.projected.sources):
            if not source.ByteSize():
                yield f"volume {volume.name!r}: its source {number} is empty"


def _files(volume: volumes_pb2.Volume) -> Iterator[str]:
    yield from item_paths(volume)
    for source in volume.projected.sources:
        yield from item_paths(source)
        if source.HasField("service_account_token"):
            yield source.service_account_token.path
