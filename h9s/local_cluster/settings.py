"""The settings of a local cluster, kept for the next start, and the choice of its container runtime."""

from __future__ import annotations

from dataclasses import asdict, dataclass, replace
from pathlib import Path

import yaml

from h9s.config import OTHER_CLUSTERS
from h9s.errors import UsageError
from h9s.files.durable import ORDINARY, replacing
from h9s.ingress.acme.settings import AcmeSettings, given_settings
from h9s.ingress.settings import IngressSettings
from h9s.kubelet.settings.devices import parse_devices
from h9s.local_cluster.layout import Layout
from h9s.machine_parts import desktop
from h9s.machine_parts.layout import DEFAULT_BASE_PORT

DEFAULT_WORKERS = 2
MAX_WORKERS = 50
RUNTIMES = ("auto", "docker", "process")


@dataclass(frozen=True)
class Settings:
    """The settings of one cluster.

    `runtime` is docker or process. `ingress` and `gateways` say whether these run; clusters of older versions
    and of many tests have no gateways. Once `example_applied` is set, the example is not applied again,
    because its user may have deleted it. `devices` are what the first node offers.
    """

    cluster_id: str
    base_port: int
    workers: int
    runtime: str
    example_applied: bool = False
    ingress: bool = False
    gateways: bool = False
    acme_email: str = ""
    acme_server: str = ""
    acme_ca_file: str = ""
    devices: tuple[str, ...] = ()
    ingress_classes: tuple[str, ...] = ()
    trusted_proxies: tuple[str, ...] = ()
    max_header_size: str = ""

    @property
    def requests(self) -> IngressSettings:
        """The settings that say which HTTP requests howbe-ingress serves, and how."""
        return IngressSettings(self.ingress_classes, self.trusted_proxies, self.max_header_size)

    @property
    def acme(self) -> AcmeSettings:
        """The settings with which howbe-ingress gets certificates."""
        return AcmeSettings(self.acme_email, self.acme_server, self.acme_ca_file)


@dataclass(frozen=True)
class RequestedSettings:
    """The settings on the command line. None means as before, or the default."""

    base_port: int | None = None
    workers: int | None = None
    runtime: str | None = None
    ingress: bool | None = None
    #: An empty address turns ACME off.
    acme_email: str | None = None
    acme_server: str | None = None
    acme_ca_file: str | None = None
    #: Add the gateways. A cluster that has them keeps them.
    gateways: bool = False
    devices: tuple[str, ...] | None = None
    #: For these three, an empty argument restores the default. In the tuples it arrives as `("",)`.
    ingress_classes: tuple[str, ...] | None = None
    trusted_proxies: tuple[str, ...] | None = None
    max_header_size: str | None = None


def load_settings(state_dir: Path) -> Settings | None:
    """Load the settings of a state directory; None if it is empty or does not exist.

    Raises UsageError if the directory contains something else, or the file is damaged.
    """
    layout = Layout(state_dir)
    path = layout.settings_file
    try:
        document = yaml.safe_load(path.read_text())
        stored = Settings(**document)
        return replace(
            stored,
            devices=tuple(stored.devices),
            ingress_classes=tuple(stored.ingress_classes),
            trusted_proxies=tuple(stored.trusted_proxies),
        )
    except FileNotFoundError:
        # A kubeconfig with entries of other clusters stays when a cluster is removed, and so do the files
        # that `h9s setup` keeps for other clusters.
        harmless = {layout.lock_file, layout.kubeconfig, state_dir / OTHER_CLUSTERS}
        if layout.admin_config.exists() and (state_dir / OTHER_CLUSTERS).exists():
            raise UsageError(
                f"{state_dir} has your access to a cluster of `h9s setup`, so a local cluster needs another "
                "folder, such as `--state-dir ~/h9s-local`"
            ) from None
        if state_dir.is_dir() and set(state_dir.iterdir()) - harmless:
            raise UsageError(
                f"{state_dir} is not empty, and does not contain a cluster: specify an empty or a new "
                "directory with --state-dir"
            ) from None
        return None
    except NotADirectoryError:
        raise UsageError(f"{state_dir} is not a directory") from None
    except (yaml.YAMLError, TypeError) as error:
        raise UsageError(f"{path} is damaged: {error}") from error


def save_settings(settings: Settings, state_dir: Path) -> None:
    """Write the settings atomically."""
    # Leave out empty settings, because older versions refuse keys that they do not know.
    document = {name: value for name, value in asdict(settings).items() if value not in ("", ())}
    with replacing(Layout(state_dir).settings_file, sync="nothing", mode=ORDINARY) as file:
        file.write(yaml.safe_dump(document, sort_keys=False).encode())


def resolve(
    previous: Settings | None, requested: RequestedSettings, *, cluster_id: str, runtime: str, running: bool
) -> Settings:
    """Return the settings for this start.

    `runtime` was chosen by `choose_runtime`. A running cluster keeps its ports and can get more workers, but
    not fewer. Raises UsageError.
    """
    before = previous or Settings(cluster_id, DEFAULT_BASE_PORT, DEFAULT_WORKERS, runtime)
    resolved = _with_workers_and_ports(before, requested, running=running)
    resolved = _with_ingress(resolved, requested, running=running)
    devices = before.devices if requested.devices is None else requested.devices
    parse_devices(devices)
    if running and devices != before.devices:
        raise UsageError(
            "the cluster is running with other devices; stop it with `h9s down` before you change them"
        )
    return replace(resolved, runtime=runtime, gateways=before.gateways or requested.gateways, devices=devices)


def _with_workers_and_ports(before: Settings, requested: RequestedSettings, *, running: bool) -> Settings:
    """Apply --workers and --base-port. Raises UsageError."""
    workers = before.workers if requested.workers is None else requested.workers
    base_port = before.base_port if requested.base_port is None else requested.base_port
    if not 1 <= workers <= MAX_WORKERS:
        raise UsageError(f"--workers: {workers} is not between 1 and {MAX_WORKERS}")
    # The first howbelet's port is 60 above the base port, and each worker takes ten more.
    highest = base_port + 60 + 10 * workers
    if base_port < 1024 or highest > 65535:
        raise UsageError(f"--base-port: {base_port} is not between 1024 and {65535 - 60 - 10 * workers}")
    if running and base_port != before.base_port:
        raise UsageError(
            f"the cluster is running on base port {before.base_port}; stop it with `h9s down` before you "
            "change that"
        )
    if running and workers < before.workers:
        raise UsageError(
            f"the cluster is running with {before.workers} workers; stop it with `h9s down` before you "
            "remove workers"
        )
    return replace(before, workers=workers, base_port=base_port)


def _with_ingress(before: Settings, requested: RequestedSettings, *, running: bool) -> Settings:
    """Apply the options of the ingress. Raises UsageError if they would change a running ingress."""
    ingress = before.ingress if requested.ingress is None else requested.ingress
    ingress_runs = running and before.ingress
    if ingress_runs and not ingress:
        raise UsageError("howbe-ingress is running; stop the cluster with `h9s down` before you remove it")
    acme = _acme(before, requested, has_ingress=ingress)
    if ingress_runs and acme != before.acme:
        raise UsageError(
            "howbe-ingress is running; stop the cluster with `h9s down` before you change --acme options"
        )
    requests = _requests(before, requested, has_ingress=ingress)
    if ingress_runs and requests != before.requests:
        raise UsageError(
            "howbe-ingress is running; stop the cluster with `h9s down` before you change its options"
        )
    return replace(
        before,
        ingress=ingress,
        acme_email=acme.email,
        acme_server=acme.server,
        acme_ca_file=acme.ca_file,
        **asdict(requests),
    )


def _requests(before: Settings, requested: RequestedSettings, *, has_ingress: bool) -> IngressSettings:
    """Return the settings for the ingress's requests. An option that is not given stays as before, as long as
    there is an ingress."""
    kept = before.requests if has_ingress else IngressSettings()
    requests = IngressSettings(
        tuple(filter(None, requested.ingress_classes or kept.ingress_classes)),
        tuple(filter(None, requested.trusted_proxies or kept.trusted_proxies)),
        kept.max_header_size if requested.max_header_size is None else requested.max_header_size,
    )
    requests.require_ingress(has_ingress)
    return requests


def _acme(before: Settings, requested: RequestedSettings, *, has_ingress: bool) -> AcmeSettings:
    """Return the settings for ACME. An option that is not given stays as before, as long as there is an
    ingress that gets certificates."""
    given = given_settings(requested.acme_email, requested.acme_server, requested.acme_ca_file)
    kept = before.acme if has_ingress and requested.acme_email != "" else AcmeSettings()
    ca_file = kept.ca_file if requested.acme_ca_file is None else given.ca_file
    acme = AcmeSettings(given.email or kept.email, given.server or kept.server, ca_file)
    acme.check(has_ingress=has_ingress)
    if acme.ca_file:
        # This raises UsageError if the file cannot be used.
        acme.tls_context()
    return acme


@dataclass(frozen=True)
class Engine:
    """The version of the Docker Engine, or why none answers."""

    version: str = ""
    problem: str = ""
    is_desktop: bool = False


@dataclass(frozen=True)
class RuntimeChoice:
    """The runtime, docker or process, and the reason for it."""

    runtime: str
    reason: str


def choose_runtime(
    requested_runtime: str | None, *, previous: str | None, engine: Engine, running: bool = False
) -> RuntimeChoice:
    """Choose Docker if an engine answers, else plain processes. The command line and the runtime of a running
    cluster take precedence.

    Raises UsageError if Docker is requested but no engine answers, if it is Docker Desktop, or if a running
    cluster would have to change its runtime.
    """
    if running and previous is not None:
        if requested_runtime not in (None, "auto", previous):
            raise UsageError(
                f"--runtime {requested_runtime}: the cluster is running on {previous}; stop it with `h9s "
                "down` before you change that"
            )
        return RuntimeChoice(previous, "as it is already running")
    if requested_runtime == "process":
        return RuntimeChoice("process", "as requested")
    if requested_runtime is None and previous == "process":
        return RuntimeChoice("process", "as before")
    if engine.is_desktop:
        raise UsageError(f"{desktop.PROBLEM}: {desktop.REMEDY}")
    if requested_runtime == "docker":
        if engine.problem:
            raise UsageError(f"--runtime docker: {engine.problem}")
        return RuntimeChoice("docker", f"as requested; Docker Engine {engine.version}")
    if engine.problem:
        return RuntimeChoice("process", engine.problem)
    return RuntimeChoice("docker", f"Docker Engine {engine.version} is running")
