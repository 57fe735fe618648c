"""A real address command, from the machine's file to the verdict of `doctor`."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from pathlib import Path

from h9s.client.events import EventRecorder
from h9s.machine.checks.address_command import address_command_findings
from h9s.machine.checks.machine_files import MachineFiles, read_machine_files
from h9s.machine.own_settings import shared_settings
from h9s.machine_parts.layout import Layout
from h9s.testing.fake_api import FakeApi
from h9s.virtual_ip.address_command import AddressCommand, failures_file
from tests.unit.client.virtual import new_client
from tests.waiting import until

ADDRESS = "203.0.113.9"


def machine_with_command(folder: Path) -> MachineFiles:
    layout = Layout(etc=folder, state=folder / "state", run=folder)
    layout.configuration.write_text("addressCommand: move-address\n")
    return read_machine_files(layout)


def causes(files: MachineFiles) -> list[tuple[str, str]]:
    return [(each.level, each.cause) for each in address_command_findings(files)]


@asynccontextmanager
async def holding_the_address(files: MachineFiles):
    command = AddressCommand(
        files.settings.address_command,
        node_name="m1",
        recorder=EventRecorder(new_client(FakeApi()), "test"),
        report=failures_file(files.layout.address_failures).save,
    )
    running = asyncio.create_task(command.run())
    try:
        command.follow([ADDRESS])
        yield command
    finally:
        running.cancel()
        await asyncio.wait([running])


def test_a_command_that_cannot_run_is_a_fault_before_it_is_needed(tmp_path):
    files, program = machine_with_command(tmp_path), tmp_path / "move-address"
    assert causes(files) == [("error", f"the address command {program} does not exist")]
    program.write_text("#!/bin/sh\n")
    assert causes(files) == [("error", f"the address command {program} is not executable")]
    program.chmod(0o700)
    assert causes(files) == []


def test_the_command_is_not_reported_to_the_cluster(tmp_path):
    assert shared_settings(machine_with_command(tmp_path).settings).ListFields() == []


async def test_a_failed_call_is_a_fault_until_a_later_one_succeeds(tmp_path):
    files, program = machine_with_command(tmp_path), tmp_path / "move-address"
    allowed, log = tmp_path / "allowed", tmp_path / "log"
    program.write_text(f'#!/bin/sh\n[ -e {allowed} ] || {{ echo denied >&2; exit 7; }}\necho "$@" >> {log}\n')
    program.chmod(0o700)
    async with holding_the_address(files) as command:
        await until(lambda: causes(files))
        ((level, cause),) = causes(files)
        assert level == "error"
        assert cause.endswith(f"`{program} take {ADDRESS}` has failed: it ended with exit code 7: denied")
        allowed.touch()
        await until(lambda: not causes(files))
        command.follow([])
        await until(lambda: log.read_text() == f"take {ADDRESS}\nrelease {ADDRESS}\n")


async def test_a_script_without_an_interpreter_is_told_what_it_lacks(tmp_path):
    files, program = machine_with_command(tmp_path), tmp_path / "move-address"
    program.write_text("true\n")
    program.chmod(0o700)
    async with holding_the_address(files):
        await until(lambda: causes(files))
        ((_, cause),) = causes(files)
        assert cause.endswith("a script must begin with a line such as #!/bin/sh")
