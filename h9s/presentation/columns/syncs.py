"""Columns of Syncs. Pure."""

from __future__ import annotations

from typing import Any

from h9s._pb.sync_pb2 import Sync
from h9s.api.stacks import syncs
from h9s.presentation.columns.column import AGE, NAME, NONE, Column

COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    Sync: (
        NAME,
        Column("URL", lambda sync: sync.spec.url),
        Column("Commit", lambda sync: syncs.short(sync.status.commit) or NONE),
        Column("Paused", lambda sync: str(syncs.is_paused(sync) or sync.spec.plan_only)),
        Column("Folders", lambda sync: len(sync.status.folders)),
        Column("Failed", lambda sync: sum(each.state == syncs.FAILED for each in sync.status.folders)),
        Column("Error", lambda sync: sync.status.error or NONE),
        AGE,
    ),
}
