"""The resources of h9s.io/v1 that are not stored: what Kubernetes has no API for.

These resources have no permissions of their own. Their handlers call the apiservers as howbectl would for the
same user, and each of these calls is authorized by itself (see `authentication.delegation_of`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from aiohttp import web

from h9s.client import Client
from h9s.clock import Clock
from h9s.concurrency.imports import load_modules
from h9s.gateway.custom.definitions import Definitions
from h9s.gateway.objects.cache import SerializationCache
from h9s.gateway.own_api import (
    backup_removals,
    changes,
    diagnoses,
    drains,
    plans,
    saved_logs,
    settings,
    usage,
)
from h9s.gateway.own_api.changes.verdicts import Shared
from h9s.gateway.own_api.history.reads import serve_diffs, serve_history, serve_revisions
from h9s.gateway.own_api.history.undo import serve_undo
from h9s.gateway.own_api.progress import UpdateAnswers
from h9s.gateway.own_api.raft import Raft
from h9s.gateway.own_api.volume_files import VolumeFiles
from h9s.gateway.request import ApiRequest
from h9s.programs.worker_processes import Workers

Handler = Callable[[ApiRequest], Awaitable[web.StreamResponse]]

#: How many requests may push a stack's files to volumes at the same time. Each holds a thread and a pod.
_CONCURRENT_PUSHES = 4


def handlers(
    own_client: Client,
    cache: SerializationCache,
    definitions: Definitions,
    workers: Workers,
    *,
    clock: Clock,
    kill_command: Sequence[str],
) -> dict[str, Handler]:
    """Return the handler of each of `resources.OWN_RESOURCES`, by its kind. It serves all verbs.

    `own_client` has the gateway's identity. `kill_command` kills and restarts the replica whose name is
    appended to it. Only a local cluster has one.
    """
    raft = Raft(own_client, clock=clock, kill_command=kill_command)
    pushes = asyncio.Semaphore(_CONCURRENT_PUSHES)
    answers = UpdateAnswers()
    stacks = partial(_stacks, definitions=definitions, workers=workers, pushes=pushes, answers=answers)
    return {
        "BackupRemoval": backup_removals.serve,
        "BackupTargetAction": partial(_act_on_backup_target, answers=answers),
        "Change": partial(changes.serve, cache=cache, own_client=own_client, clock=clock, shared=Shared()),
        "Diagnosis": diagnoses.serve,
        "Drain": partial(drains.serve, clock=clock),
        "Failover": raft.failovers,
        "Plan": plans.serve,
        "Recipient": _recipients,
        "RecipientAction": _recipients,
        "Replica": raft.replicas,
        "NodeUsage": usage.serve,
        "PodUsage": usage.serve,
        "Diff": serve_diffs,
        "HistoryPoint": serve_history,
        "Revision": serve_revisions,
        "SavedLog": saved_logs.serve,
        "SettingGroup": settings.serve,
        "Stack": stacks,
        "StackAction": stacks,
        "Submission": partial(
            _submit, definitions=definitions, workers=workers, pushes=pushes, answers=answers, clock=clock
        ),
        "SyncAction": _sync_actions,
        "Undo": serve_undo,
        "VolumeFiles": VolumeFiles().serve,
    }


async def _act_on_backup_target(request: ApiRequest, *, answers: UpdateAnswers) -> web.StreamResponse:
    # The module is imported at its first use, as in `_stacks`.
    await load_modules("h9s.gateway.own_api.backup_target_actions")
    from h9s.gateway.own_api import backup_target_actions

    return await backup_target_actions.serve(request, answers=answers)


async def _stacks(
    request: ApiRequest,
    *,
    definitions: Definitions,
    workers: Workers,
    pushes: asyncio.Semaphore,
    answers: UpdateAnswers,
) -> web.StreamResponse:
    # The module is imported at its first use, in a thread. The statement below then finds it loaded.
    await load_modules("h9s.gateway.own_api.stacks")
    from h9s.gateway.own_api import stacks

    return await stacks.serve(
        request, definitions=definitions, workers=workers, pushes=pushes, answers=answers
    )


async def _recipients(request: ApiRequest) -> web.StreamResponse:
    # The module is imported at its first use, as in `_stacks`.
    await load_modules("h9s.gateway.own_api.recipients")
    from h9s.gateway.own_api import recipients

    return await recipients.serve(request)


async def _sync_actions(request: ApiRequest) -> web.StreamResponse:
    # The module is imported at its first use, as in `_stacks`.
    await load_modules("h9s.gateway.own_api.sync_actions")
    from h9s.gateway.own_api import sync_actions

    return await sync_actions.serve(request)


async def _submit(
    request: ApiRequest,
    *,
    definitions: Definitions,
    workers: Workers,
    pushes: asyncio.Semaphore,
    answers: UpdateAnswers,
    clock: Clock,
) -> web.StreamResponse:
    # The module is imported at its first use, as in `_stacks`.
    await load_modules("h9s.gateway.own_api.submissions")
    from h9s.gateway.own_api import submissions

    return await submissions.serve(
        request, definitions=definitions, workers=workers, pushes=pushes, answers=answers, clock=clock
    )
