"""Prints the progress of a start: one line per step, and what it waits for."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TextIO

from h9s.clock import Clock, SystemClock

_TITLE_WIDTH = 22


class Step:
    """A running step. `waiting_for` reports what is missing, `result` is the text at the end."""

    def __init__(self, progress: Progress, title: str) -> None:
        self.result = ""
        self._progress = progress
        self._title = title

    def waiting_for(self, missing: str) -> None:
        """Print what is missing."""
        self._progress.show(self._title, missing, done=False)


class Progress:
    """A printer of steps.

    On a terminal, the line of the current step is rewritten; in a log, every change is a line.
    """

    def __init__(self, out: TextIO | None = None, *, clock: Clock | None = None) -> None:
        self._out = out or sys.stdout
        self._clock = clock or SystemClock()
        self._rewrites = self._out.isatty()

    @contextmanager
    def step(self, title: str) -> Iterator[Step]:
        """Print the start of a step, and at the end its result and duration."""
        begin = self._clock.monotonic()
        step = Step(self, title)
        if self._rewrites:
            self.show(title, "...", done=False)
        try:
            yield step
        except BaseException:
            if self._rewrites:
                self._out.write("\n")
                self._out.flush()
            raise
        self.show(title, f"{step.result}  ({self._clock.monotonic() - begin:.1f} s)", done=True)

    def show(self, title: str, text: str, *, done: bool) -> None:
        """Print the line of a step."""
        line = f"  {title:<{_TITLE_WIDTH}} {text if done else f'waiting: {text}'}"
        if self._rewrites:
            self._out.write(f"\r\x1b[K{line}" + ("\n" if done else ""))
        else:
            self._out.write(line + "\n")
        self._out.flush()

    def clear(self) -> None:
        """Remove a line that still says what is awaited, if it is on a terminal."""
        if self._rewrites:
            self._out.write("\r\x1b[K")
            self._out.flush()


class NoProgress(Progress):
    """A Progress that prints nothing."""

    def show(self, title: str, text: str, *, done: bool) -> None:
        pass
