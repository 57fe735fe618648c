"""Names the Secrets of a stack.

A Secret's name must change with its content, so that pods are replaced. But whoever may see pods sees the
name, and could test guessed passwords against a hash in it. So the rules are:

1. A Secret that exists with the same content keeps its name, whichever release has named it.
2. A new one has the number of the stack's revision in its name, as in `db-env-r7`. One that belongs to no
   service also has a hash of the stack's name, because stacks can share a namespace.
3. Without a cluster there is no number, so printed manifests have a hash.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

_NUMBER = re.compile(r"-(?:[0-9a-f]{4})?r([0-9]{1,9})(?:n[0-9]+)?$")


def content_key(stem: str, service: str, data: Mapping[str, bytes]) -> str:
    """Return a text that is equal for Secrets of which one can stand for the other. It is as secret as the
    data. `stem` is the name without its last part."""
    return hashlib.sha256(repr((stem, service, sorted(data.items()))).encode()).hexdigest()


def highest_number(names: Iterable[str]) -> int:
    """Return the highest revision number in these names of Secrets, or 0."""
    return max((int(found[1]) for name in names if (found := _NUMBER.search(name))), default=0)


@dataclass(frozen=True)
class SecretNames:
    """What is known about a stack's Secrets before a conversion."""

    #: The number for new names, or 0 without a cluster.
    number: int = 0
    #: The names of existing Secrets, by `content_key`.
    known: Mapping[str, str] = field(default_factory=dict)

    def name(
        self, key: str, stem: str, hashed_name: str, stack_mark: str, is_taken: Callable[[str], bool]
    ) -> str:
        """Return the name for the Secret with this `content_key`. `stack_mark` comes before the number."""
        if key in self.known:
            return self.known[key]
        if not self.number:
            return hashed_name
        first = name = f"{stem}-{stack_mark}r{self.number}"
        count = 1
        # A service can have several Secrets of one stem, such as one for each mounted folder.
        while is_taken(name):
            count += 1
            name = f"{first}n{count}"
        return name
