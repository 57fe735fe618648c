"""The variables of a project, which remember how the project's files use them."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping

#: Compose sets this variable itself. Its value is a name, and never a secret.
PROJECT_NAME = "COMPOSE_PROJECT_NAME"


class Variables(Mapping[str, str]):
    """The variables from the shell and from `.env`.

    A stack stores only those that its files ask for, so each lookup is noted in `used` or in `missed`. Do not
    iterate over the values or copy them into a dict, because that would count as a use of all of them.
    """

    def __init__(self, values: Mapping[str, str]) -> None:
        self._values = values
        #: Values that count only where `_values` has none, and the included env file that each comes from.
        self._defaults: dict[str, str] = {}
        self._origins: dict[str, str] = {}
        self.used: dict[str, str] = {}
        #: The defaults that were used, by their env file.
        self.used_of_files: dict[str, dict[str, str]] = {}
        #: The names that were asked for and have no value.
        self.missed: set[str] = set()

    def __getitem__(self, name: str) -> str:
        if name in self._values:
            self.used[name] = self._values[name]
            return self._values[name]
        if name not in self._defaults:
            self.missed.add(name)
            raise KeyError(name)
        if name in self._origins:
            self.used_of_files.setdefault(self._origins[name], {})[name] = self._defaults[name]
        return self._defaults[name]

    def __iter__(self) -> Iterator[str]:
        return iter({*self._values, *self._defaults})

    def __len__(self) -> int:
        return len({*self._values, *self._defaults})

    def with_defaults(
        self, defaults: Mapping[str, str], origins: Mapping[str, str] | None = None
    ) -> Variables:
        """Return these variables on top of further ones. Lookups in the result are noted here too."""
        extended = copy.copy(self)
        extended._defaults = {**defaults, **self._defaults}
        extended._origins = {**(origins or {}), **self._origins}
        return extended

    @property
    def key(self) -> frozenset[tuple[str, str, str]]:
        """A value that is equal for those results of `with_defaults` that have the same variables."""
        return frozenset((name, value, self._origins.get(name, "")) for name, value in self._defaults.items())
