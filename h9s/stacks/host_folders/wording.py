"""The phrases that several messages about host folders have in common."""

from __future__ import annotations

from collections.abc import Iterable


def choose_the_machine(example: str = "NAME") -> str:
    """Return the advice to name a node in the Compose file."""
    return f"choose the machine in deploy.placement.constraints, as with `node.hostname == {example}`"


def listed(nodes: Iterable[str]) -> str:
    """Return the names of one or more nodes in order, as in `n1, n2 and n3`."""
    names = sorted(nodes)
    if len(names) == 1:
        return names[0]
    return f"{', '.join(names[:-1])} and {names[-1]}"
