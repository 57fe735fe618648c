"""A process that forks components of a local cluster, so that they share their modules, and then ends.

Nothing supervises the components, so one that is killed is not restarted automatically.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import existing_cluster
from h9s.machine_parts.forking import fork_components, name_process, preload
from h9s.programs.daemon import configure_logging
from h9s.programs.processes import open_log, record_of, save_record


def main(state_dir: str, names: Sequence[str]) -> None:
    """Start these components, and write their records."""
    cluster = existing_cluster(Layout(Path(state_dir)))
    configure_logging("h9s")
    preload(cluster.components[name] for name in names)
    for name in names:
        with open_log(cluster.layout.log_file(name)) as log:
            pid = fork_components(
                name, [cluster.components[name]], partial(_become, cluster.command(name), log.fileno())
            )
        if (record := record_of(pid)) is not None:
            save_record(record, cluster.layout.record_file(name))


def _become(command: Sequence[str], log: int) -> None:
    """Make this process look as if it was started with the command line: `ps` and `h9s status` read that."""
    for descriptor in (1, 2):
        os.dup2(log, descriptor)
    name_process(Path(command[0]).name, command)


if __name__ == "__main__":
    # The first argument is padding. `name_process` overwrites this process's command line with a component's,
    # which must not be longer.
    main(sys.argv[2], sys.argv[3:])
