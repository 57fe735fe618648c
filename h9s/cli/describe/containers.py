"""Describes containers, volumes and pod templates. Never shows values of Secrets, only their names."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import core_pb2, probes_pb2, volumes_pb2
from h9s.api.volumes import smb
from h9s.api.volumes.storage import nfs_export
from h9s.cli.describe.description import Section
from h9s.diagnosis.readiness import action_text
from h9s.presentation.columns.column import NONE


def add_pod_template(section: Section, template: core_pb2.PodTemplateSpec) -> None:
    """Add a pod template."""
    section = section.add_section("Pod Template")
    section.add_map("Labels", template.metadata.labels)
    if template.metadata.annotations:
        section.add_map("Annotations", template.metadata.annotations, separator=": ")
    if template.spec.init_containers:
        _add_specs(section.add_section("Init Containers"), template.spec.init_containers)
    _add_specs(section.add_section("Containers"), template.spec.containers)
    add_volumes(section, template.spec.volumes)
    section.add_map("Node-Selectors", template.spec.node_selector)


def _add_specs(section: Section, containers: Iterable[core_pb2.Container]) -> None:
    for container in containers:
        add_container(section.add_section(container.name), container)


def add_container(section: Section, container: core_pb2.Container) -> None:
    """Add the spec of a container."""
    section.add("Image", container.image)
    ports = [f"{port.container_port}/{port.protocol or 'TCP'}" for port in container.ports]
    section.add("Ports", ", ".join(ports) or NONE)
    host_ports = [f"{port.host_port}/{port.protocol or 'TCP'}" for port in container.ports if port.host_port]
    section.add_if_set("Host Ports", ", ".join(host_ports))
    if container.command:
        section.add_lines("Command", container.command)
    if container.args:
        section.add_lines("Args", container.args)
    if container.resources.limits:
        section.add_map("Limits", container.resources.limits, separator=": ")
    if container.resources.requests:
        section.add_map("Requests", container.resources.requests, separator=": ")
    add_probes(section, container)
    add_environment(section, container)
    add_mounts(section, container)


def add_probes(section: Section, container: core_pb2.Container) -> None:
    """Add the probes and the lifecycle hooks."""
    if container.HasField("liveness_probe"):
        section.add("Liveness", probe_text(container.liveness_probe))
    if container.HasField("readiness_probe"):
        section.add("Readiness", probe_text(container.readiness_probe))
    if container.HasField("startup_probe"):
        section.add("Startup", probe_text(container.startup_probe))
    if container.lifecycle.HasField("post_start"):
        section.add("Post Start", action_text(container.lifecycle.post_start))
    if container.lifecycle.HasField("pre_stop"):
        section.add("Pre Stop", action_text(container.lifecycle.pre_stop))


def probe_text(probe: probes_pb2.Probe) -> str:
    """Return the action of a probe and its settings, in kubectl's format."""
    return (
        f"{action_text(probe)} delay={probe.initial_delay_seconds}s timeout={probe.timeout_seconds or 1}s "
        f"period={probe.period_seconds or 10}s #success={probe.success_threshold or 1} "
        f"#failure={probe.failure_threshold or 3}"
    )


def add_environment(section: Section, container: core_pb2.Container) -> None:
    """Add the environment variables, as they are declared."""
    if container.env_from:
        section.add_lines("Environment From", map(_source, container.env_from))
    section.add_lines("Environment", map(_variable, container.env))


def add_mounts(section: Section, container: core_pb2.Container) -> None:
    """Add where the volumes are mounted."""
    if container.volume_mounts:
        section.add_lines("Mounts", map(_mount, container.volume_mounts))


def add_volumes(section: Section, volumes: Iterable[volumes_pb2.Volume]) -> None:
    """Add each volume and the source of its data; nothing if there are no volumes."""
    volumes = list(volumes)
    if volumes:
        section = section.add_section("Volumes")
        for volume in volumes:
            section.add_lines(volume.name, _volume(volume))


def _source(source: core_pb2.EnvFromSource) -> str:
    if source.HasField("secret_ref"):
        text = f"secret {source.secret_ref.name}{_optional(source.secret_ref.optional)}"
    else:
        text = f"configmap {source.config_map_ref.name}{_optional(source.config_map_ref.optional)}"
    return f"{text}, each with the prefix {source.prefix}" if source.prefix else text


def _variable(variable: core_pb2.EnvVar) -> str:
    source = variable.value_from
    if source.HasField("config_map_key_ref"):
        config = source.config_map_key_ref
        value = f"<key {config.key} of configmap {config.name}{_optional(config.optional)}>"
    elif source.HasField("secret_key_ref"):
        secret = source.secret_key_ref
        value = f"<key {secret.key} of secret {secret.name}{_optional(secret.optional)}>"
    elif source.HasField("resource_field_ref"):
        field = source.resource_field_ref
        value = f"({field.resource}{_of_container(field.container_name)})"
    elif source.HasField("field_ref"):
        value = f"({source.field_ref.field_path})"
    else:
        value = variable.value
    return f"{variable.name}: {value}"


def _mount(mount: volumes_pb2.VolumeMount) -> str:
    part = mount.sub_path or mount.sub_path_expr
    notes = ["ro" if mount.read_only else "rw", *([f"part {part}"] if part else [])]
    return f"{mount.mount_path} from {mount.name} ({', '.join(notes)})"


def _volume(volume: volumes_pb2.Volume) -> list[str]:
    if files := _files(volume):
        return files
    if volume.HasField("projected"):
        return ["several sources", *(line for part in volume.projected.sources for line in _part(part))]
    if volume.HasField("host_path"):
        kind = f" ({volume.host_path.type})" if volume.host_path.type else ""
        return [f"path on the node: {volume.host_path.path}{kind}"]
    if (share := smb.share_of(volume)).source:
        return [f"SMB: {share.source}{' (ro)' if share.read_only else ''}"]
    if volume.HasField("nfs"):
        return [f"NFS: {nfs_export(volume.nfs)}{' (ro)' if volume.nfs.read_only else ''}"]
    if volume.HasField("persistent_volume_claim"):
        claim = volume.persistent_volume_claim
        return [f"claim {claim.claim_name}{' (ro)' if claim.read_only else ''}"]
    if volume.HasField("ephemeral"):
        return ["a claim of its own, which is deleted with the pod"]
    limit = f", at most {volume.empty_dir.size_limit}" if volume.empty_dir.size_limit else ""
    where = "in memory" if volume.empty_dir.medium == "Memory" else "on disk"
    return [f"initially empty, {where}{limit}; deleted with the pod"]


def _part(part: volumes_pb2.VolumeProjection) -> list[str]:
    return _files(part) or [f"a token for the service account, at {part.service_account_token.path}"]


def _files(source: volumes_pb2.Volume | volumes_pb2.VolumeProjection) -> list[str]:
    """Describe one of the sources that volumes and their projections have in common. Return no lines for any
    other source."""
    if source.HasField("config_map"):
        config = source.config_map
        return [f"configmap {config.name}{_optional(config.optional)}", *_items(config.items)]
    if source.HasField("secret"):
        name = source.secret.secret_name if isinstance(source, volumes_pb2.Volume) else source.secret.name
        return [f"secret {name}{_optional(source.secret.optional)}", *_items(source.secret.items)]
    if source.HasField("downward_api"):
        return [
            "the pod's own fields",
            *(f"  {_field(item)} at {item.path}" for item in source.downward_api.items),
        ]
    return []


def _items(items: Iterable[volumes_pb2.KeyToPath]) -> list[str]:
    return [f"  {item.key} at {item.path}" for item in items]


def _field(item: volumes_pb2.DownwardAPIVolumeFile) -> str:
    if item.HasField("resource_field_ref"):
        field = item.resource_field_ref
        return f"{field.resource}{_of_container(field.container_name)}"
    return item.field_ref.field_path


def _optional(is_optional: bool) -> str:
    return ", optional" if is_optional else ""


def _of_container(name: str) -> str:
    return f" of {name}" if name else ""
