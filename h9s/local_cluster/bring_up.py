"""Starts a local cluster and waits until it answers."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from h9s._pb import network_pb2
from h9s.api.access.sessions import sign_in_link
from h9s.api.cluster.releases import is_too_old
from h9s.api.kinds import ApiObject
from h9s.api.manifests.codec import load_manifests
from h9s.api.network import cluster_network
from h9s.client import operations
from h9s.client.client import Client
from h9s.clock import SystemClock, system_random
from h9s.concurrency.waiting import wait_until
from h9s.config import ClientConfig
from h9s.errors import AlreadyExistsError, NotFoundError, TimeoutExpiredError, UsageError
from h9s.ingress.acme.permission import allow_acme
from h9s.local_cluster.configuration import write_configuration, write_gateways
from h9s.local_cluster.layout import GATEWAYS, HOST, Layout
from h9s.local_cluster.manager import LocalCluster, check_ports, exclusive
from h9s.local_cluster.settings import (
    Engine,
    RequestedSettings,
    RuntimeChoice,
    Settings,
    choose_runtime,
    load_settings,
    resolve,
    save_settings,
)
from h9s.machine_parts.desktop import is_desktop
from h9s.machine_parts.images.engine import EngineError, engine_version, ensure_images, open_engine
from h9s.machine_parts.images.recipes import HELLO, HELLO_IMAGE
from h9s.machine_parts.layout import PROXY
from h9s.machine_parts.probes import (
    PodAnswer,
    ask_pods,
    await_replicas,
    deployment_pods,
    missing_gateway,
    missing_gateways,
    missing_listener,
    missing_nodes,
    missing_proxy,
    missing_replicas,
    replica_statuses,
)
from h9s.programs.progress import Progress

EXAMPLE_FILE = Path(__file__).with_name("hello.yaml")
EXAMPLE = "hello"
EXAMPLE_PORT = 8080
_TIMEOUT = 60.0
_RESUME_TIMEOUT = 20.0


@dataclass(frozen=True)
class Running:
    """A running cluster."""

    cluster: LocalCluster
    choice: RuntimeChoice
    leader_id: str
    #: The responses of the example's pods. There are none if the example does not exist.
    answers: tuple[PodAnswer, ...]
    #: The link that signs the administrator in to the web page.
    sign_in_link: str


def open_client(layout: Layout, *, name: str = "local") -> Client:
    """Open a client with the administrator's certificate."""
    config = ClientConfig.load(layout.admin_config)
    return Client(config, clock=SystemClock(), rng=system_random(), name=name)


def ask_engine() -> Engine:
    """Check whether a Docker Engine answers."""
    try:
        version = engine_version()
        with open_engine() as client:
            return Engine(version=version, is_desktop=is_desktop(client.info()))
    except EngineError as error:
        return Engine(problem=error.message)


async def bring_up(
    state_dir: Path, requested: RequestedSettings, *, example: bool, progress: Progress
) -> Running:
    """Start the processes that do not run, and wait until everything answers.

    With `example`, also create the objects of `EXAMPLE_FILE`, unless an earlier start has done so.

    Raises UsageError for settings that are not possible, ProcessError with the end of its log if a process
    dies, TimeoutExpiredError with what is still missing.
    """
    layout = Layout(state_dir)
    previous = load_settings(state_dir)
    with exclusive(layout):
        running = previous is not None and bool(LocalCluster(layout, previous).running())
        choice = choose_runtime(
            requested.runtime,
            previous=previous.runtime if previous else None,
            engine=ask_engine() if requested.runtime != "process" else Engine(problem="not asked"),
            running=running,
        )
        settings = resolve(
            previous,
            requested,
            cluster_id=f"{system_random().getrandbits(64):016x}",
            runtime=choice.runtime,
            running=running,
        )
        cluster = LocalCluster(replace(layout, base_port=settings.base_port), settings)
        _require_programs(cluster)
        if running and previous is not None and settings.gateways and not previous.gateways:
            _stop_for_gateways(cluster, previous, progress)
        if running:
            await _stop_if_too_old(cluster, progress)
        _configure(cluster, previous, progress)
        example = example and not settings.example_applied
        if example and choice.runtime == "docker":
            _make_example_image(progress)
        _start(cluster, progress)
        async with open_client(cluster.layout, name="up") as client:
            leader_id = await _await_cluster(cluster, client, progress)
            if settings.acme_email:
                await allow_acme(client)
            answers = await _await_example(cluster, client, progress, first=example)
            link = sign_in_link(cluster.layout.local_api_address, (await client.sessions.create_link()).code)
    return Running(cluster, choice, leader_id, answers, link)


def _require_programs(cluster: LocalCluster) -> None:
    for program in sorted({cluster.command(name)[0] for name in cluster.components}):
        if not os.access(program, os.X_OK):
            raise UsageError(f"{program} is missing: reinstall h9s, including its commands")


def _stop_for_gateways(cluster: LocalCluster, previous: Settings, progress: Progress) -> None:
    """Stop a cluster that runs without gateways. If a port that they need is taken, it keeps running."""
    before = LocalCluster(cluster.layout, previous).components.values()
    in_use = {port for component in before for port in component.ports}
    for name, component in cluster.components.items():
        check_ports(name, {port: purpose for port, purpose in component.ports.items() if port not in in_use})
    with progress.step("restart") as step:
        cluster.stop_all()
        step.result = "the running processes did not know about gateways; pods keep running"


async def _stop_if_too_old(cluster: LocalCluster, progress: Progress) -> None:
    """Stop a cluster that is older than the previous release, because this version cannot run beside it."""
    async with open_client(cluster.layout, name="up") as client:
        statuses = await replica_statuses(client, client.config.servers)
    if any(is_too_old(status.version) for status in statuses.values()):
        with progress.step("restart") as step:
            cluster.stop_all()
            step.result = "the running processes were from an earlier version; pods keep running"


def _configure(cluster: LocalCluster, previous: Settings | None, progress: Progress) -> None:
    layout, settings = cluster.layout, cluster.settings
    with progress.step("configuration") as step:
        layout.state_dir.mkdir(parents=True, exist_ok=True)
        save_settings(settings, layout.state_dir)
        notes = write_configuration(layout, settings, before=previous)
        cluster.initialize_replicas()
        step.result = "; ".join((f"certificates and settings in {layout.state_dir}", *notes))


def _make_example_image(progress: Progress) -> None:
    with progress.step("example image") as step:
        made = ensure_images({HELLO_IMAGE: HELLO})
        step.result = f"{HELLO_IMAGE} {'made' if made else 'is there'}"


def _start(cluster: LocalCluster, progress: Progress) -> None:
    with progress.step("processes") as step:
        started = cluster.start_all()
        already_running = [name for name in cluster.components if name not in started]
        for name in already_running:
            # `h9s component` may have frozen it, or made it hang.
            cluster.resume(name)
        parts = [f"started {' '.join(started)}"] if started else []
        if already_running:
            parts.append(f"already running {' '.join(already_running)}")
        step.result = "; ".join(parts)


async def _await_cluster(cluster: LocalCluster, client: Client, progress: Progress) -> str:
    """Wait until each part of the cluster works, and return the id of the leader."""
    layout, names = cluster.layout, cluster.node_names
    wait = partial(wait_until, timeout=_TIMEOUT, watch=cluster.check_alive)
    leader_id = await await_replicas(client, layout.api_addresses, progress, wait)

    async def missing_workers() -> str:
        # After a restart, a node may still be marked as Ready from before. So first check that its new
        # howbelet listens.
        for name in names:
            if missing := await missing_listener(
                layout.ports(name).howbelet, f"the howbelet of {name} to listen"
            ):
                return missing
        return await missing_nodes(client, names)

    with progress.step("workers") as step:
        await wait(missing_workers, what="workers that are ready", on_missing=step.waiting_for)
        step.result = f"{' '.join(names)} ready"
    with progress.step("services") as step:
        missing = partial(missing_proxy, layout.ports().metrics(PROXY))
        await wait(missing, what="a proxy that forwards services", on_missing=step.waiting_for)
        step.result = "forwarded to their endpoints"
    if cluster.settings.gateways:
        with progress.step("gateways") as step:
            # The cluster keeps its first network, even if the configuration has changed since.
            network = await client.get(network_pb2.ClusterNetwork, cluster_network.NAME)
            write_gateways(cluster.layout, cluster.settings, network)
            await await_gateways(cluster, client, step.waiting_for)
            step.result = f"three respond at https://{cluster.layout.local_api_address}"
    if cluster.settings.ingress:
        with progress.step("ingress") as step:
            http, _ = cluster.layout.ingress_ports
            missing = partial(missing_listener, http, "howbe-ingress to accept requests")
            await wait(missing, what="an ingress", on_missing=step.waiting_for)
            step.result = f"accepts requests on port {http}"
    return leader_id


async def await_gateways(
    cluster: LocalCluster, client: Client, on_missing: Callable[[str], None] | None = None
) -> None:
    """Wait until all gateways and the address that leads to them answer. Raises H9sError."""
    layout = cluster.layout
    addresses = [(HOST, layout.ports(name).gateway) for name in GATEWAYS]

    async def missing() -> str:
        problem = await missing_gateways(client, addresses)
        return problem or await missing_gateway(HOST, layout.local_api_port, client.config.ca)

    await wait_until(
        missing,
        what="three gateways",
        timeout=_TIMEOUT,
        watch=lambda: cluster.check_alive(GATEWAYS),
        on_missing=on_missing,
    )


async def _await_example(
    cluster: LocalCluster, client: Client, progress: Progress, *, first: bool
) -> tuple[PodAnswer, ...]:
    """Create the example if `first` is set. If the example exists, wait for it and return its pods'
    answers."""
    if first:
        try:
            await client.commit([operations.create(one) for one in _example_objects()])
        except AlreadyExistsError:
            # Keep what is there. An earlier start may have ended before it could save `example_applied`.
            pass
        save_settings(replace(cluster.settings, example_applied=True), cluster.layout.state_dir)
    answers: tuple[PodAnswer, ...] = ()

    async def missing() -> str:
        nonlocal answers
        problem = await missing_replicas(client, EXAMPLE)
        if problem:
            return problem
        answers = tuple(await ask_pods(await deployment_pods(client, EXAMPLE), EXAMPLE_PORT))
        return "; ".join(
            f"{answer.pod} at {answer.address}: {answer.problem}" for answer in answers if answer.problem
        )

    try:
        await deployment_pods(client, EXAMPLE)
    except NotFoundError:
        return ()
    with progress.step("example") as step:
        try:
            wait = partial(
                wait_until, timeout=_TIMEOUT if first else _RESUME_TIMEOUT, watch=cluster.check_alive
            )
            await wait(missing, what="example pods that respond", on_missing=step.waiting_for)
        except TimeoutExpiredError as error:
            # The user may have changed the example. That must not prevent the cluster from resuming.
            if first:
                raise
            step.result = f"does not answer: {error.message}"
        else:
            step.result = f"{len(answers)} pods of {EXAMPLE} answer"
    return answers


def _example_objects() -> list[ApiObject]:
    objects = load_manifests(EXAMPLE_FILE.read_text(), source=str(EXAMPLE_FILE))
    for one in objects:
        one.metadata.namespace = one.metadata.namespace or "default"
    return objects
