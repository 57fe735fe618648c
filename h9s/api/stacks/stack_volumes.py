"""How the volumes of a stack keep their data, and how files get in and out of a claim.

A service's *unnamed volumes* are its anonymous ones and its image's VOLUMEs. One claim holds them all. A
service without such volumes gets no claim, so that it stays free to run anywhere. Only the node knows whether
the image has VOLUMEs, so the claim for them is made on request:

1. The howbelet does not start the container, and lists the VOLUMEs in the message that says why it waits.
2. A controller creates the claim and deletes the pod.
3. Later pods get the claim.
"""

from __future__ import annotations

import posixpath
import re
from urllib.parse import quote, unquote

from h9s._pb import core_pb2, meta_pb2, volumes_pb2
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP, container_annotation
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.syntax.image_names import SANDBOX_REPOSITORY

#: On a Deployment or Job, and from there on its pods: the claim for the VOLUMEs of their images.
IMAGE_VOLUMES = "h9s.io/image-volumes"
#: On a pod: `CLAIM/CONTAINER` or `CLAIM/CONTAINER:ro`, one per line. It gets these unnamed volumes too.
VOLUMES_FROM = "h9s.io/volumes-from"
#: On a pod, for one init container: the container whose image counts in place of its own. That image fills
#: its empty volumes, and the two containers share the image's VOLUMEs.
FILLS_FOR = "h9s.io/fills-for"
#: The reason and the start of the message of a container that waits for the claim for its VOLUMEs. The list
#: of their paths follows. Controllers of 0.4.0 read the paths from the message, so its form must not change.
NEEDS_CLAIM, NEEDS_CLAIM_FOR = "WaitingForVolume", "it gets a volume for the data in "
#: On a claim for VOLUMEs: the folders that it was made for, one per line.
UNNAMED = "h9s.io/unnamed-volumes"

#: The start of the names of a pod's volumes that no container mounts. They keep its localhost group together.
GROUP_VOLUME = "h9s-group-"

#: On a claim: the folder or file of the project that it stands for.
FOLDER = "h9s.io/folder"
#: On a claim: `true` if it is a read-only copy, which a deploy deletes when nothing uses it.
IS_COPY = "h9s.io/is-copy"
#: On a claim: `true` once the stack mounts the SMB share in whose place an earlier version made it.
REPLACED = "h9s.io/replaced-by-share"
#: On a claim: `PUSHED,PULLED`, the last fingerprints of local files; `pending` before the first push ends.
CONTENT, PENDING = "h9s.io/content", "pending"
#: In place of `PUSHED` while a later push writes among the old files. It stays if howbectl is killed.
PARTIAL = "partial"
#: On a claim: the folder that `stack import` copies into it. It is removed when the copy is complete.
IMPORTING = "h9s.io/importing"
#: On a claim: the Compose project that has gone back to Docker, whose volume may be newer by now.
GIVEN_BACK = "h9s.io/given-back"
#: On a claim: `true` if it stands for a single file, which it has under the name `file`.
IS_FILE, FILE = "h9s.io/is-file", "file"

#: On a pod that may run the archiver. `helper`: it exists for that. `stopped`: its containers are stopped.
TRANSFER, HELPER, STOPPED = "h9s.io/transfer", "helper", "stopped"
HELPER_IMAGE = f"{SANDBOX_REPOSITORY}:1"
#: The archiver and its subcommands. It is called like a program in a container, but the howbelet provides it,
#: so the image need not have tar. `pack PATH` writes an archive, and `unpack FOLDER` reads one. `list` names
#: the VOLUMEs that end with the container.
ARCHIVE, PACK, UNPACK, LIST = "/h9s/archive", "pack", "unpack", "list"
#: `unpack` first prints the names of the files that are already in the volume, each followed by a null byte.
#: If that list is complete, it ends with this name.
END_OF_NAMES = "."
#: `replace` writes a line, and reads an archive whose folder `TOP` becomes the content of the pod's claim.
REPLACE, TOP = "replace", "files"
#: `browse PATH SEARCH` lists a folder of a helper pod's volume, and `read PATH MAX_BYTES` writes a file or a
#: folder of it. The node deletes the pod afterwards. `kubelet/volumes/file_reader.py` has the details.
BROWSE, READ = "browse", "read"
#: In the refusal of a command that is unknown, or that the pod may not run.
NOT_FOR_TRANSFER = "is not meant for this transfer of files"

#: Where the volumes of global services are, on each machine.
PER_MACHINE = "/var/lib/h9s-volumes"
#: The host paths that hold no data. /run/media is not among them, because desktops mount disks there.
_NO_DATA = re.compile(r"/(?:dev|proc|sys|(?:var/)?run(?!/media(?:/|$))|etc/localtime|etc/timezone)(?:/|$)")


def may_hold_data(host_path: str) -> bool:
    """Return whether a host path may hold data.

    People mount some paths without `:ro`, although nothing is kept there.
    """
    return bool(host_path) and not _NO_DATA.match(host_path)


def is_helper(pod: core_pb2.Pod) -> bool:
    """Return whether the pod only lends its mounts to a transfer: it runs no program that could touch
    them."""
    is_marked = pod.metadata.annotations.get(TRANSFER) == HELPER
    return is_marked and all(each.image == HELPER_IMAGE for each in pods.all_containers(pod))


def folder_in_claim(container: str, path: str) -> str:
    """Return where the claim has the unnamed volume that a container has at `path`."""
    return f"{container}/{quote(posixpath.normpath(path).strip('/'), safe='')}"


def owner_of_volumes(pod: core_pb2.Pod, container: str) -> str:
    """Return the container whose VOLUMEs this one has. That is itself, unless it is a step of `pre_start`."""
    named = container_annotation(pod.metadata.annotations, FILLS_FOR, container)
    # The name becomes part of a path, so it counts only if the pod has such a container.
    return named if any(each.name == named for each in pods.all_containers(pod)) else container


def path_in_container(folder: str) -> str:
    """Return the container's path for a folder in the claim. This reverses `folder_in_claim`."""
    return "/" + unquote(posixpath.basename(folder))


def new_claim(metadata: meta_pb2.ObjectMeta) -> volumes_pb2.PersistentVolumeClaim:
    """Return a claim of the default class, like those of named volumes."""
    claim = volumes_pb2.PersistentVolumeClaim(metadata=metadata)
    claim.spec.access_modes.append("ReadWriteOnce")
    claim.spec.resources.requests["storage"] = "1Gi"
    return claim


def volume_of_claim(spec: core_pb2.PodSpec, claim: str) -> str:
    """Return the name of the pod's volume for this claim; "" if it has none."""
    names = (each.name for each in spec.volumes if each.persistent_volume_claim.claim_name == claim)
    return next(names, "") if claim else ""


def is_of_companion(pod: core_pb2.Pod, volume: volumes_pb2.Volume) -> bool:
    """Return whether the pod has the volume only to stay with its localhost group, and never touches it."""
    return LOCALHOST_GROUP in pod.metadata.labels and volume.name.startswith(GROUP_VOLUME)


def used_claims(pod: core_pb2.Pod) -> set[str]:
    """Return the pod's claims without those of its companions in a localhost group."""
    untouched = (it.persistent_volume_claim.claim_name for it in pod.spec.volumes if is_of_companion(pod, it))
    return set(storage.claim_names(pod)).difference(untouched)


def mount_paths(container: core_pb2.Container) -> set[str]:
    """Return the paths at which the container has volumes.

    As in Docker, only a volume at the same path replaces a VOLUME.
    """
    return {posixpath.normpath(posixpath.join("/", each.mount_path)) for each in container.volume_mounts}
