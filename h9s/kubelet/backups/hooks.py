"""The commands that pods ask for, by annotations, before and after their volumes are backed up."""

from __future__ import annotations

import json
import posixpath
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import NamedTuple

from h9s._pb import core_pb2, probes_pb2
from h9s.api.backups import backups
from h9s.errors import H9sError, RefusedError
from h9s.kubelet.containers import container_roles
from h9s.kubelet.probes.handlers import ProbedContainer, run_command
from h9s.kubelet.runtime.interface import Runtime
from h9s.syntax.durations import parse_duration

#: The default timeouts. A database dump may take long. Velero's hooks have Velero's default.
_OWN_TIMEOUT, _VELERO_TIMEOUT = "1h", "30s"
_LONGEST_OUTPUT = 300


class Hook(NamedTuple):
    """One command that runs before or after a backup. `annotation` names the annotation that asks for it.

    `seconds` is its timeout. With `may_fail`, a failure is only a warning.
    """

    annotation: str
    command: list[str]
    container: str
    seconds: float
    may_fail: bool


def hook_of(pod: core_pb2.Pod, *, is_before: bool) -> Hook | None:
    """Return the hook that the pod asks for before or after a backup, if any. Raises RefusedError for
    annotations that make no sense."""
    annotations = pod.metadata.annotations
    # A pod can ask in two ways: with h9s's own annotation, which has a shell script, or with Velero's
    # annotations.
    own = backups.BEFORE if is_before else backups.AFTER
    prefix = backups.VELERO_BEFORE if is_before else backups.VELERO_AFTER
    if (
        is_before
        and f"{prefix.removeprefix('pre.')}command" in annotations
        and f"{prefix}command" not in annotations
    ):
        # Velero's first version of these annotations had no "pre.".
        prefix = prefix.removeprefix("pre.")
    script = annotations.get(own, "")
    velero_command = annotations.get(f"{prefix}command", "").strip()
    if not (script or velero_command):
        return None
    on_error = annotations.get(f"{prefix}on-error", "Fail")
    try:
        if script and velero_command:
            raise ValueError(f"{own} has a command too")
        if on_error not in ("Fail", "Continue"):
            raise ValueError("on-error must be Fail or Continue")
        if script:
            command = ["sh", "-c", script]
        elif velero_command.startswith("["):
            command = json.loads(velero_command)
        else:
            command = [velero_command]
        if not command or not all(isinstance(word, str) for word in command):
            raise ValueError("the command must be a list of strings")
        seconds = parse_duration(
            annotations.get(f"{prefix}timeout") or (_OWN_TIMEOUT if script else _VELERO_TIMEOUT)
        )
        if seconds > parse_duration(_OWN_TIMEOUT):
            raise ValueError(
                f"the timeout can be at most {_OWN_TIMEOUT}, because all other volumes of the node wait for "
                "it"
            )
    except (ValueError, RecursionError) as error:
        raise RefusedError(f"pod {pod.metadata.name!r} has invalid annotations {prefix}*: {error}") from None
    container = annotations.get(f"{prefix}container") or pod.spec.containers[0].name
    return Hook(own if script else f"{prefix}command", command, container, seconds, on_error == "Continue")


@asynccontextmanager
async def between_hooks(
    runtime: Runtime, pods: Sequence[core_pb2.Pod], warn: Callable[[str], None]
) -> AsyncIterator[None]:
    """Run the pods' before hooks, then the block, then their after hooks. Once a pod's before hook has begun,
    its after hook runs even if something fails. Raises RefusedError."""
    hooks = [(pod, hook_of(pod, is_before=True), hook_of(pod, is_before=False)) for pod in pods]
    async with AsyncExitStack() as stack:
        for pod, before, after in hooks:
            if after is not None:
                stack.push_async_callback(_run, runtime, pod, after, warn)
            if before is not None:
                await _run(runtime, pod, before, warn)
        yield


async def _run(runtime: Runtime, pod: core_pb2.Pod, hook: Hook, warn: Callable[[str], None]) -> None:
    what = f"{hook.annotation} of pod {pod.metadata.namespace}/{pod.metadata.name}"
    if posixpath.basename(hook.command[0]) == "fsfreeze":
        warn(f"{what} was skipped: fsfreeze could stop the node's whole disk, and h9s freezes the pod itself")
        return
    container = container_roles.find(pod, hook.container)
    try:
        ids = {each.name: each.id for each in (await runtime.observe(pod.metadata.uid)).running}
        if container is None or hook.container not in ids:
            raise RefusedError(f"no container {hook.container!r} runs")
        # A command needs no address of the pod, so that is left empty.
        target = ProbedContainer(container, ids[hook.container], "")
        action = probes_pb2.ExecAction(command=hook.command)
        await run_command(runtime, target, action, timeout_seconds=hook.seconds)
    except (H9sError, TimeoutError, ValueError) as error:
        cause = f"it took more than {hook.seconds:g} s" if isinstance(error, TimeoutError) else str(error)
        problem = f"{what} has failed: {' '.join(cause.split())[:_LONGEST_OUTPUT]}"
        if not hook.may_fail:
            raise RefusedError(problem) from None
        warn(problem)
