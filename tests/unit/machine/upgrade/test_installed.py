"""Which installed version runs, and which ran before."""

import pytest

from h9s.errors import RefusedError, UsageError
from h9s.machine.installation import Installation
from h9s.machine.supervisor.state import SupervisorState
from h9s.machine.upgrade.installed import InstalledVersions
from h9s.machine_parts.layout import Layout


class Machine:
    """A machine with three installed versions, of which the supervisor runs the first."""

    def __init__(self, folder):
        self.layout = Layout(state=folder / "state", run=folder / "run")
        self.installation = Installation(folder / "opt", folder / "bin")
        self.proc = folder / "proc"
        for path in (self.layout.state, self.layout.run, self.proc / "7"):
            path.mkdir(parents=True)
        for name in ("1.0", "2.0", "3.0"):
            self.install(name)
        self.installation.switch("1.0")
        SupervisorState("1.0", 7, 1.0, ()).save(self.layout.supervisor_state)
        self.start(f"{self.installation.folder}/1.0")
        self.versions = InstalledVersions(self.layout, installation=self.installation, proc=self.proc)

    def install(self, name):
        info = self.installation.folder / name / f"lib/python3/site-packages/h9s-{name}.dist-info"
        info.mkdir(parents=True)
        (info / "entry_points.txt").write_text("[console_scripts]\nh9s = h9s:main\n")
        (self.installation.folder / name / "h9s-wheel").write_text("digest")

    def start(self, environment):
        command = f"{environment}/bin/python3\0/usr/local/bin/h9s\0server\0"
        (self.proc / "7" / "cmdline").write_text(command)


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


def test_the_version_before_is_the_one_that_ran(machine):
    versions = machine.versions
    with pytest.raises(UsageError, match=r"no previous version: .* has 1\.0, 2\.0, 3\.0"):
        versions.previous()
    # As scripts/install does: what runs is still the old one.
    machine.installation.switch("3.0")
    assert versions.running() == "1.0"
    versions.switch("3.0")
    machine.start(f"{machine.installation.folder}/3.0")
    assert (versions.running(), versions.previous()) == ("3.0", "1.0")
    # The same again changes nothing.
    versions.switch("3.0")
    assert versions.previous() == "1.0"


def test_the_running_version_and_the_one_before_are_kept(machine):
    machine.versions.switch("2.0")
    machine.start(f"{machine.installation.folder}/2.0")
    assert machine.versions.remove_old() == ["3.0"]
    assert machine.installation.versions == ["1.0", "2.0"]


def test_without_a_supervisor_the_installed_version_counts(machine):
    machine.layout.supervisor_state.unlink()
    machine.installation.switch("2.0")
    assert machine.versions.running() == "2.0"


@pytest.mark.parametrize(
    ("environment", "command"),
    [
        ("/srv/h9s", "`/srv/h9s/bin/pip install --upgrade h9s`"),
        ("/root/.local/share/pipx/venvs/h9s", "`pipx install --force h9s`"),
    ],
)
def test_other_installations_are_upgraded_in_their_own_way(machine, environment, command):
    machine.start(environment)
    with pytest.raises(RefusedError) as refusal:
        machine.versions.running()
    assert command in refusal.value.message
    assert "systemctl reload h9s" in refusal.value.message
