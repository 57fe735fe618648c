"""`h9s setup` over real SSH, from a user's laptop to machines that have neither Docker nor Python.

The tests follow each other, and share the machines.
"""

from __future__ import annotations

import asyncio
import json
import os
import pty
import re
import subprocess

import pytest

from cluster.lab.bare.four_machines import PORT, await_application
from cluster.lab.bare.fresh_machines import (
    ADMIN,
    ADMIN_PASSWORD,
    DEBIAN_12,
    DEBIAN_13,
    LAPTOP,
    TIMEOUT,
    as_user,
    fresh_machines,
    on_laptop,
)
from h9s.concurrency.waiting import becomes_true
from tests.lab.machines.support import print_journals

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

SUITES = {"h2": DEBIAN_13, "h3": DEBIAN_12, "h4": DEBIAN_13, "h5": DEBIAN_12}
*SERVERS, WORKER = SUITES
#: Lists the files that setting up writes, with the times of their last changes.
LIST_FILES = "find {} -type f -printf '%p %C@\\n' | sort"
ON_MACHINES = "/etc/h9s/config.yaml /etc/systemd/system /etc/docker /opt/h9s /var/lib/dpkg/status"
#: Logs the arguments of each ssh, which include the command for the machine.
LOGGING_SSH = '#!/bin/sh\necho "$@" >>~/ssh.log\nexec /usr/bin/ssh "$@"\n'


@pytest.fixture(scope="module")
def lab(request):
    failed = request.session.testsfailed
    with fresh_machines(SUITES) as made:
        made.run(LAPTOP, "install", "/dev/stdin", "/usr/local/bin/ssh", text=LOGGING_SSH)
        # Many people have a greeting in their shell's start-up file.
        made.run("h3", "sh", "-c", "echo 'echo Welcome' >/root/.bashrc")
        # The manual has owners of rented servers write this file first.
        made.run("h4", "sh", "-c", "mkdir /etc/h9s; echo 'interface: eth0' >/etc/h9s/config.yaml")
        yield made
        if request.session.testsfailed > failed:
            print_journals(made)


@pytest.fixture
def setup(lab):
    return f"h9s setup root@h2 root@h3 root@h4 --vip {lab.topology.free_address} --ingress"


def refused(lab, command, *, text=""):
    return on_laptop(lab, f"if {command}; then exit 1; fi", text=text)


def has_program(lab, name, program):
    return bool(lab.run(name, "sh", "-c", f"command -v {program} || true"))


def at_a_terminal(lab, command, answers):
    """Run a command on the laptop, answer each of these questions in turn, and return the screen."""
    ours, theirs = pty.openpty()
    # Only a process that leads a session with this terminal can ask for a password there.
    words = ["setsid", "--ctty", *lab.command(LAPTOP, as_user(command))]
    screen, waiting = "", list(answers)
    with subprocess.Popen(words, stdin=theirs, stdout=theirs, stderr=theirs) as process, open(ours, "rb", 0):
        os.close(theirs)
        try:
            while text := os.read(ours, 4096).decode():
                screen += text
                if waiting and screen.rstrip().endswith(waiting[0][0]):
                    os.write(ours, f"{waiting.pop(0)[1]}\n".encode())
        except OSError:
            pass  # Linux reports the end of a terminal's output as an error.
        assert (process.wait(), waiting) == (0, []), screen
    return screen


def test_nothing_is_changed_before_all_machines_are_checked_and_the_user_agrees(lab, setup):
    said = refused(lab, f"h9s setup root@h2 root@h9 {ADMIN}@h3 --yes")
    assert re.search(r"root@h9: ssh cannot sign in.*\n.*admin@h3: sudo needs a password", said), said

    on_laptop(lab, "printf 'Host first\\nHostName h2\\nUser root\\nRequestTTY force\\n' >.ssh/config")
    assert "first and root@h2 are the same machine" in refused(lab, "h9s setup first root@h2 root@h3 --yes")

    said = refused(lab, setup, text="n\n")
    print(said)
    assert re.search(r"root@h2 \(Debian GNU/Linux 13.*\n.* packages python3-venv docker.io docker-cli ", said)
    assert re.search(r"root@h3 \(Debian GNU/Linux 12.*\n.* packages python3-venv docker.io (?!docker)", said)
    assert said.endswith("error: nothing was changed\n")
    assert "use --yes" in refused(lab, setup)
    for name in SUITES:
        assert not any(has_program(lab, name, program) for program in ("dockerd", "python3", "h9s"))


def test_an_interrupted_run_is_continued(lab, setup):
    def interrupt_when(name, condition):
        with subprocess.Popen(
            lab.command(LAPTOP, as_user(f"echo $$ >pid; exec env --default-signal=INT {setup} --yes")),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
        ) as running:

            def is_time():
                return running.poll() is not None or lab.run(name, "sh", "-c", f"{condition} || true")

            assert becomes_true(is_time, timeout=TIMEOUT, interval=0.2)
            on_laptop(lab, "kill -INT $(cat pid) || true")
            said = running.communicate()[0]
            print(said)
            assert "Run the same command again to continue\n" in said, said
            assert "Traceback" not in said

    interrupt_when("h3", "pgrep -f 'dpk[g] .*--unpack'")
    interrupt_when("h2", "ls /var/lib/h9s/machine.yaml 2>/dev/null")
    said = on_laptop(lab, f"{setup} --yes")
    print(said)
    assert "install the packages" not in said
    assert "`h9s doctor` finds no fault" in said
    assert f"The web page: https://{lab.topology.free_address}:7404/" in said
    assert on_laptop(lab, "pgrep -u $(id -u) -x ssh || true") == ""


def test_a_setting_that_a_machine_had_before_is_kept(lab):
    lines = lab.run("h4", "cat", "/etc/h9s/config.yaml").splitlines()
    assert {"interface: eth0", f"vip: {lab.topology.free_address}"} <= set(lines)


def test_the_laptop_controls_the_cluster(lab):
    nodes = json.loads(on_laptop(lab, "howbectl get nodes -o json"))["items"]
    assert [node["metadata"]["name"] for node in nodes] == SERVERS
    on_laptop(lab, "howbectl create deployment web --image=nginx:1.16.1 --replicas=3")
    on_laptop(lab, f"howbectl create service nodeport web --tcp=80 --node-port={PORT}")
    asyncio.run(await_application(lab.topology.free_address))

    # The laptop has no kubectl, so curl uses its configuration.
    script = """
        field() { sed -n "s/.*$1: //p" .kube/config; }
        field certificate-authority-data | base64 -d >ca
        { field client-certificate-data | base64 -d; field client-key-data | base64 -d; } >user
        curl -fsS --cacert ca --cert ./user "$(field server)/apis/apps/v1/namespaces/default/deployments/web"
    """
    assert json.loads(on_laptop(lab, script))["spec"]["replicas"] == 3


def test_a_second_run_changes_nothing(lab, setup):
    def state():
        started = "systemctl show --property=MainPID h9s docker"
        machines = [
            lab.run(name, "sh", "-c", f"{LIST_FILES.format(ON_MACHINES)}; {started}") for name in SERVERS
        ]
        return machines, on_laptop(lab, LIST_FILES.format(".kube .h9s -name howbectl.yaml"))

    before = state()
    said = on_laptop(lab, setup)
    assert said.count("stays as it is") == 3
    assert "`h9s doctor` finds no fault" in said
    assert state() == before
    assert "without --acme-email=ops@example.org" in refused(lab, f"{setup} --acme-email ops@example.org")


def test_a_user_with_sudo_adds_a_worker_from_a_bundle(lab):
    print(on_laptop(lab, "h9s bundle --python 3.11 --architecture $(uname -m)"))
    # From now on, the machine finds no library by itself.
    lab.run(WORKER, "sed", "-i", "/find-links/d", "/etc/pip.conf")
    question = f"Password for sudo on {ADMIN}@{WORKER}:"
    answers = [(question, "a typo"), (f"not work. {question}", ADMIN_PASSWORD), ("Continue? [y/N]:", "y")]
    screen = at_a_terminal(lab, f"h9s setup --worker {ADMIN}@{WORKER} --bundle h9s-bundle.tar", answers)
    print(screen)
    assert ADMIN_PASSWORD not in screen
    assert re.search(rf"{WORKER} +Ready", on_laptop(lab, "howbectl get nodes"))
    assert not has_program(lab, WORKER, "haproxy")


def test_no_secret_was_in_an_argument_or_a_log(lab):
    tokens = re.findall(r"echo (\w+) \|", lab.run("h2", "h9s", "join-command"))
    assert len(tokens) == 2
    arguments = on_laptop(lab, "cat ssh.log")
    assert "h9s agent --install" in arguments
    # sudo logs the commands that it runs.
    journals = "".join(lab.run(name, "journalctl", "--no-pager", "--all") for name in SUITES)
    assert "h9s agent --install" in journals
    for secret in (*tokens, ADMIN_PASSWORD):
        assert secret not in arguments + journals
