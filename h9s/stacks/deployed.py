"""What a deploy finds of a stack before it converts the file."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from h9s._pb.docker_view_pb2 import FindProxiesResponse
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.compose import Deployed
from h9s.conventions.stack_volumes import REPLACED
from h9s.errors import ForbiddenError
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


def deployed_of(
    stack: Stack,
    claims: Mapping[str, PersistentVolumeClaim],
    workloads: Sequence[Workload],
    surroundings: FindProxiesResponse | None = None,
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
        mounts={
            (container.name, mount.mount_path): volume.secret.secret_name
            for spec in (each.spec.template.spec for each in workloads)
            for container in (*spec.init_containers, *spec.containers)
            for mount in container.volume_mounts
            for volume in spec.volumes
            if volume.name == mount.name
        },
    )
