"""Reboots and a drill on three servers and a worker."""

from __future__ import annotations

import socket

import pytest

from cluster.lab.bare.four_machines import SERVERS, WORKER, form_cluster
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.machines import MachineError
from tests.lab.events.identity import advised
from tests.lab.events.maintenance import ROUND_SECONDS, await_shutdown, boot_id, drill, reboot_servers
from tests.waiting import TIMEOUT_SECONDS, block_until, expiring

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]


@pytest.fixture(scope="module")
def lab(installed: BareLaboratory) -> BareLaboratory:
    form_cluster(installed, "--ingress", "--vip", installed.topology.free_address)
    return installed


def shell(lab: BareLaboratory, script: str, name: str = "h1") -> str:
    return lab.run(name, "sh", "-ec", script, timeout=ROUND_SECONDS)


def holder(lab: BareLaboratory) -> str:
    address = f" {lab.topology.free_address}/"
    return block_until(lambda: [name for name in SERVERS if address in lab.run(name, "ip", "address")])[0]


def test_a_drill_leaves_ssh_open_and_ends_without_h9s(lab):
    name = holder(lab)
    other = next(each for each in SERVERS if each != name)
    shell(lab, "ln -s /usr/bin/python3 /opt/sshd; systemd-run /opt/sshd -m http.server -d /mnt 2222", name)

    def is_open(port: int) -> bool:
        with socket.socket() as connection:
            connection.settimeout(expiring(2))
            return connection.connect_ex((lab.address(name), port)) == 0

    def meanwhile() -> None:
        assert is_open(2222)
        assert not is_open(80)
        assert not is_open(30099)
        assert lab.topology.free_address in shell(lab, "nft list table netdev h9s-maintenance", name)
        shell(lab, "systemctl kill --signal=STOP h9s", name)
        try:
            with pytest.raises(MachineError, match=r"maintenance/drill-\w+ is in progress"):
                shell(lab, "h9s upgrade --all --yes", other)
            block_until(lambda: is_open(80), seconds=60 + TIMEOUT_SECONDS)
        finally:
            shell(lab, "systemctl kill --signal=CONT h9s", name)

    block_until(lambda: is_open(2222))
    drill(lab, name, meanwhile)


def test_doctors_command_ends_a_cut_and_the_drill_says_that_it_was_short(lab):
    name = holder(lab)
    shell(lab, f"howbectl drill {name} --yes --no-wait --duration 5m")
    # The table alone does not show that the cut has begun, because the machine tries its rules beforehand.
    block_until(lambda: "expires" in shell(lab, "nft list table inet h9s-maintenance || true", name))
    shell(lab, advised(shell(lab, "! h9s doctor", name), "nft"), name)
    with pytest.raises(MachineError, match=rf"the cut of {name} ended after \d+ of 300 s"):
        shell(lab, "howbectl drill --status", name)
    assert "h9s-maintenance" not in shell(lab, "nft list tables", name)


def test_a_round_waits_until_a_program_no_longer_blocks_the_shutdown(lab):
    before = boot_id(lab, WORKER)
    # logind holds the blocks, and the laboratory's hosts do not run it.
    shell(lab, "systemctl unmask systemd-logind; systemctl start systemd-logind", WORKER)
    shell(lab, "systemd-run --unit=busy systemd-inhibit --who=APT --why=installing sleep infinity", WORKER)
    block_until(lambda: "installing" in shell(lab, "systemd-inhibit --list", WORKER))
    shell(lab, f"howbectl cluster reboot --no-wait {WORKER}")
    block_until(lambda: "is blocked by APT" in shell(lab, "howbectl get maintenances -o json"))
    assert "SchedulingDisabled" not in shell(lab, "howbectl get nodes")
    shell(lab, "systemctl stop busy", WORKER)
    await_shutdown(lab, WORKER, witness="h1")
    lab.start_host(WORKER)
    shell(lab, "howbectl cluster reboot --status")
    assert boot_id(lab, WORKER) != before


def test_a_round_of_reboots_fails_no_request(lab):
    reboot_servers(lab, holder(lab))


def test_a_machine_that_does_not_return_stops_the_round_and_doctor_says_how_to_go_on(lab):
    before = boot_id(lab, "h2")
    for name in (WORKER, "h2"):
        shell(lab, "touch /run/reboot-required", name)
    shell(lab, f"howbectl cluster reboot --if-required --timeout 30s --no-wait h3 {WORKER} h2")
    await_shutdown(lab, WORKER, witness="h1")
    with pytest.raises(MachineError, match=f"{WORKER} did not return within 30s"):
        shell(lab, "howbectl cluster reboot --status")
    lab.start_host(WORKER)

    command = (
        " ".join(shell(lab, "h9s doctor || true").split()).partition("continue with `")[2].partition("`")[0]
    )
    assert command == "howbectl cluster reboot --if-required h2"
    shell(lab, "rm /run/reboot-required", "h2")
    assert "no machine needs a reboot" in shell(lab, command)
    assert "did not return" not in shell(lab, "h9s doctor || true")
    assert boot_id(lab, "h2") == before
