"""The bare hosts themselves: fresh, apart from each other, and as a real machine when they stop and start."""

from __future__ import annotations

import urllib.request

import pytest

from cluster.lab.bare.firewalls import Firewall, disable_firewall, enable_firewall
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s import __version__
from tests.conftest import ROOT
from tests.waiting import TIMEOUT_SECONDS

CURL = ("curl", "--silent", "--noproxy", "*", "--connect-timeout", str(scaled(1)))
#: Each writes a line into a file when it starts and when it stops.
UNIT = """
[Unit]
After=docker.service {after}
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'echo {name} starts >>/root/order'
ExecStop=sh -c 'echo {name} stops >>/root/order'
[Install]
WantedBy=multi-user.target
"""


def test_a_host_is_fresh(machines: BareLaboratory):
    assert machines.new_files("h1") == []
    for path in (ROOT, "/etc/h9s", "/var/lib/h9s", "/var/lib/h9s-lab", "/opt/h9s", "/root/.h9s"):
        with pytest.raises(MachineError, match="No such file"):
            machines.run("h1", "ls", str(path))
    with pytest.raises(MachineError, match="No such file"):
        machines.run("h1", "h9s", "--version")
    assert machines.run("h1", "systemctl", "is-system-running").strip() == "running"
    assert machines.run("h1", "getent", "hosts", "outside.test").split() == ["192.0.2.1", "outside.test"]
    # However full this machine's disk is, h9s leaves the host its images.
    assert "H9S_IMAGE_GC_SCOPE=pulled" in machines.run("h1", "systemctl", "show-environment").split()


def test_new_files_are_what_a_host_created_changed_and_deleted(machines: BareLaboratory):
    created = "mkdir -p /etc/some/empty /opt/full; touch /opt/full/file"
    machines.run("h1", "sh", "-c", f"{created}; echo >>/etc/profile; rm /etc/debian_version")
    try:
        expected = ["/etc/debian_version", "/etc/profile", "/etc/some/empty", "/opt/full/file"]
        assert machines.new_files("h1") == expected
        assert machines.new_files("h2") == []
        assert machines.run("h2", "cat", "/etc/debian_version").startswith("13.")
    finally:
        machines.run("h1", "rm", "-r", "/etc/some", "/opt/full")
    assert machines.new_files("h1") == ["/etc/debian_version", "/etc/profile"]


def test_hosts_reach_each_other_by_name_and_this_machine_reaches_a_moved_address(machines: BareLaboratory):
    address = machines.topology.free_address
    machines.run("h2", "ip", "address", "add", f"{address}/32", "dev", "eth0")
    machines.start_process("h2", "python3", "-m", "http.server", "--directory=/etc", "8000")
    wait = "until curl --silent --fail h2:8000/hostname; do sleep 0.05; done"
    assert machines.run("h1", "timeout", str(scaled(20)), "sh", "-c", wait) == "h2\n"
    with urllib.request.urlopen(f"http://{address}:8000/hostname", timeout=TIMEOUT_SECONDS) as answer:
        assert answer.read() == b"h2\n"


def test_services_start_by_themselves_and_stop_in_order(machines: BareLaboratory):
    for name, after in (("first", ""), ("second", "first.service")):
        unit = UNIT.format(name=name, after=after)
        machines.run("h4", "tee", f"/etc/systemd/system/{name}.service", text=unit)
    machines.run("h4", "systemctl", "daemon-reload")
    machines.run("h4", "systemctl", "enable", "first", "second")
    boot = machines.run("h4", "cat", "/proc/sys/kernel/random/boot_id")

    machines.lose_power("h4")
    assert not machines.is_running("h4")
    machines.start_host("h4")
    machines.await_boot("h4")
    assert machines.run("h4", "cat", "/root/order").splitlines() == ["first starts", "second starts"]
    assert machines.run("h4", "cat", "/proc/sys/kernel/random/boot_id") != boot

    machines.power_off("h4")
    assert not machines.is_running("h4")
    machines.start_host("h4")
    machines.await_boot("h4")
    assert machines.run("h4", "cat", "/root/order").splitlines() == [
        *("first starts", "second starts"),
        *("second stops", "first stops"),
        *("first starts", "second starts"),
    ]


def test_containers_outlive_a_restart_of_docker(machines: BareLaboratory):
    machines.run(
        "h2", "sh", "-c", """mkdir -p /etc/docker; echo '{"live-restore": true}' >/etc/docker/daemon.json"""
    )
    machines.run("h2", "systemctl", "reload", "docker")
    machines.run("h2", "docker", "run", "--detach", "--name=sleeper", "busybox", "sleep", "1000")
    inspect = ("docker", "inspect", "--format={{.State.Pid}} {{.State.Running}}", "sleeper")
    before = machines.run("h2", *inspect)
    assert before.endswith("true\n")
    machines.run("h2", "systemctl", "restart", "docker")
    assert machines.run("h2", *inspect) == before


def serve(lab: BareLaboratory, name: str, port: int) -> str:
    """Start a web server on a host; return the address of a page with the host's name."""
    lab.start_process(name, "busybox", "httpd", "-f", "-vv", "-p", str(port), "-h", "/etc")
    url = f"http://{lab.address(name)}:{port}/hostname"
    lab.run(
        name, "timeout", str(scaled(20)), "sh", "-c", f"until curl --silent --fail {url}; do sleep 0.05; done"
    )
    return url


@pytest.mark.parametrize(("firewall", "port"), [(Firewall.UFW, 8010), (Firewall.FIREWALLD, 8020)])
def test_a_firewall_lets_the_neighbour_reach_only_its_ports(
    machines: BareLaboratory, firewall: Firewall, port: int
):
    opened, closed = serve(machines, "h3", port), serve(machines, "h3", port + 1)
    enable_firewall(machines, "h3", firewall, ports=[f"{port}/tcp"])
    assert machines.neighbour.run([*CURL, opened]) == "h3\n"
    with pytest.raises(MachineError, match=r"exit code (7|28):"):
        machines.neighbour.run([*CURL, closed])
    disable_firewall(machines, "h3", firewall)
    assert machines.neighbour.run([*CURL, closed]) == "h3\n"


def test_a_host_behind_nat_with_a_small_disk_and_limits():
    with temporary_bare_laboratory(1, far=1, nat=True, disks={"h2": 200}) as lab:
        assert lab.run("h2", *CURL, serve(lab, "h1", 8000)) == "h1\n"
        assert f"{lab.topology.router(far=False)}]:" in lab.log_file("h1").read_text()
        with pytest.raises(MachineError, match="exit code 28:"):
            lab.run("h1", *CURL, serve(lab, "h2", 8000))

        container = ("docker", "run", "--rm", "--network=none", "busybox")
        with pytest.raises(MachineError, match="No space left"):
            lab.run("h2", *container, "fallocate", "-l", "200M", "/big")
        hog = (*container, "dd", "if=/dev/zero", "of=/dev/null", "bs=400M", "count=1")
        lab.run("h2", *hog)
        lab.limit("h2", memory_mib=400)
        with pytest.raises(MachineError, match="exit code 137:"):
            lab.run("h2", *hog)


def test_h9s_runs_after_the_installation(installed: BareLaboratory):
    """Stands last here, because it leaves h9s on all hosts."""
    for name in installed.topology.hosts:
        assert installed.run(name, "h9s", "--version").split()[-1] == __version__
        assert "get" in installed.run(name, "howbectl", "--help")
