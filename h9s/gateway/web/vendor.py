"""Files of other Python distributions that the page loads from /ui/vendor/."""

from __future__ import annotations

from importlib import metadata
from pathlib import Path

#: By the name below /ui/: the distribution, and the file's path in it.
FILES: dict[str, tuple[str, str]] = {
    "vendor/xterm.css": ("trame-xterm", "trame_xterm/module/serve/style.css"),
    "vendor/xterm.js": ("trame-xterm", "trame_xterm/module/serve/trame-xterm.umd.js"),
}


def locate(name: str) -> Path:
    """Return where one of `FILES` is installed. Raises FileNotFoundError if its distribution is missing."""
    distribution, path = FILES[name]
    try:
        return Path(str(metadata.distribution(distribution).locate_file(path)))
    except metadata.PackageNotFoundError:
        raise FileNotFoundError(f"the Python package {distribution} is not installed") from None
