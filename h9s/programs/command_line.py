"""What all command lines share: options, and an expected error as one message instead of a traceback."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable
from typing import Any, TypeVar

import click

from h9s.errors import H9sError

F = TypeVar("F", bound=Callable[..., Any])
#: The exit code that shells report for Ctrl-C: 128 + SIGINT.
_EXIT_INTERRUPTED = 130


def goes_on_despite(question: str, *, yes: bool) -> bool:
    """Ask a person at a terminal whether to go on, unless `yes` is set.

    Without a terminal the answer is yes, so that scripts which are older than the question keep working.
    """
    return yes or not _is_at_terminal() or click.confirm(question, err=True)


def _is_at_terminal() -> bool:
    return all(each is not None and each.isatty() for each in (sys.stdin, sys.stdout, sys.stderr))


class Duration(click.ParamType):  # type: ignore[type-arg]  # it is not generic before click 8.4
    """A duration such as `90s` or `5m`, converted to seconds."""

    name = "duration"

    def __init__(self, parse: Callable[[str], float]) -> None:
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        """Convert the text; fail with the parser's message."""
        if isinstance(value, (int, float)):
            return float(value)
        try:
            return self._parse(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


def combined(*decorators: Callable[[Any], Any]) -> Callable[[F], F]:
    """Make one decorator of several options, in the order of the help."""

    def decorate(function: F) -> F:
        for decorator in reversed(decorators):
            function = decorator(function)
        return function

    return decorate


def run_command(command: click.Command, *, name: str, interrupted: str) -> int:
    """Run a click command and return its exit code. `interrupted` is the message after Ctrl-C.

    Unexpected errors are raised, with their traceback.
    """
    # Treat SIGTERM like Ctrl-C, so that the command cleans up.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        result = command.main(prog_name=name, standalone_mode=False)
        return result if isinstance(result, int) else 0
    except click.ClickException as error:
        error.show()
        return error.exit_code
    except click.Abort:
        print(interrupted, file=sys.stderr)
        return _EXIT_INTERRUPTED
    except H9sError as error:
        _print_error(error.message)
        return error.exit_code
    except BaseExceptionGroup as group:
        expected, others = group.split(H9sError)
        if expected is None or others is not None:
            raise
        for failure in _leaves(expected):
            _print_error(str(failure))
        return 1


def _print_error(message: str) -> None:
    # These are imported here so that `--help` does not have to load the logging module.
    from logging import ERROR

    from h9s.programs.journal import with_priority

    print(with_priority(f"error: {message}", ERROR), file=sys.stderr)


def _leaves(group: BaseExceptionGroup[BaseException]) -> list[BaseException]:
    found: list[BaseException] = []
    for error in group.exceptions:
        found += _leaves(error) if isinstance(error, BaseExceptionGroup) else [error]
    return found
