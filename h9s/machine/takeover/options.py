"""The machine's settings, from the command lines of the processes that it takes over. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from h9s._pb import machine_pb2
from h9s.api.ingress.ingress_classes import DEFAULT_CLASS
from h9s.apiserver.settings import Settings
from h9s.kubelet.settings.pools import parse_pools
from h9s.machine.takeover.processes import (
    HOWBELET_PROGRAM,
    INGRESS_PROGRAM,
    PROXY_PROGRAM,
    OldProcess,
    parse_options,
)
from h9s.machine_parts.inventory import Component
from h9s.machine_parts.layout import DEFAULT_BASE_PORT, HOWBELET, INGRESS, PROXY, Ports
from h9s.machine_parts.settings import EVICTION_FIELDS, IMAGE_GC_FIELDS
from h9s.syntax.addresses import is_ip

_PROGRAMS = {HOWBELET: HOWBELET_PROGRAM, PROXY: PROXY_PROGRAM, INGRESS: INGRESS_PROGRAM}
#: `differences` does not report these options. They name files that are taken over, become settings, or do
#: not apply under a supervisor.
_TAKEN_OVER = {
    *("client_config", "data_dir", "cluster_label", "node_name", "node_label", "node_taint", "address"),
    *("join", "token", "token_file", "remove_pods", "cleanup", "longest_grace", "warm_sandboxes"),
    # On an installed machine, the machine controller forwards this port instead of the proxy.
    "local_api_port",
    # The supervisor names its own components.
    "component_metrics",
}


def options_of(
    processes: Collection[OldProcess], apiserver: Settings | None
) -> machine_pb2.MachineConfiguration:
    """Return the settings with which `h9s server` or `h9s agent` goes on as the processes were started.
    `apiserver` is None on a worker."""
    settings = machine_pb2.MachineConfiguration()
    howbelet = next((process for process in processes if process.program == HOWBELET_PROGRAM), None)
    base = DEFAULT_BASE_PORT
    if apiserver is not None:
        settings.worker = howbelet is not None
        settings.node_name = apiserver.replica_id
        host, _, port = apiserver.api_address.rpartition(":")
        if is_ip(host.strip("[]")):
            settings.address = host.strip("[]")
        # The API port is the base port.
        base = int(port)
        metrics_host = apiserver.metrics_address.rpartition(":")[0]
        if is_ip(metrics_host.strip("[]")):
            settings.metrics_host = metrics_host.strip("[]")
    if howbelet is not None:
        options = howbelet.options
        settings.node_name = options["node_name"]
        if options["address"]:
            settings.address = options["address"]
        if options["runtime"] != "auto":
            settings.runtime = options["runtime"]
        if options["pod_network"] != "auto":
            settings.pod_network = options["pod_network"]
        for label in options["node_label"]:
            name, _, value = label.partition("=")
            settings.node_labels[name] = value
        settings.node_taints.extend(options["node_taint"])
        settings.devices.extend(options["device"])
        settings.shared_devices.extend(options["share_device"])
        settings.pools.update({name: str(folder) for name, folder in parse_pools(options["pool"]).items()})
        defaults = parse_options(HOWBELET_PROGRAM, ())
        for name in ("gpus", *IMAGE_GC_FIELDS, *EVICTION_FIELDS):
            if options[name] != defaults[name]:
                setattr(settings, name, options[name])
        if apiserver is None:
            # A worker has no API port, so its base port follows from the howbelet's port.
            base += options["port"] - Ports(base).howbelet
    if base != DEFAULT_BASE_PORT and 1024 <= base <= 65_000:
        settings.base_port = base
    for process in processes:
        if process.program == INGRESS_PROGRAM:
            settings.ingress = True
            if process.options.get("access_log") is False:
                settings.access_log = False
            classes = process.options.get("ingress_class", ())
            settings.ingress_classes.extend(name for name in classes if name != DEFAULT_CLASS)
            settings.trusted_proxies.extend(process.options.get("trusted_proxies", ()))
            for name in ("max_header_size", "acme_email", "acme_server", "acme_ca_file"):
                if value := process.options.get(name):
                    setattr(settings, name, str(value))
    return settings


def differences(processes: Collection[OldProcess], wanted: Iterable[Component]) -> Iterator[str]:
    """Yield the options of the old processes that the new components will not have."""
    new = {
        _PROGRAMS[component.name]: parse_options(_PROGRAMS[component.name], component.arguments)
        for component in wanted
        if component.name in _PROGRAMS
    }
    for process in processes:
        for name, value in new.get(process.program, {}).items():
            before = process.options.get(name)
            if name not in _TAKEN_OVER and before not in (value, "", "auto"):
                option = name.replace("_", "-")
                yield f"{process.program} --{option}: was {_text(before)}, will be {_text(value)}"


def _text(value: object) -> str:
    return " ".join(map(str, value)) if isinstance(value, tuple) else str(value)
