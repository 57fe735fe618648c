"""Kubernetes' defaults for pods and pod templates. They are set before every commit, so this must be fast."""

from __future__ import annotations

from h9s._pb import core_pb2, meta_pb2, probes_pb2, volumes_pb2
from h9s.api.access import token_volume
from h9s.api.rules import set_missing
from h9s.api.workloads.pods import PENDING, qos_class
from h9s.errors import InvalidError
from h9s.syntax.caches import bounded_cache
from h9s.syntax.quantity import make_canonical

DEFAULT_GRACE_PERIOD_SECONDS = 30
#: The default mode of files in volumes: rw-r--r--.
_FILE_MODE = 0o644
_DEFAULT_TOKEN_SECONDS = 3600


@bounded_cache(4096)
def default_pull_policy(image: str) -> str:
    """Return Always for the tag `latest` or no tag, and IfNotPresent for any other tag or a digest."""
    name = image.partition("@")[0]
    tag = name.rpartition("/")[2].partition(":")[2]
    has_digest = "@" in image
    if tag == "latest":
        return "Always"
    return "IfNotPresent" if tag or has_digest else "Always"


def pod_spec_defaults(spec: core_pb2.PodSpec) -> None:
    """Set the defaults that the specs of pods and templates have in common."""
    if not spec.restart_policy:
        spec.restart_policy = "Always"
    if not spec.dns_policy:
        spec.dns_policy = "ClusterFirst"
    if not spec.scheduler_name:
        spec.scheduler_name = "default-scheduler"
    set_missing(spec, termination_grace_period_seconds=DEFAULT_GRACE_PERIOD_SECONDS)
    # `serviceAccount` is the deprecated name of `serviceAccountName`.
    if spec.service_account != spec.service_account_name:
        spec.service_account_name = spec.service_account_name or spec.service_account
        spec.service_account = spec.service_account_name
    if spec.HasField("resources"):
        make_canonical(spec.resources.limits)
        make_canonical(spec.resources.requests)
    for container in spec.containers:
        _container_defaults(container)
    for container in spec.init_containers:
        _container_defaults(container)
    for ephemeral in spec.ephemeral_containers:
        _container_defaults(ephemeral)
    for volume in spec.volumes:
        # Admission adds a token volume to most pods. As long as that is exactly as it was added, it has all
        # its defaults, and is skipped to save time.
        if not token_volume.is_unchanged(volume):
            _volume_defaults(volume)


def pod_status_defaults(pod: core_pb2.Pod) -> None:
    """Set the phase and the class of service, if the pod has none."""
    status = pod.status
    if not status.phase:
        status.phase = PENDING
    if not status.qos_class:
        try:
            status.qos_class = qos_class(pod)
        except InvalidError:
            # Validation reports the invalid quantity.
            return


def claim_spec_defaults(spec: volumes_pb2.PersistentVolumeClaimSpec) -> None:
    """Set the defaults of the spec of a claim or claim template, in place."""
    spec.volume_mode = spec.volume_mode or "Filesystem"
    make_canonical(spec.resources.requests)
    make_canonical(spec.resources.limits)


def use_ports_of_the_host(spec: core_pb2.PodSpec) -> None:
    """Set each missing hostPort to the containerPort, as a pod with hostNetwork needs."""
    for containers in (spec.containers, spec.init_containers):
        for container in containers:
            for port in container.ports:
                if not port.host_port:
                    port.host_port = port.container_port


def request_what_is_limited(spec: core_pb2.PodSpec) -> None:
    """Set missing requests to the limits."""
    for containers in (spec.containers, spec.init_containers):
        for container in containers:
            if container.HasField("resources"):
                resources = container.resources
                for name, limit in resources.limits.items():
                    if name not in resources.requests:
                        resources.requests[name] = limit


def _container_defaults(container: core_pb2.Container | core_pb2.EphemeralContainer) -> None:
    if not container.image_pull_policy:
        container.image_pull_policy = default_pull_policy(container.image)
    if not container.termination_message_path:
        container.termination_message_path = "/dev/termination-log"
    if not container.termination_message_policy:
        container.termination_message_policy = "File"
    for port in container.ports:
        if not port.protocol:
            port.protocol = "TCP"
    for variable in container.env:
        if variable.HasField("value_from") and variable.value_from.HasField("field_ref"):
            _field_ref_defaults(variable.value_from.field_ref)
    if container.HasField("resources"):
        make_canonical(container.resources.limits)
        make_canonical(container.resources.requests)
    if container.HasField("liveness_probe"):
        _probe_defaults(container.liveness_probe)
    if container.HasField("readiness_probe"):
        _probe_defaults(container.readiness_probe)
    if container.HasField("startup_probe"):
        _probe_defaults(container.startup_probe)
    if container.HasField("lifecycle"):
        lifecycle = container.lifecycle
        for handler in (lifecycle.post_start, lifecycle.pre_stop):
            if handler.HasField("http_get"):
                _http_get_defaults(handler.http_get)


def _field_ref_defaults(reference: meta_pb2.ObjectFieldSelector) -> None:
    if not reference.api_version:
        reference.api_version = "v1"


def _probe_defaults(probe: probes_pb2.Probe) -> None:
    # 0 means that the field is not set.
    probe.timeout_seconds = probe.timeout_seconds or 1
    probe.period_seconds = probe.period_seconds or 10
    probe.success_threshold = probe.success_threshold or 1
    probe.failure_threshold = probe.failure_threshold or 3
    if probe.HasField("http_get"):
        _http_get_defaults(probe.http_get)


def _http_get_defaults(action: probes_pb2.HTTPGetAction) -> None:
    action.path = action.path or "/"
    action.scheme = action.scheme or "HTTP"


def _volume_defaults(volume: volumes_pb2.Volume) -> None:
    # Apart from its name, a valid volume has only one field, which is its source.
    source = next((field.name for field, _ in volume.ListFields() if field.name != "name"), "")
    match source:
        case "":
            volume.empty_dir.SetInParent()
        case "secret" | "config_map":
            set_missing(getattr(volume, source), default_mode=_FILE_MODE)
        case "downward_api":
            set_missing(volume.downward_api, default_mode=_FILE_MODE)
            for file in volume.downward_api.items:
                if file.HasField("field_ref"):
                    _field_ref_defaults(file.field_ref)
        case "projected":
            _projected_defaults(volume.projected)
        case "ephemeral":
            claim_spec_defaults(volume.ephemeral.volume_claim_template.spec)
        case "empty_dir":
            limit = volume.empty_dir.size_limit
            if limit:
                # `make_canonical` takes a protobuf map, so the limit is put into one.
                amounts = core_pb2.ResourceRequirements(limits={"size": limit}).limits
                make_canonical(amounts)
                volume.empty_dir.size_limit = amounts["size"]


def _projected_defaults(projected: volumes_pb2.ProjectedVolumeSource) -> None:
    set_missing(projected, default_mode=_FILE_MODE)
    for source in projected.sources:
        if source.HasField("service_account_token"):
            set_missing(source.service_account_token, expiration_seconds=_DEFAULT_TOKEN_SECONDS)
        for file in source.downward_api.items:
            if file.HasField("field_ref"):
                _field_ref_defaults(file.field_ref)
