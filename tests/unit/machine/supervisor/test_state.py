"""The supervisor's file, which the version before and the version after an upgrade both read."""

import json
import subprocess

from h9s.machine.supervisor.state import ComponentState, SupervisorState
from h9s.machine_parts.layout import NOTIFIER
from tests.releases import LAST_RELEASE, python_of

_IMPORTS = (
    "import sys, pathlib; from h9s.machine.supervisor.state import *; path = pathlib.Path(sys.argv[1]);"
)


def run_in_last_release(program, path):
    return subprocess.check_output([*python_of(LAST_RELEASE), "-c", _IMPORTS + program, path], text=True)


def test_each_version_reads_all_components_that_the_other_has_written(tmp_path):
    path = tmp_path / "supervisor.json"
    old = f"SupervisorState('0.4.0', 1, 1.0, (ComponentState('{NOTIFIER}', 2, 1.0),))"
    run_in_last_release(f"{old}.save(path)", path)
    assert SupervisorState.load(path) == SupervisorState("0.4.0", 1, 1.0, (ComponentState(NOTIFIER, 2, 1.0),))

    new = SupervisorState("99.0", 1, 2.0, (ComponentState(NOTIFIER, 3, 2.0),))
    new.save(path)
    assert SupervisorState.load(path) == new
    pids = run_in_last_release("print([each.pid for each in SupervisorState.load(path).components])", path)
    assert json.loads(pids) == [3]
