"""`adoption.yaml`: where the files are that this machine took over by `--adopt`.

They stay at their places. `h9s uninstall` does not remove them, and says where they are.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import yaml

from h9s.errors import UsageError
from h9s.files.durable import write_private
from h9s.files.yaml_files import read_yaml
from h9s.machine_parts.layout import Layout


def save_taken_over_paths(layout: Layout, paths: Iterable[Path]) -> None:
    """Write the list of the files and folders that this machine has taken over."""
    layout.takeover_record.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    document = {"paths": sorted({str(path) for path in paths})}
    write_private(layout.takeover_record, yaml.safe_dump(document).encode())


def taken_over_paths(layout: Layout) -> list[Path]:
    """Return the paths that were taken over, still exist, and are not in a folder that `h9s uninstall`
    removes. Raises UsageError."""
    if not layout.takeover_record.exists():
        return []
    document = read_yaml(layout.takeover_record, what="the list of adopted files")
    if not isinstance(document, dict) or not isinstance(document.get("paths"), list):
        raise UsageError(f"{layout.takeover_record} is damaged: expected a list of paths")
    paths = [Path(str(path)) for path in document["paths"]]
    own = [folder.resolve() for folder in (layout.state, layout.etc)]
    return [
        path
        for path in paths
        if path.exists() and not any(path.resolve().is_relative_to(folder) for folder in own)
    ]
