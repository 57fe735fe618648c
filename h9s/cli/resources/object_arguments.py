"""Parses the arguments `KIND NAME...`, `KIND/NAME...` and `KIND,KIND`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from h9s.api.kinds import Kind
from h9s.cli.resources.stack_kind import refuse_stacks
from h9s.client.objects.discovery import Discovery
from h9s.errors import UsageError


@dataclass(frozen=True)
class ObjectArgument:
    """One object, or all objects of a kind if the name is empty."""

    kind: Kind
    name: str = ""

    def __str__(self) -> str:
        return f"{resource_name(self.kind)}/{self.name}" if self.name else self.kind.plural


def resource_name(kind: Kind) -> str:
    """Return the name of a kind in messages: `pod`, `deployment.apps`."""
    return f"{kind.singular}.{kind.group}" if kind.group else kind.singular


def parse_object_arguments(arguments: Sequence[str], known: Discovery | None = None) -> list[ObjectArgument]:
    """Parse the arguments, and return each object or kind once. Without `known`, only built-in kinds are
    found. Raises UsageError, and InvalidError for an unknown kind."""
    known = known or Discovery()
    if not arguments:
        raise UsageError(
            "specify a kind, such as `pods` or `deploy/web`; `howbectl api-resources` lists them all"
        )
    if any("/" in argument for argument in arguments):
        return _unique([_parse_pair(argument, known) for argument in arguments])
    kinds = _parse_kinds(arguments[0], known)
    names = arguments[1:]
    if "" in names:
        raise UsageError("an object's name must not be empty")
    if not names:
        return _unique([ObjectArgument(kind) for kind in kinds])
    return _unique([ObjectArgument(kind, name) for kind in kinds for name in names])


def parse_named_arguments(arguments: Sequence[str], known: Discovery | None = None) -> list[ObjectArgument]:
    """Parse arguments that must each have a name."""
    parsed = parse_object_arguments(arguments, known)
    for argument in parsed:
        if not argument.name:
            raise UsageError(f"specify the {argument.kind.singular}, such as `{argument.kind.singular}/NAME`")
    return parsed


def parse_object_argument(arguments: Sequence[str], known: Discovery | None = None) -> ObjectArgument:
    """Parse arguments that name exactly one object."""
    parsed = parse_named_arguments(arguments, known)
    if len(parsed) > 1:
        raise UsageError(f"specify one object, not {len(parsed)}: {', '.join(map(str, parsed))}")
    return parsed[0]


def parse_pod_argument(text: str) -> ObjectArgument:
    """Parse `POD` or `KIND/NAME`, for commands that work with pods."""
    return parse_object_argument([text if "/" in text else f"pod/{text}"])


def _parse_pair(argument: str, known: Discovery) -> ObjectArgument:
    kind, slash, name = argument.partition("/")
    if not slash:
        raise UsageError(f"{argument!r}: write all arguments as KIND/NAME, or none of them")
    if not kind or not name or "/" in name:
        raise UsageError(f"{argument!r} is not of the form KIND/NAME")
    if "," in kind:
        raise UsageError(f"{argument!r}: only one kind may be before the slash")
    refuse_stacks(kind, known)
    return ObjectArgument(known.find(kind), name)


def _parse_kinds(argument: str, known: Discovery) -> list[Kind]:
    kinds: list[Kind] = []
    for name in argument.split(","):
        if not name:
            raise UsageError(f"{argument!r}: a kind is missing before or after the comma")
        refuse_stacks(name, known)
        kinds += known.expand(name)
    return kinds


def _unique(parsed: Sequence[ObjectArgument]) -> list[ObjectArgument]:
    return list(dict.fromkeys(parsed))
