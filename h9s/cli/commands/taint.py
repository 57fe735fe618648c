"""`howbectl taint`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import click

from h9s._pb import core_pb2, placement_pb2
from h9s.api.kinds import ApiObject
from h9s.cli.completion import complete_nodes
from h9s.cli.options import command, object_output_option, pass_session, selector_option
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.errors import CommandError, UsageError
from h9s.syntax import names

if TYPE_CHECKING:
    from h9s.client.client import Client

_NODES = frozenset({"node", "nodes", "no"})
EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")


@command("taint")
@click.argument(
    "arguments", nargs=-1, metavar="node NAME... KEY=VALUE:EFFECT... KEY-...", shell_complete=complete_nodes
)
@click.option("--overwrite", is_flag=True, help="Replace existing values.")
@click.option("--all", "all_nodes", is_flag=True, help="Select all nodes.")
@selector_option
@object_output_option("yaml", "json", "name")
@pass_session
def taint_command(
    session: Session,
    arguments: tuple[str, ...],
    overwrite: bool,
    all_nodes: bool,
    selector: str,
    output: str | None,
) -> None:
    """Set or remove taints on nodes. Only pods that tolerate a node's taints can run on it.

    \b
    howbectl taint node n1 gpu=yes:NoSchedule     schedule only pods that tolerate it
    howbectl taint node n1 broken:NoExecute       also evict running pods that do not
    howbectl taint node n1 gpu-                   remove the taint
    """
    names = [text.removeprefix("node/") for text in arguments if not is_change(text)]
    if names and names[0] in _NODES:
        names = names[1:]
    changes = parse_changes([text for text in arguments if is_change(text)])
    if not changes.wanted and not changes.removed:
        raise UsageError("specify what to change: KEY=VALUE:EFFECT to set, or KEY- to remove")
    if [bool(names), all_nodes, bool(selector)].count(True) != 1:
        raise UsageError("specify the nodes by name, or select them with --all or -l")
    change = partial(changes.apply_to, overwrite=overwrite)

    async def work(client: Client) -> list[tuple[ApiObject, str]]:
        nodes = await _nodes(client, names, selector)
        for node in nodes:
            # Try the change on all nodes first, so that a refusal comes before any write.
            change(node)
        return await update_objects(
            client, nodes, change, session=session, done=changes.done, unchanged=f"not {changes.done}"
        )

    print_reports(session.run(work), output=output)


async def _nodes(client: Client, names: list[str], selector: str) -> list[core_pb2.Node]:
    if names:
        return [await get_object(client, core_pb2.Node, name, "") for name in names]
    return (await client.list(core_pb2.Node, label_selector=selector)).items


class Removal(NamedTuple):
    """The removal of all taints with a key, or of only the one with this effect."""

    key: str
    effect: str = ""

    def __str__(self) -> str:
        return f"{self.key}:{self.effect}" if self.effect else self.key


@dataclass(frozen=True)
class TaintChanges:
    """The taints to set and to remove."""

    wanted: tuple[placement_pb2.Taint, ...]
    removed: tuple[Removal, ...]

    @property
    def done(self) -> str:
        """The verb that is printed after the change."""
        if self.wanted and self.removed:
            return "modified"
        return "tainted" if self.wanted else "untainted"

    def apply_to(self, node: core_pb2.Node, *, overwrite: bool) -> None:
        """Change the taints of a node. Raises CommandError if a taint has another value and may not be
        overwritten, or if there is nothing to remove."""
        kept = list(node.spec.taints)
        for removal in self.removed:
            left = [taint for taint in kept if not _is_meant(removal, taint)]
            if len(left) == len(kept):
                raise CommandError(f'node "{node.metadata.name}": taint {str(removal)!r} not found')
            kept = left
        for wanted in self.wanted:
            place = next(
                (
                    i
                    for i, taint in enumerate(kept)
                    if (taint.key, taint.effect) == (wanted.key, wanted.effect)
                ),
                None,
            )
            if place is None:
                kept.append(wanted)
            elif kept[place].value != wanted.value:
                if not overwrite:
                    raise CommandError(
                        f'node "{node.metadata.name}": the taint {wanted.key}:{wanted.effect} already has '
                        f"the value {kept[place].value!r}; use --overwrite to replace it"
                    )
                kept[place] = wanted
        del node.spec.taints[:]
        node.spec.taints.extend(kept)


def is_change(text: str) -> bool:
    """Return whether an argument is a change, not the name of a node."""
    return ":" in text or "=" in text or text.endswith("-")


def parse_changes(texts: Sequence[str]) -> TaintChanges:
    """Parse changes: `KEY=VALUE:EFFECT` and `KEY:EFFECT` set, `KEY-` and `KEY:EFFECT-` remove. Raises
    UsageError for other texts, and if a taint is given twice."""
    wanted: list[placement_pb2.Taint] = []
    removed: list[Removal] = []
    for text in texts:
        if text.endswith("-") and len(text) > 1:
            taint, effect = _parse(text[:-1], needs_effect=False)
            removed.append(Removal(taint.key, effect))
        else:
            wanted.append(_parse(text, needs_effect=True)[0])
    named = [(taint.key, taint.effect) for taint in wanted]
    for key, effect in named:
        if named.count((key, effect)) > 1:
            raise UsageError(f"{key}:{effect} is given twice")
        if any(removal.key == key and removal.effect in ("", effect) for removal in removed):
            raise UsageError(f"{key}:{effect} is both set and removed")
    return TaintChanges(tuple(wanted), tuple(removed))


def _parse(text: str, *, needs_effect: bool) -> tuple[placement_pb2.Taint, str]:
    rest, colon, effect = text.partition(":")
    key, _, value = rest.partition("=")
    if not key or (needs_effect and not colon):
        raise UsageError(
            f"{text!r}: use KEY=VALUE:EFFECT or KEY:EFFECT to set, KEY:EFFECT- or KEY- to remove"
        )
    if (colon or needs_effect) and effect not in EFFECTS:
        raise UsageError(f"{text!r}: the effect {effect!r} is not one of {', '.join(EFFECTS)}")
    for problem in (names.label_key_problem(key), names.label_value_problem(value)):
        if problem:
            raise UsageError(f"{text!r}: {problem}")
    return placement_pb2.Taint(key=key, value=value, effect=effect), effect


def _is_meant(removal: Removal, taint: placement_pb2.Taint) -> bool:
    return taint.key == removal.key and removal.effect in ("", taint.effect)
