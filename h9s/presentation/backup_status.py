"""What `cluster status` and `notify` say of backup targets. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s.api.backups.backups import problems
from h9s.syntax.durations import human_duration


def ages(target: BackupTarget, now: float) -> str:
    """Return the ages of a target's backups, such as `last complete 5h ago, last proven never`."""
    complete, proven = (
        f"{human_duration(max(now - time.seconds, 0))} ago" if time.seconds else "never"
        for time in (target.status.last_complete_time, target.status.last_proven_time)
    )
    return f"last complete {complete}, last proven {proven}"


def lines(targets: Sequence[BackupTarget], now: float) -> list[str]:
    """Return the warnings and the ages of each target."""
    texts = []
    for target in targets:
        about = f"backups to {target.metadata.name}"
        warnings = (*problems(target, now).values(), *target.status.warnings)
        texts += [*(f"warning: {about}: {each}" for each in warnings), f"{about}: {ages(target, now)}"]
    return texts or ["volumes are not backed up: see `howbectl backup target add`"]


def document(target: BackupTarget, now: float) -> dict[str, Any]:
    """Return a target's warnings and times as a document for programs. What has never happened is None."""
    status = target.status
    fields: dict[str, Any] = {"name": target.metadata.name}
    for key, time in (("lastComplete", status.last_complete_time), ("lastProven", status.last_proven_time)):
        fields[f"{key}Time"] = time.ToJsonString() if time.seconds else None
        fields[f"{key}AgeSeconds"] = max(int(now) - time.seconds, 0) if time.seconds else None
    return fields | {"problems": problems(target, now), "warnings": list(status.warnings)}
