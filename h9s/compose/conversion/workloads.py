"""What runs a service's pods: a Deployment, DaemonSet or Job, and what they wait for."""

from __future__ import annotations

import re
from collections.abc import Mapping

from h9s.api.stacks import stack_labels
from h9s.api.stacks.stack_names import digest
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES
from h9s.compose.conversion.context import Service, label_value, metadata_of
from h9s.compose.conversion.health import has_health_check, is_unchecked
from h9s.compose.conversion.volumes import unnamed_claim
from h9s.compose.project import Model

_MODES = ("replicated", "global", "replicated-job", "global-job")
_RESTART = re.compile(r"(no|always|unless-stopped|on-failure)(?::([0-9]{1,9}))?")
_CONDITIONS = {"no": "none", "on-failure": "on-failure"}
#: What a Job's `backoffLimit` is where Docker has no limit.
_NO_LIMIT = 2**31 - 1
#: For how long Swarm watches a new task.
_MONITOR_SECONDS = 5


def add_dependencies(service: Service, services: Mapping[str, Service]) -> None:
    """Hold the pods back until their dependencies are met."""
    keys = service.keys.section("depends_on")
    wanted = []
    for name in keys:
        entry, other = keys.section(name), services.get(name)
        condition = entry.take("condition")
        entry.accept("restart", False, "false")
        if not entry.take("required"):
            entry.note("required", "it is part of the stack, so the service waits for it", about=name)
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

    `awaited` has the conditions for which other services wait on it.
    """
    keys, mode = service.keys, service.deploy.choice("mode", _MODES)
    is_one_off = _restart(service)[0] == "none" and not (keys.peek("ports") or has_health_check(keys))
    return mode.endswith("-job") or stack_labels.COMPLETED in awaited or (mode == "replicated" and is_one_off)


def add_workload(service: Service, awaited: set[str]) -> None:
    """Add the service's Deployment, DaemonSet or Job.

    `awaited` has the conditions for which other services wait on it.
    """
    keys, deploy = service.keys, service.deploy
    mode = deploy.choice("mode", _MODES)
    restart, attempts = _restart(service)
    if mode == "global-job":
        deploy.lose(
            "mode",
            "the job runs once, not on each machine; use mode: global, and let it sleep when it is done",
        )
    if mode.endswith("-job") or stack_labels.COMPLETED in awaited:
        if mode == "global":
            deploy.note(
                "mode", "it runs once, not on each machine, because other services wait for it to complete"
            )
        mode = "replicated-job"
    elif is_task(service, awaited):
        mode = "one-off"
    metadata = service.metadata_of(deploy)
    metadata["annotations"][stack_labels.MODE] = mode
    if service.has_traefik or service.is_proxied:
        metadata["labels"][stack_labels.ROUTING_LABEL] = (
            stack_labels.PROXY if service.has_traefik else stack_labels.PROXIED
        )
    claim = unnamed_claim(service.stack, service.name)
    # A task that only prepares something should not wait for the machine of its last run.
    if claim and (mode != "replicated-job" or ("PersistentVolumeClaim", claim) in service.stack.manifests):
        metadata["annotations"][IMAGE_VOLUMES] = claim
    if mode in ("replicated-job", "one-off"):
        service.annotations.pop(stack_labels.RESTART, None)
        if stack_labels.HEALTHY not in awaited and "healthcheck" not in keys:
            # Nobody asks for the health of this task, and a Job that differs would run again.
            service.annotations.pop(stack_labels.HEALTH_CHECK, None)
            service.annotations.pop(stack_labels.REACH_UNREADY, None)
        spec = _job(service, restart, attempts)
        # A Job cannot be changed. With a new name it runs again when, and only when, it differs.
        service.stack.add(
            "batch/v1/Job", f"{service.object_name}-{digest(spec)}", {"spec": spec}, keys, metadata
        )
        return
    if service.is_for_swarm and restart in ("none", "on-failure"):
        origin, key = (deploy, "restart_policy") if "restart_policy" in deploy else (keys, "restart")
        origin.note(key, "it is restarted whenever it exits; for a task, set deploy.mode: replicated-job")
    elif restart == "none" or attempts:
        keys.note("restart", "after a crash it is restarted anyway, and without a limit")
    spec = {"selector": {"matchLabels": service.stack.selector(service.name)}, "template": _template(service)}
    update = deploy.section("update_config")
    spec["minReadySeconds"] = update.seconds("delay")
    action = update.choice("failure_action", ("pause", "continue", "rollback"))
    if action == "rollback" and mode != "global":
        metadata["annotations"][stack_labels.ROLLBACK] = stack_labels.ON_FAILURE
        spec["minReadySeconds"] = max(spec["minReadySeconds"], update.seconds("monitor") or _MONITOR_SECONDS)
    elif action != "pause":
        update.note(
            "failure_action", "ignored: an update whose new pods do not become ready stops at that point"
        )
    if mode == "global":
        spec["updateStrategy"] = _strategy(service, is_global=True)
        service.stack.add("apps/v1/DaemonSet", service.object_name, {"spec": spec}, keys, metadata)
    else:
        spec |= {"replicas": service.replicas, "strategy": _strategy(service, is_global=False)}
        spec["progressDeadlineSeconds"] = min(600 + spec["minReadySeconds"], _NO_LIMIT)
        service.stack.add("apps/v1/Deployment", service.object_name, {"spec": spec}, keys, metadata)


def convert_restart(service: Service) -> None:
    """Let a container that has done its work stay ended, as in Compose, unless `restart` says otherwise."""
    if not service.is_for_swarm and _restart(service)[0] != "any":
        service.annotations[stack_labels.RESTART] = stack_labels.ON_FAILURE


def _restart(service: Service) -> tuple[str, int | None]:
    """Return the condition as Swarm names it, "" if the file has none, and the limit of `on-failure:3`."""
    policy = service.deploy.section("restart_policy")
    written = service.keys.take("restart", "")
    # Compose takes Swarm's words here too.
    found = _RESTART.fullmatch({"any": "always", "none": "no"}.get(written, written))
    if written and not found:
        raise service.keys.error("restart", "must be one of no, always, on-failure, unless-stopped")
    if "condition" in policy:
        return policy.choice("condition", ("any", "none", "on-failure", "on_failure")).replace("_", "-"), None
    return (_CONDITIONS.get(found[1], "any"), int(found[2]) if found[2] else None) if found else ("", None)


def _job(service: Service, restart: str, attempts: int | None) -> Model:
    policy = service.deploy.section("restart_policy")
    # Swarm repeats a job that fails; Compose does not repeat a service that others wait for.
    repeats = restart != "none" and (restart or str(service.deploy.peek("mode")).endswith("-job"))
    limit = policy.integer("max_attempts", attempts or 0) or _NO_LIMIT
    service.pod["restartPolicy"] = "Never"
    return {
        "completions": service.replicas,
        "parallelism": service.replicas,
        "backoffLimit": limit if repeats else 0,
        "template": _template(service),
    }


def _strategy(service: Service, *, is_global: bool) -> Model:
    update = service.deploy.section("update_config")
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
    labels, annotations = service.metadata_of(service.keys), metadata_of(service.keys, "annotations")
    metadata = {
        "labels": labels["labels"] | service.labels | service.stack.selector(service.name),
        "annotations": labels["annotations"] | annotations["annotations"] | service.annotations,
    }
    # Docker gives a container neither a token nor variables such as DB_PORT=tcp://...
    spec = {"automountServiceAccountToken": False, "enableServiceLinks": False, **_filled(service.pod)}
    spec.setdefault("containers", [service.container])
    spec |= {key: [*map(_filled, spec[key])] for key in ("initContainers", "containers") if key in spec}
    return {"metadata": metadata, "spec": spec}


def _filled(values: Model) -> Model:
    """Return the values without the mappings that say nothing."""
    return {
        key: value
        for key, value in values.items()
        if not isinstance(value, dict) or any(v not in ([], {}) for v in value.values())
    }
