"""Rules for the ClusterSettings. They refuse every default that a machine would refuse as its own setting."""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import IPv4Address

from h9s._pb.cluster_settings_pb2 import ClusterSettings, MachineDefaults, RebootWindow
from h9s.api import rules
from h9s.api.cluster import cluster_settings
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.errors import InvalidError
from h9s.syntax import cron_schedules, ingress_options
from h9s.syntax.addresses import is_ip

_MIN_WINDOW_MINUTES = 5
_MAX_WINDOW_MINUTES = 24 * 60


@rules.spec
def cluster_settings_errors(settings: ClusterSettings) -> FieldErrors:
    """Return the errors in the spec and the name of the ClusterSettings."""
    errors = _defaults_errors(settings.spec.machine_defaults, "spec.machineDefaults")
    errors += _window_errors(settings.spec.reboot_window, "spec.rebootWindow")
    if settings.metadata.name != cluster_settings.NAME:
        errors += check.error("metadata.name", f"there is one ClusterSettings, {cluster_settings.NAME!r}")
    return errors


@rules.status
def cluster_settings_status_errors(settings: ClusterSettings) -> FieldErrors:
    """Return the errors in the labels of former nodes. These labels are copied to new Nodes unchanged."""
    nodes = settings.status.former_nodes
    return check.each(
        "status.formerNodes", nodes, lambda node, path: check.labels(node.labels, f"{path}.labels")
    )


def _window_errors(window: RebootWindow, path: str) -> FieldErrors:
    errors = check.parses(f"{path}.timeZone", window.time_zone, cron_schedules.zone_of)
    if window.schedule:
        errors += check.parses(f"{path}.schedule", window.schedule, _require_fixed_times)
    if window.HasField("minutes"):
        errors += check.between(f"{path}.minutes", window.minutes, _MIN_WINDOW_MINUTES, _MAX_WINDOW_MINUTES)
    return errors


def _require_fixed_times(text: str) -> None:
    """Raise InvalidError unless the schedule has cron fields with a single minute, or is a shorthand for such
    fields, like `@daily`.
    """
    # An interval such as `@every 1h` has no fields.
    if cron_schedules.parse(text).fields:
        is_shorthand = text.strip().startswith("@")
        minute = text.split()[0]
        if is_shorthand or minute.isdecimal():
            return
    raise InvalidError("a window must open at one fixed minute, such as `0 4 * * sun`")


def _defaults_errors(defaults: MachineDefaults, path: str) -> FieldErrors:
    texts: tuple[tuple[str, str, Callable[[str], object]], ...] = (
        ("vip", defaults.vip, _require_host_address),
        ("maxHeaderSize", defaults.max_header_size, ingress_options.parse_header_size),
        ("acmeEmail", defaults.acme_email, ingress_options.require_email),
        ("acmeServer", defaults.acme_server, ingress_options.require_https_url),
        ("acmeCa", defaults.acme_ca, _require_certificates),
    )
    errors: FieldErrors = []
    for name, text, parse in texts:
        if text:
            errors += _parse_errors(f"{path}.{name}", text, parse)
    for index, name in enumerate(defaults.ingress_classes):
        errors += check.reference(f"{path}.ingressClasses[{index}]", name)
    for index, text in enumerate(defaults.trusted_proxies):
        errors += _parse_errors(f"{path}.trustedProxies[{index}]", text, ingress_options.parse_ranges)
    if (defaults.acme_server or defaults.acme_ca) and not defaults.acme_email:
        errors += check.error(f"{path}.acmeEmail", "is required if acmeServer or acmeCa is set")
    return errors


def _parse_errors(path: str, text: str, parse: Callable[[str], object]) -> FieldErrors:
    """Check that `parse` accepts the text without raising ValueError."""
    try:
        parse(text)
    except ValueError as error:
        return check.error(path, str(error))
    return []


def _require_host_address(text: str) -> None:
    if ":" in text or not is_ip(text):
        raise ValueError(f"{text[:60]!r} is not an IPv4 address")
    address = IPv4Address(text)
    if address.is_multicast or address.is_unspecified or address.is_reserved:
        raise ValueError(f"no machine can have the address {address}")


def _require_certificates(text: str) -> None:
    if cluster_settings.certificates_in(text).split() != text.split():
        raise ValueError("expected only certificates in PEM format")
