"""What runs a service's pods: a Deployment, DaemonSet or Job, and what they wait for."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from h9s.api.stacks import stack_labels
from h9s.api.stacks.stack_names import digest
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES
from h9s.compose.conversion.context import Service, label_value, metadata_of
from h9s.compose.conversion.health import has_health_check, is_unchecked
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.volumes import unnamed_claim
from h9s.compose.project import Model

_MODES = ("replicated", "global", "replicated-job", "global-job")
#: The results of `_workload_mode` that become a Job.
_JOB_MODES = ("replicated-job", "one-off")
_RESTART = re.compile(r"(no|always|unless-stopped|on-failure)(?::([0-9]{1,9}))?")
#: Swarm's condition for each value of `restart`.
_CONDITIONS = {"no": "none", "always": "any", "unless-stopped": "any", "on-failure": "on-failure"}
#: What a Job's `backoffLimit` is where Docker has no limit.
_NO_LIMIT = 2**31 - 1
#: For how long Swarm watches a new task.
_MONITOR_SECONDS = 5
#: How long an update may make no progress, besides `minReadySeconds`, before it counts as failed.
_PROGRESS_SECONDS = 600


class _Restart(NamedTuple):
    """When a service's containers are restarted."""

    #: As Swarm names it: `any`, `none` or `on-failure`. It is "" if the file does not say.
    condition: str
    #: The limit in `restart: on-failure:3`.
    attempts: int | None = None


def add_dependencies(service: Service, services: Mapping[str, Service]) -> None:
    """Hold the pods back until their dependencies are met."""
    keys = service.keys.section("depends_on")
    wanted = []
    for name in keys:
        entry = keys.section(name)
        other = services.get(name)
        condition = entry.take("condition")
        # `restart: false` needs no warning, whether it is written as a boolean or as text.
        entry.accept("restart", False, "false")
        if not entry.take("required"):
            entry.note("required", "it is part of the stack, so the service waits for it", about=name)
        # A service that is left out, or has no replicas, would be waited for forever.
        if other is None or not other.replicas:
            continue
        if condition == stack_labels.HEALTHY and is_unchecked(other.keys):
            entry.note(
                "condition", f"it waits only until {name} is running, because its health check is turned off"
            )
        wanted.append(f"{label_value(name)}={condition}")
    if wanted:
        service.annotations[stack_labels.DEPENDS_ON] = ",".join(sorted(wanted))
        service.pod["schedulingGates"] = [{"name": stack_labels.DEPENDS_ON}]


def is_task(service: Service, awaited: set[str]) -> bool:
    """Return whether the service becomes a Job.

    `awaited` has the conditions that other services name for it in `depends_on`, such as `service_healthy`.
    """
    return _workload_mode(service, awaited) in _JOB_MODES


def _workload_mode(service: Service, awaited: set[str]) -> str:
    """Return how the service runs: `replicated`, `global`, or one of `_JOB_MODES`.

    A service is a job if the file says so, or if another service waits for it to complete. It is `one-off` if
    it is never restarted, and has neither ports nor a health check.
    """
    keys = service.keys
    mode = service.deploy.choice("mode", _MODES)
    is_one_off = _restart(service).condition == "none" and not (keys.peek("ports") or has_health_check(keys))
    if mode.endswith("-job") or stack_labels.COMPLETED in awaited:
        return "replicated-job"
    if mode == "replicated" and is_one_off:
        return "one-off"
    return mode


def add_workload(service: Service, awaited: set[str]) -> None:
    """Add the service's Deployment, DaemonSet or Job.

    `awaited` has the conditions for which other services wait on it.
    """
    mode = _workload_mode(service, awaited)
    _warn_if_not_global(service, mode)
    metadata = _workload_metadata(service, mode)
    if mode in _JOB_MODES:
        _add_job(service, awaited, metadata)
    else:
        _warn_of_restarts(service)
        _add_long_running(service, metadata, is_global=mode == "global")


def _warn_if_not_global(service: Service, mode: str) -> None:
    """Warn if the file asks for a pod on each machine, but the service becomes a Job."""
    deploy = service.deploy
    if deploy.peek("mode") == "global-job":
        deploy.lose(
            "mode",
            "the job runs once, not on each machine; use mode: global, and let it sleep when it is done",
        )
    elif deploy.peek("mode") == "global" and mode != "global":
        deploy.note(
            "mode", "it runs once, not on each machine, because other services wait for it to complete"
        )


def _workload_metadata(service: Service, mode: str) -> Model:
    metadata = service.metadata_of(service.deploy)
    metadata["annotations"][stack_labels.MODE] = mode
    if service.has_traefik:
        metadata["labels"][stack_labels.ROUTING_LABEL] = stack_labels.PROXY
    elif service.is_proxied or service.has_proxied_hosts:
        metadata["labels"][stack_labels.ROUTING_LABEL] = stack_labels.PROXIED
    claim = unnamed_claim(service.stack, service.name)
    # A claim would bind a job to the machine of its last run. So a job keeps the volumes of its image in the
    # claim only if the stack has that claim anyway.
    if claim and (mode != "replicated-job" or ("PersistentVolumeClaim", claim) in service.stack.manifests):
        metadata["annotations"][IMAGE_VOLUMES] = claim
    return metadata


def _add_job(service: Service, awaited: set[str], metadata: Model) -> None:
    service.annotations.pop(stack_labels.RESTART, None)
    if stack_labels.HEALTHY not in awaited and "healthcheck" not in service.keys:
        # Nobody asks for the health of this task. The annotations would only change the Job, and so make a
        # finished one run again.
        service.annotations.pop(stack_labels.HEALTH_CHECK, None)
        service.annotations.pop(stack_labels.REACH_UNREADY, None)
    spec = _job(service)
    # A Job cannot be changed. Its name has a hash of its spec, so it runs again exactly when the spec
    # differs.
    name = f"{service.object_name}-{digest(spec)}"
    service.stack.add("batch/v1/Job", name, {"spec": spec}, service.keys, metadata)


def _warn_of_restarts(service: Service) -> None:
    """Warn if a service that is not a Job is restarted more often than its file asks."""
    keys, deploy = service.keys, service.deploy
    restart = _restart(service)
    if service.is_for_swarm and restart.condition in ("none", "on-failure"):
        origin, key = (deploy, "restart_policy") if "restart_policy" in deploy else (keys, "restart")
        origin.note(key, "it is restarted whenever it exits; for a task, set deploy.mode: replicated-job")
    elif restart.condition == "none" or restart.attempts:
        keys.note("restart", "after a crash it is restarted anyway, and without a limit")


def _add_long_running(service: Service, metadata: Model, *, is_global: bool) -> None:
    """Add a DaemonSet for a global service, and a Deployment for any other."""
    spec: Model = {
        "selector": {"matchLabels": service.stack.selector(service.name)},
        "template": _template(service),
    }
    update = service.deploy.section("update_config")
    spec["minReadySeconds"] = update.seconds("delay")
    action = update.choice("failure_action", ("pause", "continue", "rollback"))
    if action == "rollback" and not is_global:
        metadata["annotations"][stack_labels.ROLLBACK] = stack_labels.ON_FAILURE
        spec["minReadySeconds"] = max(spec["minReadySeconds"], update.seconds("monitor") or _MONITOR_SECONDS)
    elif action != "pause":
        update.note(
            "failure_action", "ignored: an update whose new pods do not become ready stops at that point"
        )
    if is_global:
        spec["updateStrategy"] = _strategy(service, is_global=True)
        service.stack.add("apps/v1/DaemonSet", service.object_name, {"spec": spec}, service.keys, metadata)
    else:
        spec |= {"replicas": service.replicas, "strategy": _strategy(service, is_global=False)}
        spec["progressDeadlineSeconds"] = min(_PROGRESS_SECONDS + spec["minReadySeconds"], _NO_LIMIT)
        service.stack.add("apps/v1/Deployment", service.object_name, {"spec": spec}, service.keys, metadata)


def convert_restart(service: Service) -> None:
    """Let a container that has done its work stay ended, as in Compose, unless `restart` says otherwise."""
    if not service.is_for_swarm and _restart(service).condition != "any":
        service.annotations[stack_labels.RESTART] = stack_labels.ON_FAILURE


def _restart(service: Service) -> _Restart:
    """Read `restart` and `deploy.restart_policy`, which wins. Raises InvalidError."""
    policy = service.deploy.section("restart_policy")
    from_restart_key = _read_restart_key(service.keys)
    if "condition" in policy:
        condition = policy.choice("condition", ("any", "none", "on-failure", "on_failure"))
        return _Restart(condition.replace("_", "-"))
    return from_restart_key


def _read_restart_key(keys: Keys) -> _Restart:
    written = keys.take("restart", "")
    # Compose accepts Swarm's conditions here too.
    if written in ("", "any", "none"):
        return _Restart(written)
    found = _RESTART.fullmatch(written)
    if not found:
        raise keys.error("restart", "must be one of no, always, on-failure, unless-stopped")
    return _Restart(_CONDITIONS[found[1]], int(found[2]) if found[2] else None)


def _job(service: Service) -> Model:
    policy = service.deploy.section("restart_policy")
    restart = _restart(service)
    if restart.condition:
        repeats = restart.condition != "none"
    else:
        # By default, Swarm repeats a job that fails, and Compose does not repeat a service that others
        # wait for.
        repeats = str(service.deploy.peek("mode")).endswith("-job")
    limit = policy.integer("max_attempts", restart.attempts or 0) or _NO_LIMIT
    service.pod["restartPolicy"] = "Never"
    return {
        "completions": service.replicas,
        "parallelism": service.replicas,
        "backoffLimit": limit if repeats else 0,
        "template": _template(service),
    }


def _strategy(service: Service, *, is_global: bool) -> Model:
    update = service.deploy.section("update_config")
    # In Swarm, a parallelism of 0 updates all replicas at once.
    step = update.integer("parallelism", 1) or "100%"
    starts_first = update.choice("order", ("stop-first", "start-first")) == "start-first"
    if starts_first and service.container.get("ports"):
        update.note("order", "old pods stop first, because they use a port on their machine")
        starts_first = False
    elif starts_first and service.writes_alone:
        update.note(
            "order", "the old pod stops first, so that two pods never write to its volumes at the same time"
        )
        starts_first = False
    if service.writes_alone and not is_global:
        # Only Recreate waits for the old pod to stop even if the new one would run on another node.
        return {"type": "Recreate"}
    limits = {"maxSurge": step if starts_first else 0, "maxUnavailable": 0 if starts_first else step}
    return {"type": "RollingUpdate", "rollingUpdate": limits}


def _template(service: Service) -> Model:
    labels = service.metadata_of(service.keys)
    annotations = metadata_of(service.keys, "annotations")
    metadata = {
        "labels": labels["labels"] | service.labels | service.stack.selector(service.name),
        "annotations": labels["annotations"] | annotations["annotations"] | service.annotations,
    }
    if service.is_like_docker:
        metadata["annotations"][stack_labels.LIKE_DOCKER] = "true"
    # Docker gives a container neither a token nor variables such as DB_PORT=tcp://...
    spec = {"automountServiceAccountToken": False, "enableServiceLinks": False, **_filled(service.pod)}
    spec.setdefault("containers", [service.container])
    spec |= {key: [*map(_filled, spec[key])] for key in ("initContainers", "containers") if key in spec}
    return {"metadata": metadata, "spec": spec}


def _filled(values: Model) -> Model:
    """Return the values without the mappings that are empty, or that hold only empty lists and mappings."""
    return {
        key: value
        for key, value in values.items()
        if not isinstance(value, dict) or any(v not in ([], {}) for v in value.values())
    }
