"""The `howbectl` program."""

from __future__ import annotations

import gc


def main() -> None:
    """Run the process's command line and exit."""
    # Most commands end before there is garbage worth collecting, and the garbage collector would take a fifth
    # of their time. The high threshold keeps it idle while modules load, and `freeze` keeps it idle at exit.
    gc.set_threshold(100_000)
    from h9s.cli.root import howbectl

    try:
        howbectl()
    finally:
        gc.freeze()


if __name__ == "__main__":
    main()
