"""The Common Expression Language (CEL) as Kubernetes has it, on plain JSON values.

`syntax` parses an expression, `checker` checks its names and types, and `compiler` turns it into closures.
`program` does all three. `library` has the functions. An evaluation is pure, and ends when its `Budget` is
used up.

CEL is h9s' own code, because no library has all that Kubernetes' rules use. cel-python 0.5.0 and
common-expression-language 0.10.0 lack optional values, and the second also string functions. cel-expr-python
0.1.4 lacks a cost limit and macros with two variables.
"""

from h9s.cel.cost import Budget
from h9s.cel.errors import CompileError, CostError, EvaluationError
from h9s.cel.program import Program, compile_expression
from h9s.cel.times import Duration, Timestamp
from h9s.cel.values import NONE, LazyFields, Optional, UnorderedList, to_json

__all__ = [
    "NONE",
    "Budget",
    "CompileError",
    "CostError",
    "Duration",
    "EvaluationError",
    "LazyFields",
    "Optional",
    "Program",
    "Timestamp",
    "UnorderedList",
    "compile_expression",
    "to_json",
]
