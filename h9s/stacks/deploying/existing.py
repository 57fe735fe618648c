"""What a deploy finds in the cluster."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import Deployment, ReplicaSet
from h9s._pb.cluster_pb2 import ResourceAccess
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Pod, PodTemplateSpec
from h9s._pb.docker_view_pb2 import FindProxiesResponse
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_names import object_name
from h9s.api.stacks.stack_volumes import REPLACED
from h9s.api.workloads.pod_templates import own_replica_sets
from h9s.compose import Deployed, Project
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.local_images import local_images
from h9s.errors import ForbiddenError, NotFoundError
from h9s.stacks.members import Stack, Workload, read_members, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class Existing:
    """A stack's objects, and what else of its namespace a deploy must know."""

    stack: Stack
    members: Sequence[ApiObject]
    replica_sets: Sequence[ReplicaSet]
    #: The pods of the whole namespace, since any of them may use a Secret or a claim of the stack.
    pods: Sequence[Pod]

    @property
    def workloads(self) -> list[Workload]:
        """The stack's workloads."""
        return [each for each in self.members if isinstance(each, Workload)]

    @property
    def own_pods(self) -> list[Pod]:
        """The stack's pods."""
        return [pod for pod in self.pods if stack_of(pod) == self.stack.name]

    def templates_of(self, deployment: Deployment) -> list[PodTemplateSpec]:
        """Return the templates that a Deployment still remembers, the oldest first."""
        return [each.spec.template for each in own_replica_sets(deployment, self.replica_sets).values()]

    def pods_in_use(self) -> list[Pod]:
        """Return the pods that exist, and those that the workloads or `rollout undo` would start."""
        templates = [each.spec.template for each in self.workloads]
        for workload in self.workloads:
            if isinstance(workload, Deployment):
                replica_sets = list(own_replica_sets(workload, self.replica_sets).values())
                older, last_two = replica_sets[:-2], replica_sets[-2:]
                templates += [each.spec.template for each in older if each.spec.replicas]
                templates += [each.spec.template for each in last_two]
        return [*self.pods, *(Pod(spec=template.spec) for template in templates)]


async def read_existing(client: Client, stack: Stack) -> Existing:
    """Return what the stack has now. Raises ForbiddenError."""
    members = await read_members(client, stack)
    replica_sets = await client.list(ReplicaSet, stack.namespace, label_selector=stack.selector)
    pods = await client.list(Pod, stack.namespace)
    return Existing(stack, members, replica_sets.items, pods.items)


async def read_claims(client: Client, stack: Stack) -> dict[str, PersistentVolumeClaim]:
    """Return all claims of the stack's namespace by their names."""
    listing = await client.list(PersistentVolumeClaim, stack.namespace)
    return {each.metadata.name: each for each in listing.items}


@dataclass(frozen=True)
class Author:
    """The user who deploys."""

    name: str
    #: Why the user cannot add Secrets to the stack, or "". That takes `get`, `create` and `delete`.
    secrets_denial: str
    may_delete_secrets: bool


async def read_author(client: Client, stack: Stack) -> Author:
    """Ask the cluster who the client is."""
    review = await client.review_self(
        ResourceAccess(verb=verb, resource="secrets", namespace=stack.namespace)
        for verb in ("create", "get", "delete")
    )
    return Author(review.name, next(filter(None, review.denials), ""), not review.denials[-1])


def externals_of(project: Project) -> Iterator[tuple[str, str, str]]:
    """Yield the section, key and Docker name of each external secret, config and volume that is used."""
    for section in ("secrets", "configs", "volumes"):
        used: set[str] = set()
        for service in project.services.values():
            used.update(mount.get("source") for mount in service.get(section, ()))
        for key, entry in project.model[section].items():
            if key in used and Keys(entry or {}, (section, key), project.places).boolean("external"):
                yield section, key, entry.get("name") or key


async def read_externals(client: Client, stack: Stack, project: Project) -> set[tuple[str, str]]:
    """Return the section and key of the project's externals that exist. A Secret or ConfigMap also needs
    the key that pods mount. An object that the user may not read is left out."""

    async def exists(section: str, given: str) -> bool:
        name, namespace = object_name(given), stack.namespace
        try:
            if section == "secrets":
                return given in (await client.get(Secret, name, namespace)).data
            if section == "configs":
                config = await client.get(ConfigMap, name, namespace)
                return given in config.data or given in config.binary_data
            await client.get(PersistentVolumeClaim, name, namespace)
        except (NotFoundError, ForbiddenError):
            return False
        return True

    return {(section, key) for section, key, given in externals_of(project) if await exists(section, given)}


async def read_loaded_images(client: Client, project: Project) -> set[str]:
    """Return the short names of the images that were loaded into the cluster, if the project needs any.

    There are none for a user who may not list them.
    """
    if not local_images(project):
        return set()
    try:
        return {each.spec.image for each in (await client.list(LoadedImage)).items}
    except ForbiddenError:
        return set()


def deployed_of(
    stack: Stack,
    claims: Mapping[str, PersistentVolumeClaim],
    workloads: Sequence[Workload],
    surroundings: FindProxiesResponse | None = None,
    externals: Collection[tuple[str, str]] = (),
) -> Deployed:
    """Return what the conversion has to know of the namespace's claims and the stack's workloads."""
    volumes = [each for workload in workloads for each in workload.spec.template.spec.volumes]
    mounted = {each.persistent_volume_claim.claim_name for each in volumes}
    if workloads:
        unused = set(claims) - mounted
    else:
        # After `stack rm`, only a mark tells which claims the stack has given up.
        unused = {name for name, each in claims.items() if REPLACED in each.metadata.annotations}
    own = [each for each in claims.values() if stack_of(each) in ("", stack.name)]
    return Deployed(
        claims={each.metadata.name: dict(each.metadata.annotations) for each in own},
        host_paths={each.host_path.path for each in volumes},
        unused_claims=unused,
        has_workloads=bool(workloads),
        surroundings=surroundings or FindProxiesResponse(),
        externals=externals,
        mounts=_mounts(workloads),
    )


def _mounts(workloads: Sequence[Workload]) -> dict[tuple[str, str], str]:
    """Return the mounts by container and path, each with the name of its Secret, or ""."""
    mounts = {}
    for workload in workloads:
        spec = workload.spec.template.spec
        secret_names = {volume.name: volume.secret.secret_name for volume in spec.volumes}
        for container in (*spec.init_containers, *spec.containers):
            for mount in container.volume_mounts:
                mounts[container.name, mount.mount_path] = secret_names.get(mount.name, "")
    return mounts
