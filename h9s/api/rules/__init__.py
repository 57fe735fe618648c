"""The rules of the built-in kinds: their defaults, and what makes an object valid.

A kind's description (`kinds/descriptions.py`) names its module in this package. In that module, a decorator
marks each rule: `rules.defaults`, `rules.spec`, `rules.status` or `rules.update`. The annotation of the
rule's first parameter says which kinds the rule is for:

    @rules.spec
    def runtime_class_errors(runtime: pod_classes_pb2.RuntimeClass) -> FieldErrors: ...

All four rules are optional. `h9s.api.defaults` and `h9s.api.validation` call them before every commit, so
they must be fast. The other modules here have the parts that several kinds share.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, singledispatch
from importlib import import_module
from typing import Any, NamedTuple

from google.protobuf.message import Message

from h9s.api.kinds import KINDS
from h9s.errors import FieldError


@singledispatch
def _defaults(_message: Any) -> None:
    """Set the defaults of missing fields, in place. Invalid values stay, so that validation reports them."""


@singledispatch
def _spec(_message: Any) -> list[FieldError]:
    """Return the errors of everything but the metadata and the status."""
    return []


@singledispatch
def _status(_message: Any) -> list[FieldError]:
    """Return the errors of the status. Without this rule, the conditions are checked if the kind has any."""
    return []


@singledispatch
def _update(_new: Any, _old: Any) -> list[FieldError]:
    """Return the changes that are not allowed."""
    return []


# These are the decorators that mark a rule.
defaults = _defaults.register
spec = _spec.register
status = _status.register
update = _update.register


class Rules(NamedTuple):
    """The functions of one kind."""

    defaults: Callable[[Any], None]
    spec: Callable[[Any], list[FieldError]]
    #: None if the kind has no rule of its own.
    status: Callable[[Any], list[FieldError]] | None
    update: Callable[[Any, Any], list[FieldError]]


def find_rules(cls: type) -> Rules:
    """Return the rules for the objects of a class.

    Only the module of these rules is imported, so that howbectl starts quickly.
    """
    for kind in KINDS:
        if kind.message is cls and kind.rules:
            import_module(f"{__name__}.{kind.rules}")
    return Rules(
        _defaults.dispatch(cls), _spec.dispatch(cls), _status.registry.get(cls), _update.dispatch(cls)
    )


#: `find_rules` with a cache.
rules_of: Callable[[type], Rules] = cache(find_rules)


def load_all_rules() -> None:
    """Import the rules of all kinds now, instead of when the first object of a kind needs them."""
    for kind in KINDS:
        rules_of(kind.message)


def set_missing(message: Message, **values: int | bool) -> None:
    """Set each of these optional fields that is not set yet. A field that is set to 0 or false stays so."""
    for name, value in values.items():
        if not message.HasField(name):
            setattr(message, name, value)
