"""When the cluster's backups can take over from another backup job."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s.client.cluster.backup_targets import why_no_backups
from h9s.errors import ForbiddenError


def target(phase, schedule="0 3 * * *"):
    made = BackupTarget()
    made.spec.schedule, made.status.phase = schedule, phase
    return made


async def answer(targets):
    async def list_targets(_):
        if targets is None:
            raise ForbiddenError("no")
        return SimpleNamespace(items=targets)

    return await why_no_backups(cast("Any", SimpleNamespace(list=list_targets)))


@pytest.mark.parametrize(
    ("targets", "cause"),
    [
        (None, "you may not see"),
        ([], "has no backup target"),
        ([target(""), target("Failed")], "no backup target is ready"),
        ([target("Failed"), target("Ready", "never")], "has a schedule"),
    ],
)
async def test_a_target_must_be_ready_and_have_a_schedule(targets, cause):
    assert cause in await answer(targets)


async def test_one_good_target_is_enough():
    assert await answer([target("Failed"), target("Ready")]) == ""
