"""What a small write to a real file costs."""

import mmap
from contextlib import closing
from pathlib import Path

import pytest

from h9s.raft.log.storage import FileStorage

COUNTERS = Path("/proc/thread-self/io")


def written_bytes():
    return int(COUNTERS.read_text().partition("\nwrite_bytes:")[2].split()[0])


@pytest.mark.skipif(not COUNTERS.exists(), reason="this kernel does not count writes")
def test_a_small_write_makes_few_pages_dirty_also_after_recovery_has_read_the_file(tmp_path):
    storage = FileStorage(tmp_path)
    storage.create("journal", preallocate_bytes=32 << 20).close()
    storage.read("journal")
    with closing(storage.reopen("journal", size_bytes=20 << 20, preallocate_bytes=32 << 20)) as file:
        before = written_bytes()
        file.append(b"entry")
        assert written_bytes() - before <= 8 * mmap.PAGESIZE
