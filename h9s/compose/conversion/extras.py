"""The keys of a service that Kubernetes has no fields for, and that become annotations of its pod."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable
from typing import TypeVar

from h9s.api.stacks import stack_labels
from h9s.api.workloads import container_extras
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.keys import Keys

T = TypeVar("T")


def checked(keys: Keys, key: str, read: Callable[[str], T], text: str) -> T:
    """Return what `read` makes of the text. Its ValueError becomes the error about the key."""
    try:
        return read(text)
    except ValueError as error:
        raise keys.error(key, str(error)) from error


def annotate(service: Service, annotation: str, entry: str, separator: str = ",") -> None:
    """Add an entry to the annotation's list."""
    before = service.annotations.get(annotation)
    service.annotations[annotation] = f"{before}{separator}{entry}" if before else entry


def convert_ulimits(service: Service) -> None:
    limits = service.keys.section("ulimits")
    for name in sorted(limits):
        if isinstance(value := limits.take(name), dict):
            value = f"{limits.section(name).take('soft')}:{limits.section(name).take('hard')}"
        limit = checked(limits, name, container_extras.ulimit, f"{name}={value}")
        annotate(service, stack_labels.ULIMITS, f"{name}={limit.soft}:{limit.hard}")


def convert_devices(service: Service) -> None:
    for entry in service.keys.entries("devices"):
        source, target, permissions = (entry.take(key, "") for key in ("source", "target", "permissions"))
        text = f"{source}:{target}:{permissions}" if source.startswith("/") else source
        checked(entry, "", container_extras.device, text)
        annotate(service, stack_labels.DEVICES, text, "\n")


def convert_name_servers(service: Service) -> None:
    """Convert the key `dns`.

    A server that pods cannot reach is left out, because they could not resolve outside names with it.
    """
    keys, stack = service.keys, service.stack
    service_at_address = {
        network.get("ipv4_address"): name
        for name in stack.top.section("services")
        for network in (stack.entry("services", name).peek("networks") or {}).values()
        if network
    }
    networks = [stack.entry("networks", name) for name in keys.peek("networks") or ()]
    is_cut_off = keys.peek("network_mode") == "none" or (
        networks and all(each.boolean("internal") for each in networks)
    )
    for index, text in enumerate(keys.take("dns", ())):
        checked(keys, "dns", ipaddress.ip_address, text)
        if keys.peek("network_mode") == "host" and index >= 3:
            keys.note("dns", f"{text} is ignored: resolvers use at most three servers")
        elif keys.peek("network_mode") == "host":
            # As in Docker, where such a container does not know the names of services.
            service.pod["dnsPolicy"] = "None"
            service.pod["dnsConfig"].setdefault("nameservers", []).append(text)
        elif text in service_at_address:
            keys.lose(
                "dns",
                f"{text} is ignored: the service {service_at_address[text]} has another address here; "
                "publish its port 53, and use a node's address",
            )
        elif is_cut_off:
            keys.note("dns", "ignored: the service cannot reach anything outside its networks")
        else:
            try:
                annotate(service, stack_labels.DNS, container_extras.name_server(text))
            except ValueError:
                keys.note("dns", f"{text} is ignored: the cluster's DNS cannot forward queries to it")


def note_logging(service: Service) -> None:
    """Report a logging driver that sends the logs to another program as a lost function."""
    driver = (service.keys.peek("logging") or {}).get("driver") or "local"
    if driver not in ("json-file", "local", "none", "journald"):
        service.keys.lose(
            "logging",
            "the logs stay on the node, for howbectl logs: to send them on, run a collector with"
            " deploy.mode: global",
            about=driver,
        )
