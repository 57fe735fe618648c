"""Kubernetes' functions of quantities, which are exact fractions here."""

from __future__ import annotations

import operator
from fractions import Fraction

from h9s.cel.errors import EvaluationError
from h9s.cel.library.overloads import Overload, compare, comparisons, succeeds
from h9s.cel.values import TYPE_NAMES
from h9s.errors import InvalidError
from h9s.syntax import quantity

TYPE_NAMES[Fraction] = "kubernetes.Quantity"


def _parse(text: str) -> Fraction:
    try:
        # Cut the text, because the error repeats it. No valid quantity is that long.
        return quantity.parse(text[:100])
    except InvalidError as error:
        raise EvaluationError(error.message) from None


def _as_integer(amount: Fraction) -> int:
    if amount.denominator != 1 or abs(amount) > quantity.MAXIMUM:
        raise EvaluationError("cannot convert value to integer")
    return amount.numerator


OVERLOADS = [
    Overload("quantity", (str,), Fraction, _parse),
    Overload("isQuantity", (str,), bool, succeeds(_parse)),
    *(Overload(name, (Fraction,), int, lambda amount: compare(amount, 0)) for name in ("sign", ".sign")),
    Overload(".isInteger", (Fraction,), bool, succeeds(_as_integer)),
    Overload(".asInteger", (Fraction,), int, _as_integer),
    Overload(".asApproximateFloat", (Fraction,), float, float),
    *(Overload(".add", (Fraction, other), Fraction, operator.add) for other in (Fraction, int)),
    *(Overload(".sub", (Fraction, other), Fraction, operator.sub) for other in (Fraction, int)),
    *comparisons(Fraction, lambda amount: amount),
]
