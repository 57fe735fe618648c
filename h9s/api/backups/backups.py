"""BackupTargets, ClusterBackups and BackupRestores: their phases, and what all programs agree on. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable

from h9s._pb.cluster_backups_pb2 import BackupPart, BackupTarget, ClusterBackup
from h9s.syntax.durations import human_duration

PENDING, RUNNING, FAILED = "", "Running", "Failed"
READY = "Ready"
COMPLETE, PARTIAL, DAMAGED = "Complete", "Partial", "Damaged"
PLANNED, SUCCEEDED = "Planned", "Succeeded"
# The types of a backup's parts: a local or replicated claim, any other volume, or a loaded image.
CLAIM, FOLDER, IMAGE = "Claim", "Folder", "Image"
# The values of a restore's `spec.existing`, which says what happens to things that exist already.
REPLACE, KEEP = "Replace", "Keep"
#: In a restore's `spec.reach`: the restored copy may connect to anything.
REACH_ALL = "all"
#: On a NetworkPolicy, such as that of a restored copy: with `"true"`, the egress rules of its pods also hold
#: for connections to their own machine, except to port 53.
GUARD_MACHINE = "h9s.io/guard-machine"
#: The name of that policy, or its beginning.
COPY_POLICY = "h9s-copy"
#: On a stack's Service in a restored copy: the original's namespace. Other stacks do not get its names.
COPY_OF = "h9s.io/copy-of"
#: One step in the plan of a restored copy says what the copy can connect to. That step begins with this text.
REACHES = "the copy reaches"
#: The warning for a restore plan that an old server has cut off, so that it may replace claims which it does
#: not list (`restore_steps.may_hide_claims`).
HIDDEN_CLAIMS = "the server that restores is too old to list all claims that such a long plan would replace"
#: The value of `spec.schedule` for a target that gets no scheduled backups.
NEVER = "never"
#: The namespace of the targets' Secrets, and the name of the coordinator's Lease.
NAMESPACE, LEASE = "h9s-system", "backups"

#: On a claim: "false" leaves it out of backups. "true" includes one on NFS or a host path. "live" reads its
#: files while the pods run, without a copy.
INCLUDE = "h9s.io/backup"
LIVE = "live"
#: In a restored cluster, until NFS volumes and host paths are filled: a scheduling gate on their pods, and an
#: annotation on their CronJobs and DaemonSets, which would make new pods without it.
GATE = "h9s.io/restore"
#: On a pod: the NFS volumes, host paths and emptyDirs that backups include, separated by commas.
_VOLUMES = "h9s.io/backup-volumes"
INCLUDED_VOLUMES = (_VOLUMES, "backup.velero.io/backup-volumes")
EXCLUDED_VOLUMES = "backup.velero.io/backup-volumes-excludes"
#: A label on a claim, its volume or its namespace.
EXCLUDED = "velero.io/exclude-from-backup"
#: On a pod: a shell command that its first container runs before a backup takes its volumes, within an hour.
BEFORE = "h9s.io/before-backup"
#: On a pod: a shell command for when a backup has taken its volumes, or has failed to.
AFTER = "h9s.io/after-backup"
#: The prefixes of Velero's annotations that correspond to `BEFORE` and `AFTER`.
VELERO_BEFORE, VELERO_AFTER = "pre.hook.backup.velero.io/", "post.hook.backup.velero.io/"

_URL = re.compile(r"(/|s3:|rest:https?://|sftp://\w[\w.@:\[\]-]*/|sftp:\w[\w.@-]*:)[^\x00-\x1f\x7f]+")
_PASSWORD = re.compile(r"[a-z0-9]+:(https?:)?//[^/:]*:.*@|s3:.*@")


def secret_name(target_name: str) -> str:
    """Return the name of the Secret with a target's password and keys."""
    return f"backup-target-{target_name}"


def url_problem(url: str) -> str:
    """Return why a URL cannot be that of a target, or "" if it can. The answer never repeats the URL."""
    if _PASSWORD.match(url):
        return (
            "must not contain a password: put RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD, or the keys for "
            "S3, into the file for --env-file"
        )
    if not _URL.fullmatch(url):
        return "must be s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH, rest:https://HOST/ or an absolute path"
    return ""


def address_block(text: str) -> str:
    """Return an IPv4 address or network as a CIDR block; "" if it is neither."""
    try:
        return str(ipaddress.IPv4Network(text, strict=False))
    except ValueError:
        return ""


def is_unfinished(backup: ClusterBackup) -> bool:
    """Return whether the backup is being made, or waits to be made."""
    return backup.status.phase in (PENDING, RUNNING)


def is_proven(backup: ClusterBackup) -> bool:
    """Return whether the backup is complete and has passed its last trial restore."""
    status = backup.status
    return status.phase == COMPLETE and status.HasField("trial") and not status.trial.problem


def volumes_repository(target: BackupTarget) -> str:
    """Return the repository that new parts go to.

    The repository changes after damage, because restic would reuse damaged data, and its version 0.14 cannot
    repair it.
    """
    count = target.status.damaged_repositories
    return f"volumes-{count + 1}" if count else "volumes"


def is_suspect(backup: ClusterBackup, target: BackupTarget) -> bool:
    """Return whether the backup's parts are in a repository that was given up because it is damaged."""
    return backup.status.repository not in ("", volumes_repository(target))


def newest_first(backups: Iterable[ClusterBackup]) -> list[ClusterBackup]:
    """Sort the backups that one cluster has made, the newest first. Revisions decide, since a clock may have
    been wrong."""
    return sorted(
        backups, key=lambda each: (each.status.revision, each.status.start_time.seconds), reverse=True
    )


def find_part(backup: ClusterBackup, namespace: str, name: str) -> BackupPart | None:
    """Return a backup's part with this namespace and name, whether or not it has arrived at the target."""
    matching = (part for part in backup.status.parts if (part.namespace, part.name) == (namespace, name))
    return next(matching, None)


def has_part(backup: ClusterBackup, namespace: str, name: str) -> bool:
    """Return whether the backup is complete or partial, and the part has arrived at the target."""
    part = find_part(backup, namespace, name)
    return backup.status.phase in (COMPLETE, PARTIAL) and part is not None and bool(part.snapshot)


def problem_of(backup: ClusterBackup) -> str:
    """Return what is wrong with the backup, or "" if nothing is."""
    name = backup.metadata.name
    status = backup.status
    bad_states = {PARTIAL: "is PARTIAL. It lacks", FAILED: "has failed:", DAMAGED: "is DAMAGED:"}
    if status.phase in bad_states:
        return f"backup {name} {bad_states[status.phase]} {status.message}"
    return f"the trial restore of {name} has failed: {status.trial.problem}" if status.trial.problem else ""


def removal_problem(backup: ClusterBackup, target: BackupTarget) -> str:
    """Return why an append-only target keeps this backup, or ""."""
    if not (target.spec.append_only and backup.status.snapshot):
        return ""
    return (
        f"target {target.metadata.name} is append-only. To remove the backup, run `h9s prune-backups URL "
        f"--backup {backup.metadata.name}` on a machine that is allowed to delete there"
    )


def part_name(part: BackupPart) -> str:
    """Return what messages call a part of a backup, such as `claim shop/data`."""
    if part.type == IMAGE:
        # The name is a digest. Messages show the first 12 digits after "sha256:".
        return f"image archive {part.name[7:19]}"
    # The name of a pod's volume is POD/VOLUME. That of a claim has no slash.
    noun = "volume" if "/" in part.name else "claim"
    return f"{noun} {part.namespace}/{part.name}"


def problems(target: BackupTarget, now: float) -> dict[str, str]:
    """Return what is overdue or wrong, by topic: complete, proven, target, backup, cleanup."""
    status = target.status
    overdue = {}
    for topic, last, due in (
        ("complete", status.last_complete_time, status.complete_due_time),
        ("proven", status.last_proven_time, status.proven_due_time),
    ):
        # A time of 0 is not set: nothing is due, or there has been no such backup.
        if 0 < due.seconds < now:
            age = human_duration(now - last.seconds)
            state = f"the last one is {age} old" if last.seconds else "there is none"
            overdue[topic] = f"a {topic} backup is overdue: {state}"
    others = {"target": status.message, "backup": status.backup_problem, "cleanup": status.cleanup_problem}
    return overdue | {topic: problem for topic, problem in others.items() if problem}
