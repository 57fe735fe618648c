"""`h9s run-backups` as a process."""

import subprocess
import sys

NOTE_SETTING = """
import os, sys
sys.addaudithook(
    lambda event, it: event == "import" and it[0] == "grpc" and print(os.getenv("GRPC_ENABLE_FORK_SUPPORT"))
)
import h9s.machine.__main__, h9s.machine.commands.run_backups
"""


def test_grpc_keeps_out_of_the_forks_that_start_restic():
    assert subprocess.check_output([sys.executable, "-c", NOTE_SETTING], env={}, text=True) == "0\n"
