"""What a container engine has besides h9s's pods: the containers and volumes of its other users."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import Protocol

from h9s._pb.host_folders_pb2 import FindInDockerRequest, NodeDocker
from h9s._pb.meta_pb2 import ForeignContainer


class ForeignObjects(Protocol):
    """Looks at the containers and volumes that no cluster owns, and changes nothing."""

    async def containers(self) -> list[ForeignContainer]:
        """Return those that run, or that the engine would start at its own next start, in the order of their
        names. Their paths may have symbolic links. Raises RuntimeFailureError."""
        ...

    async def find_project(self, request: FindInDockerRequest) -> NodeDocker:
        """Return the names of the project, and its wanted volumes, whether they are empty or not. Raises
        RuntimeFailureError."""
        ...

    def changes(self) -> AsyncGenerator[None, None]:
        """Yield at the start, and whenever the result of `containers` may have changed. The generator never
        ends, and never raises."""
        ...
