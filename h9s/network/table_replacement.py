"""Replaces the contents of an nftables table and keeps its base chains on their hooks.

Deleting the table and creating it again would let packets through, even in one transaction. For each
packet, the kernel reads a hook's list of base chains only once. If the packet is delayed while the
transaction takes effect, it meets only the deleted chains, which are empty by then and accept it.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Mapping
from typing import Any

from h9s.network.nftables import Nftables, NftablesError

logger = logging.getLogger(__name__)

# The family of all tables of h9s, by its name and its number.
FAMILY = "ip"
FAMILY_NUMBER = 2
#: Finds the names of base chains, those with a hook, in the commands that define a table.
_BASE_CHAIN = re.compile(r"chain (\S+) \{\s+type \w+ hook ")


def removal(table: str) -> str:
    """Return commands that delete the table, whether or not it exists."""
    return f"add table {FAMILY} {table}\ndelete table {FAMILY} {table}\n"


def replace_table(nftables: Nftables, table: str, definition: str) -> None:
    """Give the table exactly the chains, rules, sets and maps that the commands `definition` create, in one
    transaction, whatever it had before. Raises NftablesError; the table is then unchanged."""
    try:
        nftables.run(
            _emptying(table, _contents(nftables, table), _BASE_CHAIN.findall(definition)) + definition
        )
    except NftablesError as error:
        # For example, a base chain has another hook or priority. The kernel cannot change those.
        nftables.run(removal(table) + definition)
        logger.warning("table %s was created anew, since it cannot keep its chains: %s", table, error.message)


def _contents(nftables: Nftables, table: str) -> dict[str, list[Mapping[str, Any]]]:
    """Return the table's maps, sets and chains by their kind, without elements and rules."""
    return {
        kind: [
            each[kind]
            for each in nftables.list_json(f"list {kind}s {FAMILY}", terse=True)
            if kind in each and each[kind]["table"] == table
        ]
        for kind in ("map", "set", "chain")
    }


def _emptying(table: str, contents: Mapping[str, list[Mapping[str, Any]]], kept: Iterable[str]) -> str:
    """Return commands that delete all of `contents` but the base chains in `kept`."""
    full_name = f"{FAMILY} {table}"
    staying = set(kept)
    lines = [f"add table {full_name}", f"flush table {full_name}"]
    for kind in ("map", "set"):
        for each in contents[kind]:
            # A map is flushed before it is deleted. On older kernels, its elements would otherwise keep the
            # chains that they jump to from being deleted. An anonymous map cannot be flushed, so the
            # definition of a table must not jump to a chain from one.
            lines += [f"flush {kind} {full_name} {each['name']}", f"delete {kind} {full_name} {each['name']}"]
    lines += [
        f"delete chain {full_name} {each['name']}"
        for each in contents["chain"]
        if "hook" not in each or each["name"] not in staying
    ]
    return "".join(f"{line}\n" for line in lines)
