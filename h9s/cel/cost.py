"""The cost of evaluations, counted while they run.

The limits are Kubernetes'. A unit is about three nodes of an expression in one turn of a comprehension, one
element of a list or map that is compared or made, or ten characters of a string.
"""

from __future__ import annotations

from h9s.cel.errors import CostError

EXPRESSION_LIMIT = 1_000_000
REQUEST_LIMIT = 10_000_000
CHARACTERS_PER_UNIT = 10
#: Comparing so many characters costs one unit.
_COMPARED_PER_UNIT = 1000


class Budget:
    """What several evaluations may cost together; each may cost EXPRESSION_LIMIT at most."""

    __slots__ = ("floor", "left", "patterns")

    def __init__(self, units: int = REQUEST_LIMIT) -> None:
        self.left = units
        #: The running evaluation is stopped when `left` falls below this. It is 0 if the whole budget ends
        #: before the evaluation's own limit does.
        self.floor = 0
        #: The patterns whose compilation has been charged.
        self.patterns: set[str] = set()

    def charge(self, units: int) -> None:
        """Take units from the budget. Raises CostError if the evaluation or the budget cannot afford them."""
        self.left -= units
        if self.left >= self.floor:
            return
        self.left = self.floor
        if self.floor:
            raise CostError(f"cost limit exceeded: the expression needs more than {EXPRESSION_LIMIT:,} steps")
        raise CostError("cost budget exceeded: the expressions together need too many steps")

    def charge_text(self, characters: int) -> None:
        self.charge(characters // CHARACTERS_PER_UNIT)

    def charge_comparisons(self, value: object, count: int = 1) -> None:
        """Charge for comparing a scalar with others, also as a key.

        Only long strings and bytes cost something.
        """
        if isinstance(value, (str, bytes)) and len(value) > _COMPARED_PER_UNIT:
            self.charge(len(value) // _COMPARED_PER_UNIT * count)
