"""Prints what shared code reports."""

from __future__ import annotations

import sys

import click

from h9s.cli.errors import print_warning
from h9s.client.reporter import Reporter
from h9s.syntax.control_characters import printable

#: How often progress is shown on a terminal.
_SHOW_SECONDS = 0.2
#: How often progress is shown if stderr is not a terminal.
_LOG_SECONDS = 10.0


class TerminalReporter(Reporter):
    """Prints on stderr. With `quiet`, it prints only warnings."""

    def __init__(self, quiet: bool = False) -> None:
        self.is_watched = not quiet
        self._is_terminal = sys.stderr.isatty()
        self.progress_seconds = _SHOW_SECONDS if self._is_terminal else _LOG_SECONDS

    def warn(self, text: str) -> None:
        print_warning(text)

    def warn_of_skipped_file(self, name: str, reason: str) -> None:
        # `kubectl cp` writes this warning in lower case.
        click.echo(printable(f"warning: skipped {name}: {reason}"), err=True)

    def tell(self, text: str) -> None:
        if self.is_watched:
            click.echo(printable(text), err=True)

    def show_progress(self, text: str) -> None:
        # A terminal has one line that is overwritten. A log gets a new line each time.
        self._print_progress(text, ends_line=not self._is_terminal)

    def end_progress(self, text: str) -> None:
        self._print_progress(text, ends_line=True)

    def _print_progress(self, text: str, *, ends_line: bool) -> None:
        if self.is_watched:
            start = "\r" if self._is_terminal else ""
            click.echo(start + printable(text), nl=ends_line, err=True)
