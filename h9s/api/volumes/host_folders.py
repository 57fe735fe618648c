"""The folders of machines in which stacks keep their data, and the claims that stand for them.

A deploy makes one claim for each such folder, a *tie*. A controller binds it to a volume with the path and
the node. So the scheduler, plans, backups and moves treat the folder as they treat other volumes. Templates
keep their hostPath: pod security still judges it, and no pod restarts when a tie is made. Admission adds the
claim to each new pod.

When the folder is *moved*, the claim gets a volume of the cluster with a copy of the files, and admission
mounts that in place of the hostPath. The folder is then *adopted*. Nothing here ever deletes or replaces
the folder itself.
"""

from __future__ import annotations

import hashlib
import posixpath
import re
from collections.abc import Mapping

from h9s._pb.core_pb2 import Pod, PodSpec
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.volumes import storage

#: On a stack's claim, and on its volume until the data has moved: the folder of a machine that it stands for.
FOLDER = "h9s.io/host-folder"
#: On a volume: the folder whose place it has taken. A namespace's editor can write claims, but not
#: volumes.
ADOPTED_FOLDER = "h9s.io/adopted-folder"
#: On a folder's claim: `SERVICE=NODE,...`, the services that use that path on another node. Without a
#: node, a service runs anywhere.
APART = "h9s.io/services-apart"
#: On a folder's claim: services, separated by commas, whose new volumes must be made on the folder's node.
PLACED_WITH = "h9s.io/placed-with"
#: On the class local-path, for the whole cluster, or on a workload: paths, separated by commas, at and below
#: which all machines have the same files.
SHARED = "h9s.io/shared-paths"
#: The reason of a pod's event when its tied folder no longer exists on the machine.
FOLDER_MISSING = "HostFolderMissing"
#: The states of a path on a node.
MISSING, EMPTY, FILLED, ON_NETWORK, UNKNOWN = "Missing", "Empty", "Filled", "Shared", "Unknown"

_PREFIX = "host-"
#: With a dash and a hash of 8 characters after it, a claim's name has at most 63 characters.
_LONGEST_NAME = 54
#: The endings of the sockets of container engines.
_ENGINES = ("/docker.sock", "/podman.sock", "/containerd.sock")
#: These folders belong to the system, but applications have folders of their own below them.
_SYSTEM_ROOTS = re.compile(r"/|/(etc|tmp|usr|usr/local|usr/share|var|var/cache|var/lib|var/tmp)")
#: These paths belong to the system, with everything below them.
_SYSTEM_TREES = re.compile(
    r"""/(
        bin|boot|dev|lib(32|64)?|proc|sbin|snap|sys|(var/)?run(?!/media(/|$))|tmp/\.X11-unix|var/(lock|log)
        |etc/(cni|docker|group|h9s|hostname|hosts|kubernetes|localtime|machine-id|mtab|[a-z]+-release|passwd
            |ca-certificates|pki|resolv\.conf|shadow|ssl/certs|systemd|timezone|udev)
        |usr/((local/)?(s?bin|include|lib(32|64|exec)?|src|share/(ca-certificates|fonts|zoneinfo)))
        |var/lib/(containerd|dbus|docker(?!/volumes/.)|h9s|h9s-volumes|kubelet)
    )(/|$)""",
    re.VERBOSE,
)


def plain(path: str) -> str:
    """Return an absolute path in its normalized spelling."""
    return posixpath.normpath("/" + path.lstrip("/"))


def is_inside(path: str, folder: str) -> bool:
    """Return whether a plain path is the folder or lies below it."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def overlaps(one: str, other: str) -> bool:
    """Return whether one of two plain paths is inside the other."""
    return is_inside(one, other) or is_inside(other, one)


def is_system_path(path: str) -> bool:
    """Return whether the path belongs to the operating system, so that every machine has it and a container
    that mounts it may run on any.
    """
    return bool(_SYSTEM_ROOTS.fullmatch(path) or _SYSTEM_TREES.match(path) or path.endswith(_ENGINES))


def is_shared(path: str, annotations: Mapping[str, str]) -> bool:
    """Return whether `SHARED` among these annotations covers the path."""
    prefixes = (each.strip() for each in annotations.get(SHARED, "").split(","))
    return any(is_inside(path, plain(each)) for each in prefixes if each.startswith("/"))


def data_paths(spec: PodSpec) -> dict[str, bool]:
    """Return the hostPaths that containers mount and that are not the system's, and whether any may write
    there."""
    return {path: is_written for path, is_written in mounted_paths(spec).items() if not is_system_path(path)}


def mounted_paths(spec: PodSpec) -> dict[str, bool]:
    """Return the hostPaths that containers mount, except devices and sockets, and whether any may write
    there."""
    paths: dict[str, str] = {}
    for volume in spec.volumes:
        if volume.HasField("host_path") and not volume.host_path.type.endswith(("Device", "Socket")):
            paths[volume.name] = plain(volume.host_path.path)
    if not paths:
        return {}
    is_written: dict[str, bool] = {}
    for container in (*spec.init_containers, *spec.containers):
        for mount in container.volume_mounts:
            if mount.name in paths:
                path = paths[mount.name]
                is_written[path] = is_written.get(path, False) or not mount.read_only
    return is_written


def mounts(spec: PodSpec, folder: str) -> bool:
    """Return whether the pod mounts this folder of its machine, or a part of it."""
    return bool(folder) and any(is_inside(path, folder) for path in data_paths(spec))


def claim_name(folder: str) -> str:
    """Return the name of a folder's claim, such as `host-srv-notes` for `/srv/notes`.

    If the name is cut or loses a character of the path, it ends with a hash, so that similar paths get
    different names.
    """
    name = _PREFIX + re.sub(r"[^a-z0-9]+", "-", folder.lower()).strip("-")
    if re.fullmatch(r"[a-z0-9/]+", folder) and len(name) <= _LONGEST_NAME:
        return name
    return f"{name[:_LONGEST_NAME].rstrip('-')}-{hashlib.sha256(folder.encode()).hexdigest()[:8]}"


def possible_claims(pod: Pod) -> set[str]:
    """Return the names of the claims that would stand for the pod's folders. A pod that is older than its tie
    does not have its claim among its volumes."""
    if STACK_LABEL not in pod.metadata.labels:
        return set()
    claim_names = set()
    for path in data_paths(pod.spec):
        # The claim may be that of the path itself, or of any folder above it.
        parts = path.split("/")
        claim_names |= {claim_name("/".join(parts[:end])) for end in range(2, len(parts) + 1)}
    return claim_names


def folder_of(claim: PersistentVolumeClaim) -> str:
    """Return the path that the claim stands for; "" for an ordinary claim."""
    path = claim.metadata.annotations.get(FOLDER, "")
    # The annotation counts only if the claim has the name that belongs to this path.
    if path and claim_name(path) == claim.metadata.name and path == plain(path):
        return path
    return ""


def node_of(claim: PersistentVolumeClaim) -> str:
    """Return the node that has the folder; "" until the scheduler has chosen one for a new folder."""
    return claim.metadata.annotations.get(storage.SELECTED_NODE, "")


def volume_name(claim: PersistentVolumeClaim) -> str:
    """Return the name of the volume whose hostPath is the claim's folder."""
    return _PREFIX + claim.metadata.uid


def is_folder(volume: PersistentVolume) -> bool:
    """Return whether the volume is the hostPath that a tie is bound to."""
    is_marked = volume.metadata.name.startswith(_PREFIX) and FOLDER in volume.metadata.annotations
    return is_marked and volume.spec.HasField("host_path")


def is_adopted(claim: PersistentVolumeClaim) -> bool:
    """Return whether a volume of the cluster has taken the place of the claim's folder."""
    name = claim.spec.volume_name
    # Only a volume whose hostPath is the folder itself has this prefix: see `volume_name`.
    return bool(folder_of(claim) and name) and not name.startswith(_PREFIX)


def confirms_adoption(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """Return whether the volume is the claim's, and says that it has taken the place of the claim's
    folder."""
    is_marked = volume.metadata.annotations.get(ADOPTED_FOLDER) == folder_of(claim)
    return is_marked and storage.refers_to(volume, claim)


def is_tie(claim: PersistentVolumeClaim) -> bool:
    """Return whether the claim stands for a folder that is still on its machine."""
    return bool(folder_of(claim)) and not is_adopted(claim)


def services_apart(claim: PersistentVolumeClaim) -> dict[str, str]:
    """Return the node of each service that the claim's annotation `APART` lists."""
    entries = (each.partition("=") for each in claim.metadata.annotations.get(APART, "").split(","))
    return {service: node for service, _, node in entries if service}


def is_for(claim: PersistentVolumeClaim, labels: Mapping[str, str]) -> bool:
    """Return whether the claim stands for a folder, and belongs to the stack of a pod with these labels."""
    own = claim.metadata
    is_of_stack = SERVICE_LABEL in labels and own.labels.get(STACK_LABEL, "") == labels.get(STACK_LABEL)
    return is_of_stack and bool(folder_of(claim)) and not own.HasField("deletion_timestamp")


def mount_adopted(spec: PodSpec, claim: PersistentVolumeClaim) -> None:
    """Put the claim in the place of its folder and of all parts of it, in place."""
    folder = folder_of(claim)
    # For each volume that is the folder or a part of it, find its path within the folder.
    sub_paths: dict[str, str] = {}
    for volume in spec.volumes:
        if volume.HasField("host_path"):
            path = plain(volume.host_path.path)
            if is_inside(path, folder):
                sub_paths[volume.name] = path.removeprefix(folder).lstrip("/")
    if not sub_paths:
        return
    # One volume for the claim replaces all of these volumes, and takes the name of the first.
    name = next(iter(sub_paths))
    for container in (*spec.init_containers, *spec.containers):
        for mount in container.volume_mounts:
            if mount.name not in sub_paths:
                continue
            # A mount's own sub-path was relative to its volume, which is now a folder within the claim.
            path_in_claim = sub_paths[mount.name]
            if path_in_claim and mount.sub_path:
                mount.sub_path = f"{path_in_claim}/{mount.sub_path}"
            elif path_in_claim:
                mount.sub_path = path_in_claim
            mount.name = name
    for index in reversed(range(len(spec.volumes))):
        if spec.volumes[index].name in sub_paths:
            del spec.volumes[index]
    spec.volumes.add(name=name).persistent_volume_claim.claim_name = claim.metadata.name
