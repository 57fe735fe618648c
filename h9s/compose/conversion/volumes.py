"""Named volumes: claims of the default storage class, NFS, and the other options of Docker's local driver."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from h9s.api.stacks.stack_names import digest, object_name
from h9s.api.stacks.stack_volumes import FOLDER, PER_MACHINE
from h9s.api.workloads.single_pods import WRITER_LABEL
from h9s.compose.conversion.context import Service, Stack, metadata_of
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.placement import REQUIRED, on_machine_of
from h9s.compose.conversion.volume_shares import SHARE_TYPES, share_volume
from h9s.compose.project import Model, Places

_CLAIM = "v1/PersistentVolumeClaim"
#: A claim must name a size. Local volumes and NFS do not enforce it, and replicated ones grow beyond it.
_SIZE = {"storage": "1Gi"}
_GROUP_LABEL = "h9s.io/volume-group"


def named_volume(service: Service, source: str) -> tuple[Model, bool]:
    """Convert the volume that the Compose file names `source`. Return the Kubernetes volume source, such as
    `{"hostPath": ...}`, and whether the volume may be filled from the image."""
    stack = service.stack
    keys = stack.entry("volumes", source)
    name = object_name(keys.take("name", source))
    keys.accept("driver", "local", "")
    options = keys.peek("driver_opts") or {}
    if all(value == "" for value in options.values()):
        keys.take("driver_opts")
    if keys.boolean("external"):
        if ("volumes", source) not in stack.externals:
            keys.note("external", "pods wait until its PersistentVolumeClaim exists", about=name)
        return _claim(name), False
    if options.get("type") in ("nfs", "nfs4"):
        _nfs(stack, name, keys, flags_of(options))
        return _claim(name), False
    # A stand-in is an ordinary volume that an earlier version created for an SMB share. It stays in use.
    if options.get("type") in SHARE_TYPES and name not in stack.stand_ins:
        return share_volume(stack, name, keys), False
    if options.get("type") == "tmpfs":
        keys.note("driver_opts", "each pod gets its own tmpfs, without these options")
        return {"emptyDir": {"medium": "Memory"}}, True
    if is_bind(options):
        path = str(keys.take("driver_opts").get("device", ""))
        if not path.startswith("/"):
            raise keys.error(
                "driver_opts", "device must be an absolute path: use the full path on its machine"
            )
        return {"hostPath": {"path": path, "type": "Directory"}}, True
    if service.deploy.peek("mode") == "global":
        path = per_machine_path(stack, name)
        keys.note("", "a global service gets a separate one on each machine", about=path)
        return {"hostPath": {"path": path, "type": "DirectoryOrCreate"}}, True
    return _local(service, name, keys, metadata_of(keys)), True


def flags_of(options: Model) -> list[str]:
    """Return the mount options among a volume's `driver_opts`."""
    return [flag for each in str(options.get("o", "")).split(",") if (flag := each.strip())]


def is_bind(options: Model) -> bool:
    """Return whether a volume with these `driver_opts` is a folder of the machine."""
    return not {"bind", "rbind"}.isdisjoint(flags_of(options))


def per_machine_path(stack: Stack, name: str) -> str:
    """Return where a global service has the volume of this name."""
    return f"{PER_MACHINE}/{stack.namespace}/{name}"


def folder_volume(service: Service, claim: str, annotations: dict[str, str]) -> Model:
    """Return the source of the volume that stands for a folder of the user."""
    return _local(
        service,
        claim,
        Keys({}, ("volumes", annotations.get(FOLDER, claim)), Places()),
        {"annotations": annotations},
    )


def unnamed_claim(stack: Stack, name: str) -> str:
    """Return the claim for the unnamed volumes of a service's pod.

    Returns "" for a service that is for Swarm or has several replicas: its unnamed volumes end with the
    pod.
    """
    service = Service(stack, name, stack.entry("services", name))
    seen = {name}
    # With `network_mode: service:NAME`, the pod and the claim are those of that service.
    while (mode := service.keys.peek("network_mode") or "").startswith("service:"):
        host = mode.removeprefix("service:")
        if host in seen or host not in stack.top.section("services"):
            break
        service = Service(stack, host, stack.entry("services", host))
        seen.add(host)
    return "" if service.is_for_swarm or service.replicas > 1 else f"{service.object_name}-volumes"


def unnamed_volume(service: Service, claim: str) -> Model:
    """Return the source of the volume for `unnamed_claim`."""
    return _local(service, claim, Keys({}, ("volumes", f"(unnamed) {claim}"), Places()), None)


def keep_together(services: Sequence[Service]) -> None:
    """Put services on one machine if they are connected through volumes that they share.

    If the volumes `a` and `b` were created on different machines, a service that mounts both could run
    nowhere.
    """
    groups: list[set[str]] = []
    for service in services:
        joined = [group for group in groups if group & service.local_volumes]
        groups = [group for group in groups if group not in joined]
        groups.append(service.local_volumes.union(*joined))
    for group in groups:
        members = [service for service in services if group & service.local_volumes]
        # If each service mounts all volumes of the group, the volumes alone keep them on one machine.
        if all(service.local_volumes == group for service in members):
            continue
        for service in members:
            service.labels[_GROUP_LABEL] = digest(min(group))
            labels = service.stack.selector() | {_GROUP_LABEL: service.labels[_GROUP_LABEL]}
            service.pod.setdefault("affinity", {})["podAffinity"] = {REQUIRED: [on_machine_of(labels)]}


def keep_writers_apart(services: Sequence[Service]) -> None:
    """Let a new pod start only when the previous pod that wrote to its data has ended.

    An anti-affinity does that, so it also holds if the previous pod was deleted or evicted, or if the
    service was renamed. Services that share data in the Compose file may still run together.
    """
    writers = Counter(data for service in services for data in service.written)
    for service in services:
        # A service that writes nothing gets no rule. Nor does one whose replicas must run at the same time.
        if not service.writes_alone:
            if service.written & service.local_volumes:
                shared = ", ".join(sorted(service.written & service.local_volumes))
                service.keys.note(
                    "volumes",
                    "all replicas run on one machine, and write to the same volume, which damages a database",
                    about=shared,
                )
            continue
        for data in sorted(service.written):
            key = WRITER_LABEL + (f"path-{digest(data)}" if data.startswith("/") else data)
            # The anti-affinity compares this value. A sole writer has "only", which stays the same if the
            # service is renamed. Several writers have their own names, and so do not exclude each other.
            service.labels[key] = "only" if writers[data] == 1 else service.object_name
            labels = service.stack.selector() | {key: service.labels[key]}
            apart = service.pod.setdefault("affinity", {}).setdefault("podAntiAffinity", {})
            apart.setdefault(REQUIRED, []).append(on_machine_of(labels))


def _claim(name: str) -> Model:
    return {"persistentVolumeClaim": {"claimName": name}}


def _local(service: Service, name: str, origin: Keys, metadata: Model | None) -> Model:
    """Add a claim of the default class to the stack, and return the source of a pod's volume for it."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": _SIZE}}
    service.stack.add(_CLAIM, name, {"spec": spec}, origin, metadata)
    service.local_volumes.add(name)
    return _claim(name)


def _nfs(stack: Stack, name: str, keys: Keys, flags: list[str]) -> None:
    options = keys.take("driver_opts")
    server, _, path = str(options.get("device", "")).rpartition(":")
    server = next((flag.removeprefix("addr=") for flag in flags if flag.startswith("addr=")), server)
    if not server or not path.startswith("/"):
        raise keys.error("driver_opts", 'NFS needs o: "addr=SERVER" and device: ":/PATH"')
    flags = [flag for flag in flags if not flag.startswith("addr=")]
    if options["type"] == "nfs4" and not any("vers=" in flag for flag in flags):
        flags.append("nfsvers=4")
    volume = f"{stack.namespace}.{name}"
    shared = {"accessModes": ["ReadWriteMany"], "storageClassName": ""}
    spec = {
        "capacity": _SIZE,
        "claimRef": {"namespace": stack.namespace, "name": name},
        "mountOptions": flags,
        "nfs": {"server": server, "path": path},
        "persistentVolumeReclaimPolicy": "Retain",
    }
    stack.add("v1/PersistentVolume", volume, {"spec": shared | spec}, keys, {"namespace": ""})
    claim = {"volumeName": volume, "resources": {"requests": _SIZE}}
    stack.add(_CLAIM, name, {"spec": shared | claim}, keys, metadata_of(keys))
