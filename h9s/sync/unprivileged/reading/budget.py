"""Limits the processor time and the memory that reading a commit may take.

- Each step runs in a fork, so a folder that needs too much fails alone.
- A step on manifests gets more for each MiB, because they can be many times as large as a Compose file.
- After three overruns, all further steps get little time. A commit may have hundreds of such folders, and the
  next commit is fetched only when the run has ended.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from h9s.compose.limits import CPU_SECONDS, over_budget
from h9s.programs.forked_job import run_forked
from h9s.programs.worker_processes import WorkerLimitError
from h9s.sync import child

R = TypeVar("R")

_MEMORY_BYTES = 2**30
#: The run keeps the results of all folders, so each is limited too.
_RESULT_BYTES = 64 * 2**20
#: What each MiB of manifests adds to the limits.
_MORE_SECONDS = 10
_MORE_MEMORY_BYTES = 128 * 2**20
_MORE_RESULT_BYTES = 8 * 2**20
#: After so many overruns, a step gets only `_SHORT_SECONDS`.
_FULL_OVERRUNS = 3
_SHORT_SECONDS = 2


class Budget:
    """Limits each step of one run."""

    def __init__(self, seconds: float = CPU_SECONDS, short_seconds: float = _SHORT_SECONDS) -> None:
        self._seconds = seconds
        self._short_seconds = short_seconds
        self._overruns = 0

    def run(self, work: Callable[[], R], *, size: int = 0) -> R:
        """Return the result of `work`, and raise what `run_forked` raises.

        `size` says how many bytes of manifests the work has to go through.
        """
        mebibytes = size >> 20
        if self._overruns < _FULL_OVERRUNS:
            seconds = self._seconds + mebibytes * _MORE_SECONDS
            remark = ""
        else:
            seconds = self._short_seconds
            remark = f" (it had less time than usual, because {_FULL_OVERRUNS} other folders were stopped)"
        try:
            return run_forked(
                work,
                seconds=seconds,
                memory_bytes=min(_MEMORY_BYTES + mebibytes * _MORE_MEMORY_BYTES, child.MEMORY_BYTES),
                result_bytes=_RESULT_BYTES + mebibytes * _MORE_RESULT_BYTES,
            )
        except WorkerLimitError as error:
            self._overruns += 1
            raise WorkerLimitError(over_budget(error.message + remark)) from None
