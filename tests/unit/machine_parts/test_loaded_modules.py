"""What a server holds in memory before it uses any optional feature."""

import subprocess
import sys

SERVER = """
import sys, threading
import h9s.machine.commands.server
from h9s.machine_parts.forking import preload
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.inventory import MachineSpec, inventory_of
from h9s.machine_parts.settings import MachineSettings

machine = MachineSpec.alone(MachineSettings("m1"), Layout(), "127.0.0.1", is_server=True)
preload(inventory_of(machine).components.values())
assert threading.active_count() == 1
print(*sys.modules)
"""
OPTIONAL = "acme docker jsonschema jwt passlib requests h9s.backups.keeper h9s.compose h9s.notifier.notifier"


def test_the_modules_of_optional_features_are_not_loaded_at_the_start():
    loaded = subprocess.check_output([sys.executable, "-c", SERVER], text=True).split()
    assert "h9s.controllers.manager" in loaded
    assert set(OPTIONAL.split()).intersection(loaded) == set()
