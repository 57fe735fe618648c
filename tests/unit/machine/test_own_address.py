"""Which address a machine follows, and what `doctor` says when it cannot."""

from dataclasses import replace

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse, Replica
from h9s.clock import SystemClock
from h9s.errors import UsageError
from h9s.machine import own_address
from h9s.machine.checks.addresses import lost_address, separation
from h9s.machine.checks.machine_files import MachineFiles
from h9s.machine.identity import SERVER, WORKER, MachineIdentity
from h9s.machine.joining.addresses import HostAddress
from h9s.machine.own_address import OwnAddress, settle_address
from h9s.machine.server_calls import ServerAnswer
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings

OLD, NEW, ALIAS, VIP = (HostAddress(f"192.0.2.{last}", "lo") for last in (1, 2, 3, 240))
BALANCER = HostAddress("192.0.2.241", "lo", has_subnet=False)
WIFI = HostAddress("198.51.100.1", "wlan0", is_default=True)
SETTINGS = MachineSettings(node_name="m1", vip=VIP.ip)
OWN = OwnAddress(OLD.ip, OLD.device, aliases=[ALIAS.ip])


@pytest.mark.parametrize(
    ("addresses", "successor"),
    [
        ([VIP, BALANCER, ALIAS, WIFI, NEW], NEW.ip),
        ([VIP, BALANCER, ALIAS, WIFI, HostAddress("169.254.1.1", "lo")], ""),
        ([OLD], ""),
        ([OLD, NEW], ""),
        ([NEW, HostAddress("192.0.2.4", "lo")], ""),
    ],
)
def test_only_an_address_in_the_place_of_the_old_one_is_followed(addresses, successor):
    assert OWN.successor(addresses, vip=VIP.ip) == successor


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Starts a machine that has these addresses. A new machine would choose the first."""

    def start(*addresses, known=""):
        monkeypatch.setattr(own_address, "_ADDRESS_SECONDS", 0)
        monkeypatch.setattr(own_address, "host_addresses", lambda: addresses)
        monkeypatch.setattr(own_address, "is_local", lambda ip: any(each.ip == ip for each in addresses))
        monkeypatch.setattr(own_address, "find_address", lambda _: addresses[0].ip)
        return settle_address(SETTINGS, Layout(state=tmp_path), clock=SystemClock(), known=known)

    return start


def test_a_machine_stays_with_its_device(start):
    assert start(OLD, ALIAS) == start(WIFI, ALIAS, OLD) == OWN
    with pytest.raises(UsageError, match="no longer has the address"):
        start(WIFI, ALIAS)
    moved = start(WIFI, ALIAS, NEW)
    assert (moved.ip, moved.former) == (NEW.ip, OLD.ip)
    assert start(WIFI, ALIAS, NEW) == moved


def test_a_disk_in_new_hardware_takes_the_address_there(start):
    start(replace(OLD, device="enp99s9"))
    assert start(WIFI).ip == WIFI.ip


@pytest.mark.parametrize(("addresses", "chosen"), [((WIFI, OLD), OLD), ((NEW,), NEW)])
def test_a_server_of_an_earlier_version_keeps_its_address_while_it_has_it(start, addresses, chosen):
    assert start(*addresses, known=OLD.ip).ip == chosen.ip


def files(role, **settings):
    return MachineFiles(Layout(), replace(SETTINGS, **settings), MachineIdentity(role, "m1", "h9s-1"))


def test_doctor_offers_the_addresses_that_could_replace_a_lost_one():
    fixed = lost_address(files(WORKER, address=OLD.ip), OWN, [WIFI, NEW])
    assert fixed.next_step == f"run `h9s agent --install --address {NEW.ip}`"
    _, choice = lost_address(files(SERVER), OWN, [VIP, BALANCER, WIFI]).next_step.splitlines()
    assert choice.endswith(f"`h9s server --install --address {WIFI.ip}`")


def test_doctor_blames_a_new_address_only_until_the_cluster_knows_it():
    def finding(listed, leader=""):
        status = ClusterStatusResponse(
            leader_id=leader, replicas=[Replica(id="m1", peer_address=f"{listed}:1")]
        )
        return separation(files(SERVER), OwnAddress(NEW.ip, former=OLD.ip), [ServerAnswer("", status)], now=0)

    assert f"`h9s server --install --join {NEW.ip}`" in finding(OLD.ip).next_step
    assert finding(NEW.ip) is None
    assert finding(OLD.ip, leader="m2") is None
