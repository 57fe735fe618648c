"""A forked process shows its own name and command line."""

import subprocess
import sys

from cluster.slowness import scaled

_PROGRAM = """
from pathlib import Path
from h9s.machine_parts.forking import name_process

read_bytes = Path.read_bytes
Path.read_bytes = lambda path: b" ".join(read_bytes(path).split()[:{fields}])
name_process("howbelet", ["h9s:", "howbelet"])
print(Path("/proc/self/comm").read_text().strip(), Path("/proc/self/cmdline").read_text().split("\\0")[0])
"""


def shown(*, fields: int) -> list[str]:
    """Return the name and the first word of a process that sees only so many fields of /proc/self/stat."""
    command = [sys.executable, "-c", _PROGRAM.format(fields=fields)]
    return subprocess.check_output(command, text=True, timeout=scaled(60)).split()


def test_a_process_gets_its_name_and_its_command_line():
    assert shown(fields=52) == ["howbelet", "h9s:"]


def test_a_process_in_the_user_mode_of_qemu_gets_only_its_name():
    assert shown(fields=44) == ["howbelet", sys.executable]
