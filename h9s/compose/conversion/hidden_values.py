"""Gives a container the values of variables through a Secret, so that its pod's spec does not show them."""

from __future__ import annotations

import re

from h9s.compose.conversion.context import Service
from h9s.compose.files import MAX_BYTES
from h9s.compose.project import Model

#: The names of variables that can also be keys of a Secret.
SECRET_KEY = re.compile(r"[a-zA-Z_][-._a-zA-Z0-9]{0,252}")


class HiddenValues:
    """The values of one container. Call `variable` for each of them, and then `add_secrets`."""

    def __init__(self) -> None:
        #: For each value: the `secretKeyRef` that still lacks the Secret's name, and the value itself.
        self._values: list[tuple[Model, bytes]] = []

    def variable(self, name: str, value: str) -> Model:
        """Return the entry for the container's `env`."""
        # No name that matches begins with a digit, so the two kinds of keys cannot collide.
        key = name if SECRET_KEY.fullmatch(name) else str(len(self._values))
        reference = {"key": key}
        self._values.append((reference, value.encode(errors="surrogateescape")))
        return {"name": name, "valueFrom": {"secretKeyRef": reference}}

    def add_secrets(self, service: Service) -> None:
        """Add the Secret to the stack, or several if one cannot hold all values."""
        for group in self._groups():
            data = {reference["key"]: value for reference, value in group}
            name = service.stack.add_files("Secret", f"{service.object_name}-variables", data, service.keys)
            for reference, _ in group:
                reference["name"] = name

    def _groups(self) -> list[list[tuple[Model, bytes]]]:
        groups: list[list[tuple[Model, bytes]]] = []
        size = 0
        for reference, value in self._values:
            needed = len(reference["key"]) + len(value)
            if not groups or size + needed > MAX_BYTES:
                groups.append([])
                size = 0
            groups[-1].append((reference, value))
            size += needed
        return groups
