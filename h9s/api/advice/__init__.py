"""Kubernetes' warnings about valid objects that probably do not say what their writer means. Pure.

They never refuse a write, not even a strict one. Each begins with the path that Kubernetes names. The
warnings in `add_ons` are h9s' own.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import singledispatch
from itertools import chain, islice
from typing import Any

from h9s._pb import apps_pb2, batch_pb2, config_pb2, core_pb2, networking_pb2, services_pb2, volumes_pb2
from h9s.api.advice import values
from h9s.api.advice.add_ons import add_on_advice
from h9s.api.advice.pods import pod_spec_advice, pull_policy_advice
from h9s.api.images.image_pins import has_claim
from h9s.api.kinds import ApiObject
from h9s.api.network.replacements import HOLD_CONNECTIONS
from h9s.api.network.services import HEADLESS
from h9s.api.objects import controller_of
from h9s.api.volumes import replication
from h9s.syntax import names
from h9s.syntax.suggestions import suggestion

_MAX_LENGTH = 512


def advice_for(new: ApiObject, old: ApiObject | None) -> list[str]:
    """Return the warnings about `new` that did not apply to `old`, at most `values.MAX_WARNINGS`.

    An object that a controller has made gets no warnings.
    """
    if controller_of(new) is not None:
        return []
    warnings = _first_warnings(new)
    known = _first_warnings(old) if warnings and old is not None else ()
    return [each[:_MAX_LENGTH] for each in warnings if each not in known]


def _first_warnings(obj: ApiObject) -> list[str]:
    return list(islice(chain(_advice(obj), add_on_advice(obj)), values.MAX_WARNINGS))


@singledispatch
def _advice(_message: Any) -> Iterator[str]:
    """Yield the warnings about an object. The functions below are registered for the kinds that have any."""
    return iter(())


@_advice.register
def _of_pod(pod: core_pb2.Pod) -> Iterator[str]:
    yield from _host_name(pod.metadata.name)
    yield from pod_spec_advice(pod.spec, "spec")


@_advice.register
def _of_pod_template(template: core_pb2.PodTemplate) -> Iterator[str]:
    yield from pod_spec_advice(template.template.spec, "template.spec")


@_advice.register
def _of_workload(
    workload: apps_pb2.Deployment | apps_pb2.ReplicaSet | apps_pb2.ReplicationController | batch_pb2.Job,
) -> Iterator[str]:
    yield from _host_name(workload.metadata.name)
    yield from pod_spec_advice(workload.spec.template.spec, "spec.template.spec")


@_advice.register
def _of_daemon_set(daemon_set: apps_pb2.DaemonSet) -> Iterator[str]:
    yield from pod_spec_advice(daemon_set.spec.template.spec, "spec.template.spec")


@_advice.register
def _of_stateful_set(stateful_set: apps_pb2.StatefulSet) -> Iterator[str]:
    yield from pod_spec_advice(stateful_set.spec.template.spec, "spec.template.spec")
    # The pods also get claims from the claim templates. If the pod template has a claim itself, the warning
    # has been given above.
    if stateful_set.spec.volume_claim_templates and not has_claim(stateful_set.spec.template.spec):
        yield from pull_policy_advice(stateful_set.spec.template.spec, "spec.template.spec")
    for index, claim in enumerate(stateful_set.spec.volume_claim_templates):
        yield from values.fractional_bytes(claim.spec.resources, f"spec.volumeClaimTemplates[{index}].spec")


@_advice.register
def _of_cron_job(cron_job: batch_pb2.CronJob) -> Iterator[str]:
    yield from _host_name(cron_job.metadata.name)
    spec = cron_job.spec.job_template.spec.template.spec
    yield from pod_spec_advice(spec, "spec.jobTemplate.spec.template.spec")


def _host_name(name: str) -> Iterator[str]:
    if "." in name or len(name) > names.MAX_LABEL:
        yield "metadata.name: it becomes part of a pod's host name, so it should be short and have no '.'"


@_advice.register
def _of_claim(claim: volumes_pb2.PersistentVolumeClaim) -> Iterator[str]:
    yield from values.fractional_bytes(claim.spec.resources, "spec")


@_advice.register
def _of_volume(volume: volumes_pb2.PersistentVolume) -> Iterator[str]:
    if volume.spec.persistent_volume_reclaim_policy == "Recycle":
        yield (
            "spec.persistentVolumeReclaimPolicy: Recycle is deprecated; let a StorageClass provision the "
            "volumes"
        )
    yield from values.node_selector(volume.spec.node_affinity.required, "spec.nodeAffinity.required")


@_advice.register
def _of_storage_class(storage_class: volumes_pb2.StorageClass) -> Iterator[str]:
    known = (replication.PROMOTE_AFTER, replication.REPLACE_AFTER, replication.RESYNC_RATE)
    yield from _mistyped_annotations(storage_class, known)


def _mistyped_annotations(obj: ApiObject, known: tuple[str, ...]) -> Iterator[str]:
    # Nothing else would show a mistyped key before the outage for which it was meant.
    for key in sorted(obj.metadata.annotations):
        if key not in known and (hint := suggestion(key, known)):
            yield f"metadata.annotations[{key}]: it has no effect{hint}"


@_advice.register
def _of_secret(secret: config_pb2.Secret) -> Iterator[str]:
    if secret.type != "kubernetes.io/tls":
        return
    # Parsing a private key would take the leader too long, so only the PEM markers are checked.
    for key, marker in (("tls.crt", b"CERTIFICATE-----"), ("tls.key", b"PRIVATE KEY-----")):
        content = secret.data.get(key)
        if content and marker not in content:
            yield f"tls: {key} is not in PEM format"
            return


@_advice.register
def _of_account(account: config_pb2.ServiceAccount) -> Iterator[str]:
    key = "kubernetes.io/enforce-mountable-secrets"
    if key in account.metadata.annotations:
        yield f"metadata.annotations[{key}]: it has no effect; use namespaces to separate Secrets"


@_advice.register
def _of_service(service: services_pb2.Service) -> Iterator[str]:
    spec = service.spec
    is_headless = spec.cluster_ip == HEADLESS
    is_alias = spec.type == "ExternalName"
    for field, is_useless in (
        ("externalIPs", spec.external_ips and (is_headless or is_alias)),
        ("loadBalancerIP", spec.load_balancer_ip and is_headless),
        ("sessionAffinity", spec.session_affinity == "ClientIP" and is_headless),
        ("externalName", spec.external_name and not is_alias),
    ):
        if is_useless:
            sort = "without a cluster IP" if is_headless else f"of type {spec.type}"
            yield f"spec.{field}: it is ignored in a Service {sort}"
    for index, address in enumerate(spec.external_ips):
        yield from values.address(address, f"spec.externalIPs[{index}]")
    yield from _mistyped_annotations(service, (HOLD_CONNECTIONS,))
    yield from values.address(spec.load_balancer_ip, "spec.loadBalancerIP")
    for index, block in enumerate(spec.load_balancer_source_ranges):
        yield from values.block(block, f"spec.loadBalancerSourceRanges[{index}]")


@_advice.register
def _of_network_policy(policy: networking_pb2.NetworkPolicy) -> Iterator[str]:
    for direction, peers in (("ingress", "from"), ("egress", "to")):
        for index, rule in enumerate(getattr(policy.spec, direction)):
            for number, peer in enumerate(getattr(rule, peers)):
                path = f"spec.{direction}[{index}].{peers}[{number}].ipBlock"
                yield from values.block(peer.ip_block.cidr, f"{path}.cidr")
                for position, block in enumerate(getattr(peer.ip_block, "except")):
                    yield from values.block(block, f"{path}.except[{position}]")
