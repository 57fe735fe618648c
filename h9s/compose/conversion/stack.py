"""Converts a whole project to objects.

1. Decide whether Traefik's labels go to a running Traefik or become Ingresses.
2. Convert each service on its own: its container, mounts and placement.
3. Add what connects the services: Ingresses, Services, NetworkPolicies and dependencies.
4. Merge the pods of services that share a network, and add a workload for each pod.
5. Validate all objects, and collect the warnings.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping
from dataclasses import dataclass

from h9s._pb.docker_view_pb2 import StackRecord
from h9s._pb.stack_history_pb2 import UpdatePolicy
from h9s.api import defaults, validation
from h9s.api.kinds import ApiObject
from h9s.api.manifests import codec
from h9s.api.stacks.stack_names import object_name
from h9s.compose.conversion import localhost, volumes, workloads
from h9s.compose.conversion.borrowed_volumes import BorrowedVolumes
from h9s.compose.conversion.builds import build_of
from h9s.compose.conversion.container import convert_container
from h9s.compose.conversion.context import Service, Stack, label_value
from h9s.compose.conversion.descriptions import add_description, outlast_proxies
from h9s.compose.conversion.devices import require_own_devices
from h9s.compose.conversion.docker_view_mounts import add_grant, note_socket_folder, note_unread_labels
from h9s.compose.conversion.exchange_folders import note_exchange_folders
from h9s.compose.conversion.host_folder_claims import Deployed, Folder, Folders
from h9s.compose.conversion.hosts import read_hosts
from h9s.compose.conversion.jobs import note_jobs
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.local_images import note_local_images
from h9s.compose.conversion.mounts import convert_mounts
from h9s.compose.conversion.networks import convert_networking
from h9s.compose.conversion.other_proxies import note_other_proxies
from h9s.compose.conversion.placement import convert_placement
from h9s.compose.conversion.pre_start import convert_pre_start
from h9s.compose.conversion.preferred_node import prefer_node
from h9s.compose.conversion.proxies import add_record, mark_proxies, note_routing
from h9s.compose.conversion.routing import choose_routing
from h9s.compose.conversion.shared_network import host_of, join_pods
from h9s.compose.conversion.socket_proxies import note_socket_proxies
from h9s.compose.conversion.spared import without_new_keys
from h9s.compose.conversion.traefik.host_labels import route_by_proxy
from h9s.compose.conversion.traefik.ingresses import add_ingresses
from h9s.compose.conversion.traefik.labels import is_enabled, labels_of
from h9s.compose.conversion.traefik.routers import read_routers
from h9s.compose.conversion.update_policy import read_update_policy
from h9s.compose.conversion.volume_drivers import require_known_volumes
from h9s.compose.conversion.volume_pools import set_pools, stated_pools
from h9s.compose.conversion.volume_sizes import set_requests, stated_sizes
from h9s.compose.project import SECTIONS, Model, Project
from h9s.errors import InvalidError

_NO_TRAEFIK = (
    "its labels become Ingresses, which the cluster serves on ports"
    " 80 and 443. Routes in its own files are not converted. With --docker-socket cluster, it runs as it is"
)


@dataclass(frozen=True)
class Conversion:
    """The objects and warnings that a project becomes."""

    #: The valid objects, each after those that it needs. The namespace is not among them.
    objects: list[ApiObject]
    #: What works otherwise than in Docker, or not at all; also the project's own warnings.
    warnings: list[str]
    #: The services that have a workload, each after those that it depends on.
    order: list[str]
    #: The claims that start with files of the project.
    folders: list[Folder]
    #: The warnings that name a lost function, and what to do.
    losses: list[str]
    #: What later deploys of this stack and of others get to know.
    record: StackRecord
    #: The claims that an earlier version of h9s created in place of SMB shares, which now replace them.
    replaced_claims: set[str]
    #: By the name of each Ingress: the value of its annotation `ENTRY_POINTS`, which is not in `objects`.
    entry_points: Mapping[str, str]
    #: The names of the Secrets, by `secret_names.content_key`.
    secret_names: dict[str, str]
    #: The services that get values of variables from the shell or from `.env`.
    services_with_values: set[str]
    #: What `x-h9s-update` says.
    update_policy: UpdatePolicy

    @property
    def notes(self) -> list[str]:
        """The warnings that are not about lost functions."""
        losses = set(self.losses)
        return [each for each in self.warnings if each not in losses]


def convert(
    project: Project,
    *,
    stack: str,
    namespace: str,
    images: Mapping[str, str] | None = None,
    deployed: Deployed | None = None,
) -> Conversion:
    """Convert a project to objects. Raises InvalidError.

    `images` maps a service to the image that runs in place of the one in the file.
    """
    deployed = deployed or Deployed()
    project = without_new_keys(project, deployed.spared_services)
    spared = [name for name in project.services if label_value(name) in deployed.spared_services]
    routing = choose_routing(project, deployed.surroundings, spared)
    top = Keys(project.model, (), project.places)
    context = Stack(
        stack,
        namespace,
        project.directory,
        top,
        routing,
        frozenset(deployed.externals),
        deployed.secret_names,
        deployed.plain_services,
        deployed.spared_services,
    )
    for section in SECTIONS:
        # `take` marks a key as converted, so that it causes no warning. An entry that no service uses needs
        # none, because it has no effect in Docker either.
        entries = context.top.section(section)
        for name in entries:
            entries.take(name)
    folders = Folders(project, deployed)
    hosts = read_hosts(project, context.top)
    # With `by_proxy`, a running Traefik reads the labels. Otherwise their routers become Ingresses.
    routers = [] if routing.by_proxy else read_routers(project, context, hosts)
    services = _convert_services(project, context, images or {}, folders, deployed)
    note_socket_proxies(project, services)
    note_other_proxies(project, context, services, deployed.surroundings)
    note_exchange_folders(project, services, folders)
    note_local_images(project, services, images or {}, deployed.loaded_images)
    note_jobs(project, context)
    add_ingresses(routers, services)
    if routing.by_proxy:
        route_by_proxy(hosts, services)
    mark_proxies(services)
    convert_networking(list(services.values()))
    # For each service, the conditions for which other services wait on it.
    awaited: dict[str, set[str]] = {}
    for name in services:
        for other, dependency in project.services[name].get("depends_on", {}).items():
            awaited.setdefault(other, set()).add(dependency["condition"])
    for service in services.values():
        workloads.add_dependencies(service, services)
    tasks = {name for name, each in services.items() if workloads.is_task(each, awaited.get(name, set()))}
    sizes, pools = stated_sizes(services.values()), stated_pools(services.values())
    # If a program of any stack reads the Docker view, the services must be described for it.
    if routing.is_viewed:
        for name, service in services.items():
            add_description(service, host_of(service, services))
            if name not in tasks:
                outlast_proxies(service)
    update_policy = read_update_policy(project, context, services, folders)
    services = join_pods(services, tasks)
    for service in services.values():
        require_own_devices(service)
    volumes.keep_together(list(services.values()))
    # The localhost group includes all that shares volumes with it, so its affinity replaces that of volumes.
    localhost.keep_together(list(services.values()))
    volumes.keep_writers_apart(list(services.values()))
    for name, service in services.items():
        prefer_node(service)
        workloads.add_workload(service, awaited.get(name, set()))
    set_requests(context, sizes)
    set_pools(context, pools)
    # `granted` says that the stack's ServiceAccount may already read the cluster's view of Docker.
    if routing.options.docker_socket.startswith("cluster") and not deployed.surroundings.granted:
        add_grant(context, context.top)
    record = add_record(project, context, deployed.surroundings.own_proxy)
    note_routing(project, context, deployed)
    objects = [_object(manifest, origin) for manifest, origin in context.manifests.values()]
    losses = context.top.warnings(losses=True)
    warnings = [*project.warnings, *losses, *context.top.warnings(losses=False)]
    return Conversion(
        objects,
        warnings,
        list(services),
        list(folders.used.values()),
        losses,
        record,
        context.replaced_claims,
        context.entry_points,
        context.named_secrets,
        context.services_with_values,
        update_policy,
    )


def _convert_services(
    project: Project, stack: Stack, images: Mapping[str, str], folders: Folders, deployed: Deployed
) -> dict[str, Service]:
    """Convert each service on its own. Services with the key `provider` are left out, and so is a Traefik
    that Ingresses replace."""
    routing = stack.routing
    replaced = [] if routing.by_proxy else routing.own.names
    borrowed = BorrowedVolumes(stack)
    replaced_images = {
        service["image"]: images[name]
        for name, service in project.services.items()
        if name in images and "image" in service
    }
    services = {}
    for name in project.order:
        keys = stack.entry("services", name)
        if "provider" in keys or name in replaced:
            _note_left_out(stack, name)
            # The warning above covers the whole service, so its keys get none of their own.
            for key in keys:
                keys.take(key)
        else:
            is_proxied = routing.by_proxy and is_enabled(labels_of(project.services[name]))
            service = Service(stack, name, keys, is_proxied=is_proxied)
            require_known_volumes(service, deployed)
            services[name] = _service(service, images.get(name), folders, borrowed)
            convert_pre_start(service, replaced_images)
    return services


def _note_left_out(stack: Stack, name: str) -> None:
    keys, proxy = stack.top.section("services"), stack.routing.own
    if name not in proxy.names:
        keys.lose(name, "ignored: a provider runs only in Docker Compose; set up what it provides yourself")
    elif proxy.providers and "file" not in proxy.providers:
        keys.note(name, f"Traefik is not needed, and is left out: {_NO_TRAEFIK}")
    else:
        keys.lose(
            name, f"its configuration files have no effect. For labels, Traefik is not needed: {_NO_TRAEFIK}"
        )


def _service(service: Service, image: str | None, folders: Folders, borrowed: BorrowedVolumes) -> Service:
    keys = service.keys
    # The profiles have been applied when the project was read.
    keys.take("profiles")
    written = (
        build_of(keys, service.name, service.stack.name).image if "build" in keys else keys.take("image")
    )
    service.container |= {"name": object_name(service.name), "image": image or written}
    convert_container(service)
    workloads.convert_restart(service)
    convert_mounts(service, borrowed.of(service.name), folders)
    convert_placement(service)
    note_socket_folder(service)
    note_unread_labels(service)
    return service


def _object(manifest: Model, origin: Keys) -> ApiObject:
    """Return the object, validated as the apiserver will validate it, so that a deploy does not fail
    halfway.
    """
    try:
        found = codec.from_dict(manifest)
    except InvalidError as error:
        raise origin.error("", f"its {manifest['kind']} would be invalid: {error.message}") from error
    stored = copy.deepcopy(found)
    defaults.set_defaults(stored)
    if problems := validation.validate_create(stored):
        raise origin.error("", f"its {manifest['kind']} would be invalid: {'; '.join(map(str, problems))}")
    return found
