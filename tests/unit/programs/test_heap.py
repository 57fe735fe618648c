"""The C library's heap, in a process of its own, because what is set there cannot be undone."""

import platform
import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs the GNU C library")

BURST = """
import asyncio, ctypes, os, threading
from h9s.programs import heap

def resident_mib():
    return int(open("/proc/self/statm").read().split()[1]) * os.sysconf("SC_PAGESIZE") >> 20

heap.prepare_for_forks()
if os.fork():
    os._exit(os.waitstatus_to_exitcode(os.wait()[1]))
blocks = []
thread = threading.Thread(target=lambda: blocks.extend(os.urandom(50_000) for _ in range(800)))
thread.start()
thread.join()
del blocks[:-1]
before = resident_mib()
heap.trim_regularly(asyncio.new_event_loop())
print(before - resident_mib())
ctypes.CDLL(None).malloc_stats()
"""


def test_a_forked_process_has_one_heap_and_returns_what_it_has_freed():
    done = subprocess.run([sys.executable, "-c", BURST], capture_output=True, text=True, check=True)
    assert int(done.stdout) >= 30
    assert done.stderr.count("Arena ") == 1
