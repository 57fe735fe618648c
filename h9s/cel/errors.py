"""What can go wrong with an expression."""


class CompileError(Exception):
    """The expression is not valid. `offset` says where in `text`."""

    def __init__(self, cause: str, text: str, offset: int) -> None:
        line = text.count("\n", 0, offset) + 1
        column = offset - text.rfind("\n", 0, offset)
        super().__init__(f"ERROR: <input>:{line}:{column}: {cause}")


class EvaluationError(Exception):
    """The expression has no value for this input."""


class CostError(EvaluationError):
    """The evaluation was stopped. Unlike other errors, `||`, `&&`, `all` and `exists` never hide it."""
