"""Finds the sources of the manual, which the gateway serves. `setup.py` runs this file too, so it imports
nothing of h9s.

A checkout has them beside the package. A wheel has a copy inside it, without the pictures: they show the web
page, and an upgrade stores the whole wheel in the cluster.
"""

from __future__ import annotations

import shutil
from pathlib import Path

#: The folder in the package that has the copy.
COPY = "manual"
#: The folder with the pages, and the file whose key `nav` puts them in order.
PAGES, CONTENTS = "docs", "mkdocs.yml"


def root_of(package: Path) -> Path:
    """Return the folder that has `PAGES` and `CONTENTS` for the package `h9s` in this folder."""
    return package / COPY if (package / COPY).is_dir() else package.parent


def files_of(package: Path) -> dict[str, Path]:
    """Return the files of the manual, by the path that each has inside an installed package."""
    root = root_of(package)
    found = [*root.glob(CONTENTS), *sorted(root.glob(f"{PAGES}/**/*.md"))]
    return {f"{COPY}/{path.relative_to(root)}": path for path in found}


def copy(package: Path, destination: Path) -> None:
    """Put the manual of `package` into `destination`, which is a copy of that folder outside the checkout."""
    # An earlier build may have left pages that no longer exist.
    if (destination / COPY).exists():
        shutil.rmtree(destination / COPY)
    for name, path in files_of(package).items():
        (destination / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, destination / name)
