"""howbectl loads without what only Linux has, and h9s says where it cannot run."""

from __future__ import annotations

import subprocess
import sys

import pytest

from h9s.errors import UsageError
from h9s.local_cluster.settings import Engine, choose_runtime

#: The standard library itself knows the real system, so it is loaded first.
WITHOUT_LINUX = """
import asyncio, importlib, os, pkgutil, signal, sys, click
sys.modules.update(dict.fromkeys("fcntl termios tty pty pwd grp resource uvloop pyroute2".split()))
del os.geteuid, os.fchmod, os.pread, os.killpg, signal.SIGWINCH, signal.SIGKILL
vars(os).pop("memfd_create", None)
"""


def run(program: str, *words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", WITHOUT_LINUX + program, *words]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_all_of_howbectl_loads():
    done = run(
        "import h9s.cli, h9s.client.client, h9s.client.connection.grpc_transport\n"
        "for each in pkgutil.walk_packages(h9s.cli.__path__, 'h9s.cli.'): importlib.import_module(each.name)"
    )
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("system", ["darwin", "win32"])
def test_up_says_that_it_needs_linux(system: str):
    done = run(f"from h9s.machine.__main__ import main; sys.platform = {system!r}; main()", "up")
    assert done.returncode == 2
    assert done.stderr.startswith("error: `h9s up` needs Linux.")


@pytest.mark.parametrize("runtime", [None, "auto", "docker"])
def test_up_refuses_docker_desktop(runtime: str | None):
    desktop = Engine(version="28.5.2", is_desktop=True)
    with pytest.raises(UsageError, match=r"Docker Desktop .* --runtime process"):
        choose_runtime(runtime, previous=None, engine=desktop)
    assert choose_runtime("process", previous=None, engine=desktop).runtime == "process"
