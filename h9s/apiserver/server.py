"""One apiserver: its gRPC services on their ports, and its background tasks.

It needs only the store's protocol; `__main__` creates the replicated store.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import grpc.aio
from grpc_health.v1 import health_pb2_grpc
from grpc_health.v1.health import SERVICE_NAME
from grpc_reflection.v1alpha import reflection

from h9s._pb import (
    access_pb2,
    access_pb2_grpc,
    api_pb2,
    api_pb2_grpc,
    cluster_pb2,
    cluster_pb2_grpc,
    docker_view_pb2,
    docker_view_pb2_grpc,
    extensions_pb2,
    extensions_pb2_grpc,
    history_pb2,
    history_pb2_grpc,
    host_folders_pb2,
    host_folders_pb2_grpc,
    images_pb2,
    images_pb2_grpc,
    network_pb2,
    network_pb2_grpc,
    plans_pb2,
    plans_pb2_grpc,
    saved_logs_pb2,
    saved_logs_pb2_grpc,
)
from h9s.apiserver.admission.dynamic.dispatcher import DynamicAdmission
from h9s.apiserver.audit.log import AuditLog
from h9s.apiserver.auth.authentication import Authenticator
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.credentials import Credentials
from h9s.apiserver.auth.failed_sign_ins import FailedSignIns
from h9s.apiserver.auth.server_certificate import Pki, ServerIdentity
from h9s.apiserver.auth.sessions import Sessions
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.auth.users import Users
from h9s.apiserver.commit.committer import Committer, PipelinedStore
from h9s.apiserver.commit.extensions import Extensions
from h9s.apiserver.health import Health
from h9s.apiserver.nodes.claimants import AskForCertificate, Claimants
from h9s.apiserver.nodes.component_monitor import ComponentMonitor
from h9s.apiserver.nodes.heartbeat_streams import HeartbeatStreams
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels, HowbeletProbe
from h9s.apiserver.nodes.node_monitor import NodeMonitor, Prober
from h9s.apiserver.nodes.proxy_monitor import ProxyMonitor
from h9s.apiserver.nodes.server_labels import keep_server_labels
from h9s.apiserver.oidc.setting import CurrentProvider
from h9s.apiserver.peer_certificates import certificate_at, client_context
from h9s.apiserver.reads.docker_view import DockerViewReader
from h9s.apiserver.reads.watch_hub import WatchHub
from h9s.apiserver.rpc.access import AccessService
from h9s.apiserver.rpc.calls import CallAuthenticator, CommonArguments
from h9s.apiserver.rpc.cluster import ClusterService
from h9s.apiserver.rpc.custom_resources import CustomResourcesService
from h9s.apiserver.rpc.docker_views import DockerViewsService
from h9s.apiserver.rpc.history import HistoryService
from h9s.apiserver.rpc.host_folders import HostFoldersService
from h9s.apiserver.rpc.images import ImagesService
from h9s.apiserver.rpc.join import AnonymousAuthenticator, JoinService
from h9s.apiserver.rpc.join_token_file import JoinTokenFile
from h9s.apiserver.rpc.listeners import Listeners
from h9s.apiserver.rpc.members import MemberAdministration, MembersService
from h9s.apiserver.rpc.metrics import MetricsService
from h9s.apiserver.rpc.nodes import NodesService
from h9s.apiserver.rpc.objects import ObjectsService
from h9s.apiserver.rpc.plans import PlansService
from h9s.apiserver.rpc.pods import EvictionsService, PodsService
from h9s.apiserver.rpc.providers import IdentityProvidersService
from h9s.apiserver.rpc.proxies import ProxiesService
from h9s.apiserver.rpc.saved_logs import SavedLogsService
from h9s.apiserver.rpc.sessions import SessionsService
from h9s.apiserver.secret_encryption import SecretEncryption, SecretKey
from h9s.apiserver.settings import Settings
from h9s.apiserver.succession import Succession
from h9s.apiserver.system_objects.address_repair import AddressRepair
from h9s.apiserver.system_objects.bootstrap import (
    create_permanent_objects,
    create_system_objects,
    keep_permanent_objects,
)
from h9s.apiserver.system_objects.extension_authentication import ExtensionAuthentication
from h9s.apiserver.system_objects.gateway_monitor import GatewayMonitor
from h9s.apiserver.system_objects.identity_leases import IdentityLeases
from h9s.apiserver.system_objects.old_formats import complete_network
from h9s.apiserver.system_objects.roles import SystemRoles
from h9s.apiserver.system_objects.services import SystemServices
from h9s.apiserver.system_objects.signer import Signer
from h9s.apiserver.webhooks.client import WebhookClient
from h9s.apiserver.webhooks.conversion import Converter
from h9s.client.connection.grpc_transport import SERVER_OPTIONS, GrpcTransport
from h9s.client.connection.transport import Transport
from h9s.clock import Clock
from h9s.programs.worker_processes import WorkerProcesses

logger = logging.getLogger(__name__)

#: The largest message taken, in bytes: several of the largest commits, as a CommitStream sends them.
_MAX_REQUEST_BYTES = 8 * 1024 * 1024
#: A client that hangs, or whose machine is lost, is detected after 3 to 5 s: after 2.5 s without a message it
#: gets a ping. Howbelets send their own pings sooner than that, because answering a ping costs the apiserver
#: half as much processor time as sending one. With a shorter timeout, a busy machine would lose thousands of
#: connections at once.
KEEPALIVE_OPTIONS = (
    ("grpc.keepalive_time_ms", 2500),
    ("grpc.keepalive_timeout_ms", 2800),
    # For every ping; the default is a minute.
    ("grpc.http2.ping_timeout_ms", 2800),
    ("grpc.http2.max_pings_without_data", 0),
    # Each daemon has connections to all replicas, and most of them carry no call that a ping could save.
    ("grpc.keepalive_permit_without_calls", 0),
    # Clients close idle connections after half an hour, so this ends only those of lost machines.
    ("grpc.max_connection_idle_ms", 3_600_000),
)
_OPTIONS = tuple(
    dict(
        [*SERVER_OPTIONS, ("grpc.max_receive_message_length", _MAX_REQUEST_BYTES), *KEEPALIVE_OPTIONS]
    ).items()
)
#: How long calls may continue when the server stops. Watches never end by themselves.
_STOP_GRACE_SECONDS = 0.2
#: How long an idle process that computes plans is kept. This is longer than the web page waits between two
#: plans.
_PLANNER_IDLE_SECONDS = 60.0
_API = api_pb2.DESCRIPTOR.services_by_name
_HISTORY = history_pb2.DESCRIPTOR.services_by_name
_NETWORK = network_pb2.DESCRIPTOR.services_by_name
_CLUSTER = cluster_pb2.DESCRIPTOR.services_by_name
#: What an apiserver serves on its API port.
SERVICES = (
    *(service.full_name for service in access_pb2.DESCRIPTOR.services_by_name.values()),
    *(service.full_name for service in (*_API.values(), *_HISTORY.values(), *_NETWORK.values())),
    *(_CLUSTER[name].full_name for name in ("Cluster", "Members")),
    docker_view_pb2.DESCRIPTOR.services_by_name["DockerViews"].full_name,
    extensions_pb2.DESCRIPTOR.services_by_name["CustomResources"].full_name,
    host_folders_pb2.DESCRIPTOR.services_by_name["HostFolders"].full_name,
    images_pb2.DESCRIPTOR.services_by_name["Images"].full_name,
    plans_pb2.DESCRIPTOR.services_by_name["Plans"].full_name,
    saved_logs_pb2.DESCRIPTOR.services_by_name["SavedLogs"].full_name,
)
_REFLECTED = (
    *SERVICES,
    SERVICE_NAME,
    reflection.SERVICE_NAME,
)


class ApiServer:
    """The services of one replica. `run` serves until it is cancelled."""

    def __init__(
        self,
        store: PipelinedStore,
        *,
        settings: Settings,
        identity: ServerIdentity,
        clock: Clock,
        rng: random.Random,
        secret_keys: Sequence[SecretKey] = (),
        administration: MemberAdministration | None = None,
        health: Health | None = None,
        planners: WorkerProcesses | None = None,
        transport: Transport | None = None,
        prober: Prober | None = None,
        ask: AskForCertificate | None = None,
    ) -> None:
        """Build the parts of the apiserver.

        `transport` calls other replicas, and `prober` probes nodes that have gone silent. `ask` gets the
        certificate of a machine whose name another one claims. By default, all three use the real network.
        """
        timings = settings.timings
        self._store = store
        self._settings = settings
        self._identity = identity
        self._clock = clock
        self._rng = rng
        self._administration = administration
        self._encryption = SecretEncryption(secret_keys, rng=rng)
        self._authorizer = Authorizer(store)
        self._audit = AuditLog(settings.audit, definitions=self._authorizer.definitions, clock=clock)
        own = identity.current
        self._channels = HowbeletChannels(ca=own.ca.certificate, credential=own.credential)
        self._workers = WorkerProcesses()
        self._planners = planners or WorkerProcesses(idle_seconds=_PLANNER_IDLE_SECONDS)
        self._webhooks = WebhookClient(store, channels=self._channels, clock=clock, rng=rng)
        self._converter = Converter(client=self._webhooks, workers=self._workers, rng=rng)
        self._admission = DynamicAdmission(
            store,
            client=self._webhooks,
            converter=self._converter,
            workers=self._workers,
            authorizer=self._authorizer,
            encryption=self._encryption,
            rng=rng,
        )
        self._tokens = Tokens(lambda: identity.current.ca, clock=clock, rng=rng)
        self._committer = Committer(
            store,
            clock=clock,
            # Uids need no cryptographic randomness, and a seeded generator is faster than the system's.
            rng=random.Random(rng.getrandbits(256)),
            encryption=self._encryption,
            authorizer=self._authorizer,
            audit=self._audit,
            extensions=Extensions(
                self._authorizer.definitions, self._workers, self._admission, self._converter
            ),
            tokens=self._tokens,
            in_thread=asyncio.to_thread,
        )
        self._users = Users(store, encryption=self._encryption, clock=clock)
        self._provider = CurrentProvider(store, encryption=self._encryption, tokens=self._tokens, clock=clock)
        self._sessions = Sessions(
            store, committer=self._committer, tokens=self._tokens, users=self._users, clock=clock, rng=rng
        )
        self._hub = WatchHub(store, bookmark_seconds=timings.bookmark_ms / 1000, encryption=self._encryption)
        #: Connections to the other replicas.
        self._replicas = GrpcTransport(self._channels.config)
        identity.on_change(self._use_certificates)
        grace_period = timings.node_grace_period_ms / 1000
        self._monitor = NodeMonitor(
            store,
            committer=self._committer,
            clock=clock,
            grace_period=grace_period,
            prober=prober or HowbeletProbe(self._channels),
        )
        self._heartbeats = HeartbeatStreams(
            store,
            self._monitor,
            transport=transport or self._replicas,
            clock=clock,
            grace_period=grace_period,
        )
        #: The progress of howbe-proxies and ingress controllers.
        self.proxies = ProxyMonitor(store, clock=clock)
        self._gateways = GatewayMonitor(store)
        self._identity_leases = IdentityLeases(store, self._committer, clock=clock)
        #: `run` does not run this, because it needs the files of the replica's certificate. `__main__` does.
        self.succession = Succession(store, settings, rng=rng)
        ask = ask or (lambda address, name: certificate_at(address, name, client_context(settings.pki)))
        self._claimants = Claimants(store, ask, cluster_id=settings.cluster_id, clock=clock)
        self._health = health or Health(SERVICES)
        #: The ports once it runs; they differ from the settings if those have port 0.
        self.api_port = 0
        self.join_port = 0

    def _use_certificates(self, pki: Pki) -> None:
        """Use another certificate and other authorities for new calls."""
        self._channels.use(ca=pki.ca.certificate, credential=pki.credential)
        self._replicas.use(self._channels.config)

    async def run(self, *, on_started: Callable[[], None] = lambda: None) -> None:
        """Serve until cancelled. `on_started` is called when the ports are open. Raises UsageError if one is
        taken."""
        servers = [self._api_server()]
        if self._settings.join_address:
            servers.append(self._join_server())
        try:
            for server in servers:
                await server.start()
            logger.info("serving the API on port %d", self.api_port)
            on_started()
            await self.run_tasks()
        finally:
            await asyncio.gather(*(server.stop(grace=_STOP_GRACE_SECONDS) for server in servers))
            self._provider.close()
            await self._workers.close()
            await self._planners.close()
            await self._webhooks.close()
            await self._channels.close()
            await self._replicas.close()

    async def run_tasks(self) -> None:
        """Run the background tasks until cancelled. This is the part of `run` that needs no ports."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._audit.run(), name="audit-log")
            tasks.create_task(self._hub.run(), name="watch-hub")
            tasks.create_task(self._monitor.run(), name="node-monitor")
            tasks.create_task(self._heartbeats.run(), name="heartbeats")
            tasks.create_task(self.proxies.run(), name="proxy-monitor")
            components = ComponentMonitor(
                self._store, proxies=self.proxies, committer=self._committer, clock=self._clock
            )
            tasks.create_task(components.run(), name="component-monitor")
            tasks.create_task(self._health.run(self._store, self.succession), name="health")
            tasks.create_task(self._identity.run(), name="certificates")
            tasks.create_task(self._keep_system_objects(), name="system-objects")
            tasks.create_task(AddressRepair(self._store, self._committer).run(), name="addresses")
            tasks.create_task(self._sessions.run(), name="sessions")
            tasks.create_task(self._identity_leases.run(), name="identity-leases")

    def _api_server(self) -> Listeners:
        services = self.services()

        def add_services(server: grpc.aio.Server) -> None:
            for add, service in services:
                add(service, server)
            reflection.enable_server_reflection(_REFLECTED, server)

        server = Listeners(
            self._settings.listening_at(self._settings.api_address),
            field="apiAddress",
            credentials=partial(self._identity.server_credentials, mutual=True),
            options=_OPTIONS,
            add_services=add_services,
        )
        self.api_port = server.port
        return server

    def _join_server(self) -> Listeners:
        settings, tokens = self._settings, self._settings.join_tokens
        service = JoinService(
            identity=self._identity,
            api_addresses=[replica.api_address for replica in settings.replicas],
            cluster_id=settings.cluster_id,
            token_file=JoinTokenFile(tokens, cluster_id=settings.cluster_id) if tokens else None,
            secret_keys=settings.secret_keys,
            **self._common(AnonymousAuthenticator()),
        )
        server = Listeners(
            self._settings.listening_at(self._settings.join_address),
            field="joinAddress",
            credentials=partial(self._identity.server_credentials, mutual=False),
            options=_OPTIONS,
            add_services=partial(cluster_pb2_grpc.add_JoinServicer_to_server, service),
            servers=1,
        )
        self.join_port = server.port
        return server

    def _common(self, authenticator: CallAuthenticator) -> CommonArguments:
        """Return what the services of one port share."""
        return CommonArguments(
            store=self._store,
            authenticator=authenticator,
            failed_sign_ins=FailedSignIns(self._clock),
            succession=self.succession,
            claimants=self._claimants,
            authorizer=self._authorizer,
            audit=self._audit,
            clock=self._clock,
            request_timeout=self._settings.timings.request_timeout_ms / 1000,
        )

    def services(self) -> list[tuple[Callable[[Any, grpc.aio.Server], None], object]]:
        """Return the services, each with the function that adds it to a server."""
        timings = self._settings.timings
        tokens, users = self._tokens, self._users
        authenticator = Authenticator(
            users=users,
            tokens=tokens,
            provider=self._provider,
            authorizer=self._authorizer,
            clock=self._clock,
        )
        common = self._common(authenticator)
        objects = ObjectsService(
            committer=self._committer,
            hub=self._hub,
            encryption=self._encryption,
            workers=self._workers,
            **common,
        )
        nodes = NodesService(
            monitor=self._monitor,
            streams=self._heartbeats,
            grace_period_ms=timings.node_grace_period_ms,
            interval_ms=timings.node_heartbeat_ms,
            **common,
        )
        pods = PodsService(channels=self._channels, admission=self._admission, **common)
        images = ImagesService(channels=self._channels, **common)
        usage = MetricsService(channels=self._channels, **common)
        custom_resources = CustomResourcesService(converter=self._converter, **common)
        history = HistoryService(encryption=self._encryption, **common)
        cluster = ClusterService(
            committer=self._committer,
            hub=self._hub,
            gateways=self._gateways,
            identity_leases=self._identity_leases,
            proxies=self.proxies,
            cluster_id=self._settings.cluster_id,
            identity=self._identity,
            callers=authenticator.holders.newest,
            join_addresses=[r.join_address for r in self._settings.replicas if r.join_address],
            rng=self._rng,
            **common,
        )
        members = MembersService(administration=self._administration, **common)
        credentials = Credentials(
            self._store,
            identity=self._identity,
            tokens=tokens,
            authorizer=self._authorizer,
            encryption=self._encryption,
            clock=self._clock,
        )
        access = AccessService(
            credentials=credentials, tokens=tokens, provider=self._provider, users=users, **common
        )
        providers = IdentityProvidersService(
            provider=self._provider,
            sessions=self._sessions,
            users=users,
            credentials=credentials,
            rng=self._rng,
            **common,
        )
        return [
            (access_pb2_grpc.add_IdentityProvidersServicer_to_server, providers),
            (access_pb2_grpc.add_AccessServicer_to_server, access),
            (
                access_pb2_grpc.add_SessionsServicer_to_server,
                SessionsService(sessions=self._sessions, **common),
            ),
            (cluster_pb2_grpc.add_MembersServicer_to_server, members),
            (api_pb2_grpc.add_ObjectsServicer_to_server, objects),
            (api_pb2_grpc.add_NodesServicer_to_server, nodes),
            (api_pb2_grpc.add_PodsServicer_to_server, pods),
            (api_pb2_grpc.add_MetricsServicer_to_server, usage),
            (
                saved_logs_pb2_grpc.add_SavedLogsServicer_to_server,
                SavedLogsService(channels=self._channels, **common),
            ),
            (images_pb2_grpc.add_ImagesServicer_to_server, images),
            (
                api_pb2_grpc.add_EvictionsServicer_to_server,
                EvictionsService(committer=self._committer, **common),
            ),
            (network_pb2_grpc.add_ProxiesServicer_to_server, ProxiesService(monitor=self.proxies, **common)),
            (extensions_pb2_grpc.add_CustomResourcesServicer_to_server, custom_resources),
            (plans_pb2_grpc.add_PlansServicer_to_server, PlansService(workers=self._planners, **common)),
            (
                host_folders_pb2_grpc.add_HostFoldersServicer_to_server,
                HostFoldersService(committer=self._committer, channels=self._channels, **common),
            ),
            (
                docker_view_pb2_grpc.add_DockerViewsServicer_to_server,
                DockerViewsService(reader=DockerViewReader(self._encryption), **common),
            ),
            (history_pb2_grpc.add_HistoryServicer_to_server, history),
            (cluster_pb2_grpc.add_ClusterServicer_to_server, cluster),
            (health_pb2_grpc.add_HealthServicer_to_server, self._health.servicer),
        ]

    async def _keep_system_objects(self) -> None:
        await create_system_objects(self._store, self._committer, network=self._settings.network)
        await create_permanent_objects(self._store, self._committer)
        roles = SystemRoles(self._store, self._committer)
        await roles.check()
        extensions = ExtensionAuthentication(self._store, self._committer, self._identity)
        await extensions.check()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(roles.run(), name="system-roles")
            tasks.create_task(complete_network(self._store, self._committer), name="cluster-network")
            tasks.create_task(keep_permanent_objects(self._store, self._committer), name="namespaces")
            signer = Signer(
                self._store, self._committer, identity=self._identity, audit=self._audit, clock=self._clock
            )
            tasks.create_task(keep_server_labels(self._store, self._committer, self._clock), name="labels")
            tasks.create_task(signer.run(), name="signer")
            tasks.create_task(extensions.run(), name="extension-authentication")
            await SystemServices(self._store, self._committer, self._gateways).run()
