"""Judges Syncs, and names the commit that a workload comes from."""

from __future__ import annotations

from h9s._pb.sync_pb2 import Sync
from h9s.api.kinds import ApiObject
from h9s.api.stacks import syncs
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.verdict import Verdict, worst


def problems_of(sync: Sync) -> dict[str, Verdict]:
    """Return the problems that need somebody's attention, by topic. Each topic is reported separately."""
    status, name = sync.status, sync.metadata.name
    problems: dict[str, Verdict] = {}
    if sync.spec.paused or sync.spec.plan_only:
        return problems
    if sync.spec.awaits_volumes:
        step = (
            f"wait for the restore, or run `howbectl sync resume {name}` to continue without the missing "
            "volumes"
        )
        return {
            "restore": Verdict(
                "warning", "Paused", "it is paused until the restored cluster has its volumes back", step
            )
        }
    if status.error:
        step = (
            f"fix that in the repository or with `howbectl sync set {name}`; what was deployed keeps running"
        )
        problems["repository"] = Verdict("error", "Failed", status.error, step)
    for folder in (each for each in status.folders if each.state == syncs.FAILED):
        cause = f"commit {syncs.short(folder.commit)} is not deployed from {folder.path}: {folder.message}"
        problems[f"folders/{folder.path}"] = Verdict(
            "error",
            "Failed",
            cause,
            f"fix that, or revert the commit; run `howbectl sync now {name}` to retry",
        )
    if sync.spec.prune and status.pruning_stopped:
        step = (
            f"check what would be deleted with `howbectl sync ls {name}`, then run `howbectl sync now {name} "
            "--confirm-prune`"
        )
        problems["pruning"] = Verdict(
            "warning", "Pruning stopped", f"nothing is pruned, because {status.pruning_stopped}", step
        )
    for server, programs in sorted(status.missing_programs.items()):
        problems[f"servers/{server}"] = Verdict(
            "warning",
            "Programs missing",
            f"server {server} needs {programs}",
            "install what is missing, because any server may have to run a sync",
        )
    return problems


def of_sync(sync: Sync, _snapshot: Snapshot | None = None) -> Verdict:
    """Judge a sync by whether its commit is deployed. How well the workloads run is up to their own
    verdicts."""
    status = sync.status
    if problems := list(problems_of(sync).values()):
        first = worst(problems)
        return first._replace(evidence=tuple(each.cause for each in problems[:10] if each is not first))
    if sync.spec.paused or sync.spec.plan_only:
        return Verdict(
            "idle",
            "Paused" if sync.spec.paused else "Plan only",
            "it deploys nothing",
            f"run `howbectl sync resume {sync.metadata.name}`",
        )
    if status.observed_generation < sync.metadata.generation or any(
        it.state == syncs.PENDING for it in status.folders
    ):
        return Verdict("busy", "Syncing", "it is reading the repository, or deploying its commit")
    remarks = tuple(f"{each.path}: {each.message}" for each in status.folders if each.message)
    return Verdict(
        "ok", "Following", evidence=(f"it has read commit {syncs.short(status.commit)}", *remarks[:10])
    )


def origin_of(obj: ApiObject) -> str:
    """Return `from commit 3f9c2d1a7b of sync home`, or "" if no sync has deployed it."""
    name, _, commit = obj.metadata.annotations.get(syncs.ORIGIN, "").partition("@")
    return f"from commit {commit} of sync {name}" if commit else ""


def with_origin(verdict: Verdict, obj: ApiObject) -> Verdict:
    """Add the commit that the object was synced from to the verdict. It goes into the cause, because lists
    show no evidence. A verdict without a cause gets it as evidence."""
    if not (origin := origin_of(obj)):
        return verdict
    if not verdict.cause:
        return verdict._replace(evidence=(*verdict.evidence, f"it was last synced {origin}"))
    return verdict._replace(cause=f"{verdict.cause} (last synced {origin})")
