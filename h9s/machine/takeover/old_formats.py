"""Gives the data of a replica that was taken over a directory of its own.

The data may be in /var/lib/h9s itself, as in the documentation of version 0.2.0. All files of the machine are
there now, and `howbe-apiserver repair` sets everything aside that it finds in its data directory.
"""

from __future__ import annotations

import yaml

from h9s.apiserver.data import data_dir
from h9s.apiserver.settings import Settings
from h9s.files.durable import replacing, sync_paths
from h9s.files.yaml_files import read_yaml
from h9s.machine_parts.layout import Layout
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS

#: The identity comes last: without it, the old apiserver does not start again.
_NAMES = (JOURNAL, SNAPSHOTS, "history", data_dir.AUDIT, data_dir.SET_ASIDE, data_dir.FILE_NAME)


def separate_replica_data(layout: Layout) -> None:
    """Move the data if it is beside the machine's files. No apiserver may run. After an interruption, call
    this again."""
    if Settings.load(layout.apiserver_config).data_dir.resolve() != layout.state.resolve():
        return
    layout.apiserver_data.mkdir(exist_ok=True, mode=0o700)
    for name in _NAMES:
        if (layout.state / name).exists():
            (layout.state / name).rename(layout.apiserver_data / name)
    sync_paths(layout.apiserver_data, layout.state)
    document = read_yaml(layout.apiserver_config, what="the configuration")
    document["dataDir"] = str(layout.apiserver_data)
    with replacing(layout.apiserver_config, sync="all") as file:
        file.write(yaml.safe_dump(document, sort_keys=False).encode())
