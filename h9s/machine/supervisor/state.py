"""What the supervisor runs, in a file for `h9s status` and `h9s doctor`."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from h9s.errors import UsageError
from h9s.files.durable import ORDINARY, replacing

#: The first word in the command line of a supervised process. The names of its components follow.
TITLE = "h9s:"
#: Previous release: 0.4.0 lists some of its components only in a second, complete file.
_COMPLETE_SUFFIX = ".v2.json"


@dataclass(frozen=True)
class ComponentState:
    """One component. `pid` is 0 while it waits for its restart or was stopped. `last_exit` is the exit code
    of its last process, negative for a signal."""

    name: str
    pid: int
    started_at: float
    restarts: int = 0
    last_exit: int | None = None


@dataclass(frozen=True)
class SupervisorState:
    """The supervisor's process and its components. Times are seconds since the epoch."""

    version: str
    pid: int
    started_at: float
    components: tuple[ComponentState, ...]

    def save(self, path: Path) -> None:
        """Write the file in one step.

        Adding a key would break upgrades: the old version, which carries out the upgrade, reads the new
        version's file, and fails at a key that it does not know.
        """
        with replacing(path, sync="nothing", mode=ORDINARY) as file:
            file.write(json.dumps(asdict(self), indent=1).encode() + b"\n")

    @classmethod
    def load(cls, path: Path) -> SupervisorState | None:
        """Read the file; None if there is none. Raises UsageError if it cannot be read."""
        if (state := cls._read(path)) is None:
            return None
        complete = cls._read(path.with_suffix(_COMPLETE_SUFFIX))
        # After an upgrade, the second file is left over from the previous supervisor, and must be ignored.
        return complete if complete is not None and complete.started_at == state.started_at else state

    @classmethod
    def _read(cls, path: Path) -> SupervisorState | None:
        try:
            document = json.loads(path.read_text(encoding="utf-8"))
            components = tuple(ComponentState(**each) for each in document.pop("components"))
            return cls(**document, components=components)
        except FileNotFoundError:
            return None
        except (OSError, ValueError, TypeError, KeyError) as error:
            raise UsageError(f"cannot read {path}: {error}") from error


def load_supervisor(path: Path, *, proc: Path = Path("/proc")) -> SupervisorState | None:
    """Return what the supervisor runs; None if it does not run. Raises UsageError."""
    state = SupervisorState.load(path)
    # The file outlives a supervisor that was killed.
    return state if state is not None and (proc / str(state.pid)).exists() else None
