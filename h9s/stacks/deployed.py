"""What a deploy finds of a stack before it converts the file."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.docker_view_pb2 import FindProxiesResponse
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_names import object_name
from h9s.api.stacks.stack_volumes import REPLACED
from h9s.compose import Deployed, Project
from h9s.compose.conversion.keys import Keys
from h9s.errors import ForbiddenError, NotFoundError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, read_members, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


async def read_deployed(
    client: Client, stack: Stack
) -> tuple[dict[str, PersistentVolumeClaim], list[Workload]]:
    """The claims of its namespace by name, and its workloads. Who may not read them gets the refusal of the
    deploy itself, which has more to say."""
    claims: dict[str, PersistentVolumeClaim] = {}
    members: list[ApiObject] = []
    with suppress(ForbiddenError):
        listed = (await client.list(PersistentVolumeClaim, stack.namespace)).items
        claims = {each.metadata.name: each for each in listed}
        members = await read_members(client, stack, WORKLOAD_KINDS)
    return claims, [each for each in members if isinstance(each, Workload)]


def externals_of(project: Project) -> Iterator[tuple[str, str, str]]:
    """Yield the section, key and Docker name of each external secret, config and volume that is used."""
    for section in ("secrets", "configs", "volumes"):
        used = {it.get("source") for each in project.services.values() for it in each.get(section, ())}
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


def deployed_of(
    stack: Stack,
    claims: Mapping[str, PersistentVolumeClaim],
    workloads: Sequence[Workload],
    surroundings: FindProxiesResponse | None = None,
    externals: Collection[tuple[str, str]] = (),
) -> Deployed:
    """What the conversion has to know of them."""
    volumes = [each for workload in workloads for each in workload.spec.template.spec.volumes]
    paths = {each.host_path.path for each in volumes}
    # After `stack rm`, no workload tells which claims the stack has given up.
    unused = {name for name, each in claims.items() if workloads or REPLACED in each.metadata.annotations}
    unused -= {each.persistent_volume_claim.claim_name for each in volumes}
    own = (each for each in claims.values() if stack_of(each) in ("", stack.name))
    return Deployed(
        {each.metadata.name: dict(each.metadata.annotations) for each in own},
        paths,
        unused_claims=unused,
        has_workloads=bool(workloads),
        surroundings=surroundings or FindProxiesResponse(),
        externals=externals,
        mounts={
            (container.name, mount.mount_path): volume.secret.secret_name
            for spec in (each.spec.template.spec for each in workloads)
            for container in (*spec.init_containers, *spec.containers)
            for mount in container.volume_mounts
            for volume in spec.volumes
            if volume.name == mount.name
        },
    )
