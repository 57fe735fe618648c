"""Label selectors of queries, watches and objects.

The text form is kubectl's: `a=b,c!=d,e in (f,g),h notin (i),j,!k,l>1`. All requirements must hold.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum

from h9s._pb import meta_pb2
from h9s.errors import InvalidError
from h9s.syntax import names

#: The limits of a selector in text form: an apiserver parses it in its event loop, and compares it with each
#: object.
MAX_REQUIREMENTS = 1000
MAX_VALUES = 20_000


class Operator(Enum):
    """An operator of a label selector, as `LabelSelectorRequirement.operator` writes it."""

    IN = "In"
    NOT_IN = "NotIn"
    EXISTS = "Exists"
    DOES_NOT_EXIST = "DoesNotExist"


class Comparison(Enum):
    """An operator for a label that is a number. Only the text form of a selector has these."""

    GREATER = ">"
    LESS = "<"


@dataclass(frozen=True)
class Requirement:
    """One condition on one label. `values` is sorted and without duplicates."""

    key: str
    operator: Operator | Comparison
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels meet the requirement. NotIn also holds if the label is absent."""
        if self.operator is Operator.IN:
            return self.key in labels and labels[self.key] in self.values
        if self.operator is Operator.NOT_IN:
            return self.key not in labels or labels[self.key] not in self.values
        if isinstance(self.operator, Comparison):
            if (number := _number(labels.get(self.key, ""))) is None:
                return False
            limit = int(self.values[0])
            return number > limit if self.operator is Comparison.GREATER else number < limit
        # What remains is Exists, which wants the key, and DoesNotExist, which wants it absent.
        return (self.key in labels) is (self.operator is Operator.EXISTS)

    def __str__(self) -> str:
        if self.operator is Operator.EXISTS:
            return self.key
        if self.operator is Operator.DOES_NOT_EXIST:
            return f"!{self.key}"
        if isinstance(self.operator, Comparison):
            return f"{self.key}{self.operator.value}{self.values[0]}"
        negated = self.operator is Operator.NOT_IN
        if len(self.values) == 1:
            return f"{self.key}{'!=' if negated else '='}{self.values[0]}"
        return f"{self.key} {'notin' if negated else 'in'} ({','.join(self.values)})"


#: Possessive quantifiers (`*+`) never backtrack, so that an apiserver parses any text quickly.
_REQUIREMENT = re.compile(
    r"\s*+(?:"
    r"!\s*+(?P<absent>[^\s=!,()]++)"
    r"|(?P<key>[^\s=!,()<>]++)(?:"
    r"\s++(?P<set_operator>in|notin)\s*+\((?P<values>[^()]*+)\)"
    r"|\s*+(?P<operator>==|=|!=|<|>)\s*+(?P<value>[^\s=!,()]*+)"
    r")?)\s*+(?P<end>,|\Z)"
)


@dataclass(frozen=True)
class Selector:
    """A conjunction of requirements; without any it selects everything."""

    requirements: tuple[Requirement, ...] = ()

    @classmethod
    def parse(cls, text: str) -> Selector:
        """Parse a label selector. Raises InvalidError with the place where the text cannot be understood."""
        requirements: list[Requirement] = []
        position = 0
        more = bool(text.strip())
        if text.count(",") >= MAX_VALUES:
            raise InvalidError(f"a label selector may have {MAX_VALUES} values at most")
        while more:
            if len(requirements) == MAX_REQUIREMENTS:
                raise InvalidError(f"a label selector may have {MAX_REQUIREMENTS} requirements at most")
            match = _REQUIREMENT.match(text, position)
            if not match:
                raise InvalidError(f"label selector {text!r}: cannot understand {text[position:].strip()!r}")
            requirements.append(_parsed(match, text))
            position = match.end()
            more = match["end"] == ","
        return cls(tuple(requirements))

    @classmethod
    def from_spec(cls, selector: meta_pb2.LabelSelector | Mapping[str, str]) -> Selector:
        """Return the selector of a spec, which is a LabelSelector or, in Services and ReplicationControllers,
        a map of labels."""
        if not isinstance(selector, meta_pb2.LabelSelector):
            selector = meta_pb2.LabelSelector(match_labels=selector)
        return cls.from_label_selector(selector)

    @classmethod
    def from_label_selector(cls, selector: meta_pb2.LabelSelector) -> Selector:
        """Return the selector of a spec.

        An empty one selects everything, so the caller must check whether the field is set. Raises
        InvalidError on an unknown operator or wrong values.
        """
        requirements = [
            Requirement(key, Operator.IN, (value,)) for key, value in sorted(selector.match_labels.items())
        ]
        for expression in selector.match_expressions:
            try:
                operator = Operator(expression.operator)
            except ValueError:
                known = ", ".join(operator.value for operator in Operator)
                raise InvalidError(f"operator {expression.operator!r} is not one of {known}") from None
            takes_values = operator in (Operator.IN, Operator.NOT_IN)
            if bool(expression.values) != takes_values:
                raise InvalidError(
                    f"operator {operator.value} takes {'no values' if expression.values else 'values'}"
                )
            requirements.append(Requirement(expression.key, operator, _ordered(expression.values)))
        return cls(tuple(requirements))

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels meet every requirement."""
        return all(requirement.matches(labels) for requirement in self.requirements)

    def __bool__(self) -> bool:
        return bool(self.requirements)

    def __str__(self) -> str:
        return ",".join(map(str, self.requirements))


def _number(text: str) -> int | None:
    """Return the number in the text, or None unless it has only digits and fits into a signed int64."""
    is_number = text.isascii() and text.isdigit() and len(text) < 64 and int(text) < 2**63
    return int(text) if is_number else None


def _ordered(values: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(values)))


def _parsed(match: re.Match[str], text: str) -> Requirement:
    key = match["absent"] or match["key"]
    if match["absent"]:
        requirement = Requirement(key, Operator.DOES_NOT_EXIST)
    elif match["set_operator"]:
        operator = Operator.IN if match["set_operator"] == "in" else Operator.NOT_IN
        requirement = Requirement(key, operator, _ordered(v.strip() for v in match["values"].split(",")))
    elif match["operator"] in ("<", ">"):
        if _number(match["value"]) is None:
            raise InvalidError(f"label selector {text!r}: {match['operator']} needs an integer")
        requirement = Requirement(key, Comparison(match["operator"]), (match["value"],))
    elif match["operator"]:
        operator = Operator.NOT_IN if match["operator"] == "!=" else Operator.IN
        requirement = Requirement(key, operator, (match["value"],))
    else:
        requirement = Requirement(key, Operator.EXISTS)
    for error in (names.label_key_problem(key), *map(names.label_value_problem, requirement.values)):
        if error:
            raise InvalidError(f"label selector {text!r}: {error}")
    return requirement
