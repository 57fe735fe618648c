"""The programs of an installed version, which notice when the system has replaced their Python.

Each is both a shell script and a Python program. The shell looks for the interpreter without starting a
process, and then gives it the same file, so the command line is that of a program that pip has written.
Without the interpreter, any other Python runs `h9s.machine.repair` from the version's wheel.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Mapping
from pathlib import Path

from h9s.files.durable import replace_file, replace_link

SYSTEM_PYTHON = Path("/usr/bin/python3")
#: Written last into the folder of a version: the digest of its wheel.
DIGEST_FILE = "h9s-wheel"
_LIBRARIES = f"lib/python{sys.version_info.major}.{sys.version_info.minor}"
_FROM_WHEEL = "import sys; sys.path.insert(0, sys.argv[1]); from h9s.machine.repair import main; main()"
# Python reads the lines between the triple quotes as a string. The shell reads the first of them as `:`,
# which does nothing, runs the others, and never gets to the Python code. `{python}` is the version's link to
# `{interpreter}`, and `-ef` tests that both are still the same file.
_LAUNCHER = """\
#!/bin/sh
''':'
[ {python} -ef {interpreter} ] && [ -d {libraries} ] && exec {python} "$0" "$@"
for python in {system} {system}.[0-9][0-9] python3; do
  # Versions before 3.11 do not know -P.
  "$python" -IP -c pass 2>/dev/null && exec "$python" {repair} "$0" "$@"
done
echo "error: the Python of h9s is gone. Install Python 3.11 or later, then run: sudo h9s repair" >&2
exit 1
'''
import sys

try:
    with open("/proc/self/comm", "wb", 0) as name:
        name.write(b"{program}")
except OSError:
    pass  # ps then shows "python".
from {module} import {function}

if __name__ == "__main__":
    sys.exit({function}())
"""


def own_version() -> Path | None:
    """Return the folder of the version that runs this process; None if scripts/install has not made it."""
    folder = Path(sys.prefix).resolve()
    return folder if (folder / DIGEST_FILE).exists() else None


def kept_wheel(folder: Path) -> Path:
    """Return the wheel that the version in this folder was installed from. Raises FileNotFoundError."""
    if wheel := next(folder.glob("h9s-*.whl"), None):
        return wheel
    raise FileNotFoundError(f"{folder} no longer has its wheel: reinstall h9s")


def is_for_this_python(folder: Path) -> bool:
    """Return whether a version has its interpreter, and libraries for the Python of this process."""
    return (folder / "bin/python").exists() and (folder / _LIBRARIES).is_dir()


def repair_arguments(folder: Path) -> list[str]:
    """Return the arguments with which any Python runs `h9s.machine.repair`. A command line follows them."""
    return ["-I", "-c", _FROM_WHEEL, str(kept_wheel(folder))]


def write_launchers(folder: Path, programs: Mapping[str, str]) -> None:
    """Replace the programs of a version that was made for this Python. `programs` has their entry points by
    name. Raises OSError."""
    python = folder / "bin/python"
    interpreter = python.resolve(strict=True)
    # A distribution upgrade points `python3` at another version, but often leaves the old one installed.
    # So link to the interpreter's real file, and not to `python3`.
    for link in folder.glob("bin/python*"):
        if link.is_symlink() and link.readlink() != interpreter:
            replace_link(link, str(interpreter))
    # The launchers of all users run code from the wheel, so all may read it, and only its owner may write it.
    kept_wheel(folder).chmod(0o644)
    paths = {"python": python, "interpreter": interpreter, "libraries": folder / _LIBRARIES}
    words = {name: shlex.quote(str(path)) for name, path in paths.items()}
    words |= {"system": str(SYSTEM_PYTHON), "repair": shlex.join(repair_arguments(folder))}
    for program, entry_point in programs.items():
        module, _, function = entry_point.partition(":")
        content = _LAUNCHER.format(program=program, module=module, function=function, **words).encode()
        if (path := folder / "bin" / program).read_bytes() != content:
            replace_file(path, content)
