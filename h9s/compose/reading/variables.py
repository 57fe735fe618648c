"""The variables of a project, which remember how the project's files use them."""

from __future__ import annotations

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
        #: Values that count only where `_values` has none. They come from files that are stored anyway.
        self.defaults: dict[str, str] = {}
        self.used: dict[str, str] = {}
        #: The names that were asked for and have no value.
        self.missed: set[str] = set()

    def __getitem__(self, name: str) -> str:
        if name in self._values:
            self.used[name] = self._values[name]
            return self._values[name]
        self.missed.add(name)
        return self.defaults[name]

    def __iter__(self) -> Iterator[str]:
        return iter({*self._values, *self.defaults})

    def __len__(self) -> int:
        return len({*self._values, *self.defaults})

    def with_defaults(self, defaults: Mapping[str, str]) -> Variables:
        """Return these variables on top of further ones. Lookups in the result are noted here too."""
        extended = Variables(self._values)
        extended.defaults = {**defaults, **self.defaults}
        extended.used = self.used
        extended.missed = self.missed
        return extended

    @property
    def key(self) -> frozenset[tuple[str, str]]:
        """A value that is equal for those results of `with_defaults` that have the same variables."""
        return frozenset(self.defaults.items())
