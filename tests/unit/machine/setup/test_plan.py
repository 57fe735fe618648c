"""What `h9s setup` decides from the facts about machines."""

from __future__ import annotations

import os
import socket
import subprocess
from base64 import b64encode
from dataclasses import replace
from ipaddress import IPv4Interface

import pytest

from h9s.errors import CommandError, RefusedError
from h9s.machine.setup.facts import SCRIPT, Facts, Python, parse_facts
from h9s.machine.setup.packages import PROGRAMS, System, install_script
from h9s.machine.setup.plan import Request, choose_first_server, describe, make_plan
from h9s.machine.setup.steps import join_command
from h9s.machine.setup.verdict import summary
from h9s.programs.runner import Finished

BASE = frozenset({"modprobe", "resize2fs", "update-ca-certificates"})
DEBIAN_13 = System("Debian 13", "debian", release="13", programs=BASE)
DEBIAN_12 = System("Debian 12", "debian", release="12", programs=BASE)
UBUNTU = System("Ubuntu 24.04", "ubuntu", ("debian",), "24.04", programs=BASE, uses_apparmor=True)
ROCKY = System("Rocky Linux 10", "rocky", ("rhel", "fedora"), "10.0", programs=BASE)
PYTHON = Python("/usr/bin/python3", (3, 12), has_venv=True)
STORAGE = ["restic", "drbd-utils", "dmsetup"]


def machine(name, system=DEBIAN_13, **changes):
    facts = Facts(name, system, node_name=name, boot_id=name, free_bytes=20 << 30)
    return replace(facts, **changes)


def member(name, role="server", **changes):
    return machine(
        name, **{"role": role, "cluster_id": "c1", "version": "1.0", "has_service": True} | changes
    )


def plan_for(*machines, workers=(), **options):
    servers = tuple(each.destination for each in machines if each.destination not in workers)
    return make_plan(Request(servers, tuple(workers), "1.0", "digest", options), machines)


def refusal(*machines, **options):
    with pytest.raises(RefusedError, match="nothing was changed") as raised:
        plan_for(*machines, **options)
    return raised.value.message


@pytest.mark.parametrize(
    ("facts", "packages"),
    [
        (machine("m"), ["python3-venv", "docker.io", "docker-cli", "nftables", *STORAGE]),
        (machine("m", DEBIAN_12), ["python3-venv", "docker.io", "nftables", *STORAGE]),
        (machine("m", UBUNTU, pythons=(PYTHON,)), ["docker.io", "apparmor", "nftables", *STORAGE]),
        # Docker from its own repository has to stay.
        (machine("m", replace(DEBIAN_13, programs=BASE | {"dockerd", "nft"})), ["python3-venv", *STORAGE]),
        (
            machine(
                "m",
                replace(UBUNTU, programs=frozenset(PROGRAMS)),
                pythons=(
                    Python("/usr/bin/python3", (3, 10), True),
                    Python("/usr/bin/python3.11", (3, 11), False),
                ),
            ),
            ["python3.11-venv"],
        ),
    ],
)
def test_only_missing_packages_are_installed(facts, packages):
    assert list(plan_for(facts).new[0].packages) == packages


def test_new_servers_of_a_cluster_with_an_ingress_get_haproxy():
    plan = plan_for(member("m1", configuration={"ingress": True}), machine("m2"), machine("w"), workers=["w"])
    assert ["haproxy" in each.packages for each in plan.new] == [True, False]
    assert "disable --now haproxy" in install_script(DEBIAN_13, plan.new[0].packages)
    assert "haproxy" not in install_script(DEBIAN_13, plan.new[1].packages)


def test_an_unknown_distribution_is_told_what_to_install_and_then_accepted():
    said = refusal(machine("m", ROCKY), ingress=True)
    for part in ("Rocky Linux 10", "Python 3.11 to", "Docker Engine", "HAProxy", "backups (optional)"):
        assert part in said
    prepared = machine("m", replace(ROCKY, programs=BASE | {"dockerd", "nft"}), pythons=(PYTHON,))
    plan = plan_for(prepared)
    assert not plan.new[0].needs_packages
    assert "  - go without restic, for backups, which you can install yourself" in describe(plan)


def test_all_problems_are_reported_at_once():
    said = refusal(
        machine("old", DEBIAN_12, pythons=(Python("/usr/bin/python3", (3, 9), True),)),
        machine("pi1", node_name="raspberrypi", architecture="armv7l"),
        machine("pi2", node_name="raspberrypi", free_bytes=100 << 20),
        machine("snap", has_docker_snap=True, has_systemd=False, node_name="my_box"),
        machine("stock", has_memory_cgroup=False, ports=frozenset({443}), configuration={"ingress": True}),
        member("w", role="worker"),
        member("other", cluster_id="c2"),
    )
    for part in (
        "Debian 12 has 3.9",
        "pi1 and pi2 have the same name",
        "pi1: it has a system for armv7l",
        "pi2: only 100 MiB",
        "Docker's snap",
        "stock: its kernel has no memory cgroup",
        "stock: the Ingress needs port 443",
        "does not run systemd",
        "'my_box' cannot be the name",
        "w: it is already a worker: name it with --worker",
        "w to c1, other to c2",
    ):
        assert part in said


def test_a_virtual_address_of_another_network_is_refused_before_anything_is_installed():
    server = machine("m1", addresses=(IPv4Interface("10.0.0.5/24"),))
    assert "192.168.1.240 is not an address for machines in" in refusal(server, vip="192.168.1.240")
    assert "this machine's own address" in refusal(server, vip="10.0.0.5")
    assert "addressCommand" in refusal(server, vip="192.168.1.240")
    assert "addressCommand" not in refusal(server, vip="10.0.0.5")
    assert plan_for(server, vip="10.0.0.240").new
    assert plan_for(replace(server, configuration={"addressCommand": "/move"}), vip="192.168.1.240").new


def test_machines_that_are_set_up_are_never_changed():
    server = member("m1", configuration={"vip": "10.0.0.9", "ingress": True}, version="0.9")
    assert plan_for(server, vip="10.0.0.9", ingress=True).new == ()
    assert "without --vip=10.0.0.8," in refusal(server, vip="10.0.0.8", ingress=True)
    assert "m1 runs h9s 0.9, but this computer has 1.0" in refusal(server, machine("m2"))


def test_an_option_for_a_new_cluster_is_never_ignored():
    first, second = member("m1", configuration={"network": {"transport": "vxlan"}}), member("m2")
    assert plan_for(first, second, transport="vxlan").new == ()
    assert "--transport is only for a new cluster" in refusal(first, second, transport="wireguard")
    assert "--default-storage replicated` on" in refusal(first, second, **{"default-storage": "replicated"})


def test_settings_that_were_written_beforehand_count():
    witness = machine("m1", configuration={"worker": False, "defaultStorage": "local-path"})
    plan = plan_for(witness, machine("m2"), machine("m3"))
    assert plan.new[0].packages == ("python3-venv",)
    assert choose_first_server(plan, {"m2": "", "m3": ""}) == (plan.new[0], "local-path")


def test_apt_waits_for_its_lock_and_survives_a_broken_source(tmp_path):
    fakes = {
        "sleep": "true",
        "apt-get": """
            echo "$*" >>calls
            case $(wc -l <calls) in
              1) echo 'E: Could not get lock /var/lib/apt/lists/lock'; exit 100 ;;
              2) echo 'E: The repository cdrom: has no Release file'; exit 100 ;;
            esac
        """,
    }
    for name, script in fakes.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    command, path = ["sh", "-ec", install_script(DEBIAN_13, ["restic"])], f"{tmp_path}:{os.defpath}"
    said = subprocess.check_output(command, cwd=tmp_path, env={"PATH": path}, text=True)
    assert said == "warning: apt-get update has failed: E: The repository cdrom: has no Release file\n"
    *updates, install = (tmp_path / "calls").read_text().splitlines()
    assert len(updates) == 2
    assert install.endswith("install --no-remove --no-install-recommends restic")


def test_no_new_cluster_is_created_beside_the_one_of_a_worker():
    assert "name one of its servers" in refusal(machine("m"), member("w", role="worker"), workers=["w"])


def test_interrupted_steps_are_finished():
    complete = replace(DEBIAN_13, programs=frozenset(PROGRAMS))
    unpacked = machine("m1", replace(complete, has_unconfigured_packages=True), pythons=(PYTHON,))
    installed = machine("m2", complete, pythons=(PYTHON,), digest="digest")
    founded = member("m3", system=complete, has_service=False)
    plan = plan_for(unpacked, installed, founded)
    assert [(each.needs_packages, each.needs_h9s) for each in plan.new] == [
        (True, True),
        (False, False),
        (False, False),
    ]
    assert "dpkg --configure" in install_script(unpacked.system, [])
    # No second cluster is created.
    assert choose_first_server(plan, dict.fromkeys(("m1", "m2", "m3"), ""))[0].facts == founded


@pytest.mark.parametrize(
    ("able", "options", "first", "storage"),
    [
        ("m1 m2 w", {}, "m1", "replicated"),
        ("m2 w", {}, "m2", "replicated"),
        ("m2", {}, "m2", ""),
        ("", {}, "m1", ""),
        ("m1 m2", {"default-storage": "local-path"}, "m1", "local-path"),
    ],
)
def test_volumes_are_replicated_if_two_machines_can(able, options, first, storage):
    plan = plan_for(machine("m1"), machine("m2"), machine("w"), workers=["w"], **options)
    problems = {name: "" if name in able.split() else "no DRBD" for name in ("m1", "m2", "w")}
    chosen, found = choose_first_server(plan, problems)
    assert (chosen.facts.destination, found) == (first, storage)


def test_the_script_describes_this_machine():
    with socket.create_server(("127.0.0.1", 0)) as server:
        facts = parse_facts("here", subprocess.check_output(["sh", "-ec", SCRIPT], text=True))
        assert server.getsockname()[1] in facts.ports
    assert facts.free_bytes > 0
    assert len(facts.boot_id) == 36
    assert facts.architecture == subprocess.check_output(["uname", "-m"], text=True).strip()


def test_the_files_of_a_machine_are_read_as_people_save_them():
    def facts_with(content):
        return parse_facts("m", f"free_kib=1\nhost_name=Box\nconfiguration={b64encode(content).decode()}")

    assert facts_with(b"# nothing yet\n").node_name == "box"
    assert facts_with("nodeName: mine\r\n".encode("utf-16")).node_name == "mine"
    with pytest.raises(CommandError, match=r"config\.yaml is not valid YAML"):
        facts_with(b"vip: [")


def test_the_token_is_kept_apart_from_the_join_command():
    printed = (
        "  echo 'a |b' | h9s server --install --join 10.0.0.1 --token-file - --ingress\n"
        "  echo c | h9s agent --install --join 10.0.0.1:7502 --base-port 7500 --token-file -\n"
    )
    token, command = join_command(printed, "server")
    assert (token, " ".join(command)) == (
        "a |b",
        "h9s server --install --join 10.0.0.1 --token-file - --ingress",
    )
    assert join_command(printed, "agent")[0] == "c"
    with pytest.raises(CommandError, match="no token"):
        join_command(printed.splitlines()[0], "agent")


def test_a_finding_of_several_machines_is_shown_once():
    shared = "ok       kernel\nwarning  backups  none\n         -> add a target\n"
    results = {"m1": Finished(0, shared, ""), "m2": Finished(1, f"{shared}fault    disk     full\n", "")}
    assert list(summary(results)) == [
        "`h9s doctor` finds faults on m2.",
        "On m1, m2:",
        "  warning  backups  none",
        "           -> add a target",
        "On m2:",
        "  fault    disk     full",
    ]
