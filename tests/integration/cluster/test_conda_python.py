"""conda builds Python for an old C library, so it lacks some functions that the system has."""

import os
import select
import subprocess
from pathlib import Path

import pytest

from cluster.slowness import scaled
from h9s.files.in_memory import open_memory_file
from h9s.kubelet.process.shim import pidfd_open
from h9s.programs.processes import start_detached
from tests.waiting import block_until


@pytest.fixture(autouse=True)
def _as_in_conda(monkeypatch):
    posix_spawn = os.posix_spawn

    def without_setsid(*arguments, setsid=False, **options):
        if setsid:
            raise NotImplementedError("posix_spawn: setsid unavailable on this platform")
        return posix_spawn(*arguments, **options)

    monkeypatch.setattr(os, "posix_spawn", without_setsid)
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    monkeypatch.delattr(os, "memfd_create", raising=False)


def test_a_detached_process_has_the_recorded_pid_and_a_session_of_its_own(tmp_path):
    record = start_detached(["/bin/sleep", "1000"], log=tmp_path / "log")
    try:
        block_until(lambda: record.command() == ["/bin/sleep", "1000"])
        assert os.getsid(record.pid) == record.pid
    finally:
        record.kill()


def test_a_program_that_cannot_run_is_reported_at_once(tmp_path):
    (tmp_path / "text").touch()
    with pytest.raises(PermissionError):
        start_detached([str(tmp_path / "text")], log=tmp_path / "log")
    with pytest.raises(FileNotFoundError):
        start_detached([str(tmp_path / "missing")], log=tmp_path / "log")


def test_the_end_of_a_process_can_be_waited_for():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        descriptor = pidfd_open(process.pid)
        assert not select.select([descriptor], [], [], 0)[0]
    assert select.select([descriptor], [], [], scaled(30))[0]
    os.close(descriptor)
    with pytest.raises(ProcessLookupError):
        pidfd_open(process.pid)


def test_a_file_is_in_memory_and_is_not_inherited():
    with open_memory_file("key") as file:
        file.write(b"secret")
        path = Path(f"/proc/self/fd/{file.fileno()}")
        assert path.read_bytes() == b"secret"
        assert str(path.readlink()).startswith("/memfd:key")
        assert not os.get_inheritable(file.fileno())
