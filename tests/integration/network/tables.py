"""Reads tables of nftables back from the kernel."""

from __future__ import annotations

from h9s.network.nftables import Nftables


def base_chains(nftables: Nftables, table: str) -> set[tuple[int, int]]:
    """Return the handles of the table and of each base chain. They change if one is deleted and created
    again."""
    found, *others = nftables.list_json(f"list table ip {table}")[1:]
    chains = [each["chain"] for each in others if "hook" in each.get("chain", ())]
    assert chains
    return {(found["table"]["handle"], chain["handle"]) for chain in chains}


def content(nftables: Nftables, table: str) -> list[str]:
    """Return all that is in a table, whatever the order in which it was put there."""
    blocks = nftables.run(f"list table ip {table}").replace(table, "TABLE").split("\n\n")
    return sorted(_in_order(block.rstrip("}\n\t ")) for block in blocks)


def _in_order(block: str) -> str:
    """Return a chain as it is, or a set with its elements sorted."""
    head, _, elements = block.partition("elements = {")
    return head + ",".join(sorted(" ".join(element.split()) for element in elements.split(",")))
