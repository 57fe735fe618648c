"""Rules for probes and lifecycle hooks."""

from __future__ import annotations

import signal

from h9s._pb import core_pb2, probes_pb2
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors

_SIGNALS = {
    *signal.Signals.__members__,
    *(f"SIGRTMIN+{n}" for n in range(1, 16)),
    *(f"SIGRTMAX-{n}" for n in range(1, 15)),
}
#: The name of an HTTP header may have these characters, besides letters and digits.
_HEADER_PUNCTUATION = frozenset("!#$%&'*+-.^_`|~")


def probe_and_hook_errors(container: core_pb2.Container, path: str) -> FieldErrors:
    """Return the errors in a container's probes and hooks."""
    errors: FieldErrors = []
    if container.HasField("liveness_probe"):
        errors += _probe_errors(container.liveness_probe, f"{path}.livenessProbe", succeeds_once=True)
    if container.HasField("startup_probe"):
        errors += _probe_errors(container.startup_probe, f"{path}.startupProbe", succeeds_once=True)
    if container.HasField("readiness_probe"):
        probe = container.readiness_probe
        errors += _probe_errors(probe, f"{path}.readinessProbe", succeeds_once=False)
        if probe.HasField("termination_grace_period_seconds"):
            message = "must not be set for readiness probes: they do not stop containers"
            errors += check.error(f"{path}.readinessProbe.terminationGracePeriodSeconds", message)
    if container.HasField("lifecycle"):
        lifecycle = container.lifecycle
        for name, place in (("post_start", "postStart"), ("pre_stop", "preStop")):
            if check.has(lifecycle, name):
                errors += _handler_errors(getattr(lifecycle, name), f"{path}.lifecycle.{place}")
        if lifecycle.stop_signal and lifecycle.stop_signal not in _SIGNALS:
            message = f"{lifecycle.stop_signal!r} is not a signal such as SIGTERM"
            errors += check.error(f"{path}.lifecycle.stopSignal", message)
    return errors


def sleep_errors(container: core_pb2.Container, path: str, grace_seconds: int) -> FieldErrors:
    """Check that no hook sleeps for longer than the pod's grace period."""
    errors: FieldErrors = []
    for name, hook in (
        ("postStart", container.lifecycle.post_start),
        ("preStop", container.lifecycle.pre_stop),
    ):
        if hook.sleep.seconds > max(grace_seconds, 0):
            message = f"must not be longer than terminationGracePeriodSeconds, {grace_seconds}"
            errors += check.error(f"{path}.lifecycle.{name}.sleep", message)
    # Earlier releases lacked this rule, so an object that was stored with the error can still be updated.
    return check.recent(errors)


def _probe_errors(probe: probes_pb2.Probe, path: str, *, succeeds_once: bool) -> FieldErrors:
    """Return the errors in a probe. With `succeeds_once`, its `successThreshold` may not be above 1."""
    errors = check.exactly_one(probe, path, "exec", "http_get", "tcp_socket", "grpc")
    errors += _action_errors(probe, path)
    if probe.HasField("grpc"):
        errors += check.port(f"{path}.grpc.port", probe.grpc.port)
    errors += check.not_negative(
        probe,
        path,
        "initial_delay_seconds",
        "timeout_seconds",
        "period_seconds",
        "success_threshold",
        "failure_threshold",
    )
    if succeeds_once and probe.success_threshold > 1:
        errors += check.error(f"{path}.successThreshold", "must be 1")
    if probe.HasField("termination_grace_period_seconds"):
        grace = probe.termination_grace_period_seconds
        errors += check.at_least(f"{path}.terminationGracePeriodSeconds", grace, 1)
    return errors


def _handler_errors(handler: probes_pb2.LifecycleHandler, path: str) -> FieldErrors:
    errors = check.exactly_one(handler, path, "exec", "http_get", "tcp_socket", "sleep")
    errors += _action_errors(handler, path)
    return errors + check.not_negative(handler.sleep, f"{path}.sleep", "seconds")


def _action_errors(handler: probes_pb2.Probe | probes_pb2.LifecycleHandler, path: str) -> FieldErrors:
    if handler.HasField("exec"):
        return check.required(f"{path}.exec.command", handler.exec.command)
    if handler.HasField("tcp_socket"):
        return check.port_or_name(f"{path}.tcpSocket.port", handler.tcp_socket.port)
    if not handler.HasField("http_get"):
        return []
    action = handler.http_get
    errors = check.port_or_name(f"{path}.httpGet.port", action.port)
    errors += check.enum(f"{path}.httpGet.scheme", action.scheme, ("HTTP", "HTTPS"))
    for index, header in enumerate(action.http_headers):
        if not header.name or not all(char.isalnum() or char in _HEADER_PUNCTUATION for char in header.name):
            message = f"{header.name!r} is not the name of a header"
            errors += check.error(f"{path}.httpGet.httpHeaders[{index}].name", message)
    return errors
