"""Three servers, and two machines that get their files."""

from __future__ import annotations

import re

import pytest

from cluster.lab.bare.four_machines import join_commands
from tests.lab.events import identity
from tests.lab.events.addresses import await_cluster, doctor, shell
from tests.lab.machines.support import installed_laboratory, print_journals
from tests.waiting import TIMEOUT_SECONDS, block_until

pytestmark = pytest.mark.timeout(900)

POD = """
apiVersion: v1
kind: Pod
metadata: {name: db}
spec:
  nodeName: h1
  terminationGracePeriodSeconds: 1
  containers: [{name: db, image: busybox, imagePullPolicy: Never, command: [sleep, 1d]}]
"""
STATUS = "howbectl get pod db -o jsonpath={.status.containerStatuses}"


@pytest.fixture(scope="module")
def lab(request):
    failed = request.session.testsfailed
    with installed_laboratory(5) as made:
        as_server, _ = join_commands(shell(made, "h1", "h9s server --install"))
        shell(made, "h2", as_server)
        shell(made, "h3", f"{as_server} --no-worker")
        made.run("h1", "howbectl", "apply", "-f", "-", text=POD)
        shell(made, "h1", f"howbectl wait --for=condition=Ready pod/db --timeout={TIMEOUT_SECONDS:.0f}s")
        yield made
        if request.session.testsfailed > failed:
            print_journals(made)


def test_a_clone_runs_nothing_until_it_has_become_a_new_machine(lab):
    before = shell(lab, "h1", STATUS)
    identity.clone(lab, "h1", "h4")
    assert shell(lab, "h1", STATUS) == before
    refusal = shell(lab, "h1", "! h9s server --install --as-new-machine --node-name other 2>&1")
    assert "only for a clone" in refusal


def test_a_server_that_was_rolled_back_gets_everything_from_the_others(lab):
    identity.rollback(lab, "h2", lambda: shell(lab, "h1", "howbectl create configmap later"))
    assert "later" in shell(lab, "h2", "howbectl get configmaps")


def test_a_clone_of_a_server_without_pods_is_refused_too(lab):
    identity.copy_machine(lab, "h3", "h4")
    shell(lab, "h4", "systemctl start h9s")
    identity.await_refusal(lab, "h3", "h4")
    shell(lab, "h4", "systemctl stop h9s; rm -r /var/lib/h9s /etc/h9s")


def test_a_clone_that_has_started_alone_stops_when_it_meets_the_others_and_uninstalls_only_itself(lab):
    before = shell(lab, "h1", STATUS)
    identity.copy_machine(lab, "h1", "h4")
    lab.cut("h4")
    shell(lab, "h4", "systemctl start h9s; until docker ps | grep -q sleep; do sleep 0.5; done")
    lab.mend("h4")
    identity.await_refusal(lab, "h1", "h4")
    identity.uninstall(lab, "h4")
    await_cluster(lab)
    assert shell(lab, "h1", STATUS) == before
    assert lab.address("h1") in shell(lab, "h2", "howbectl cluster status")


def test_a_clone_on_which_h9s_has_never_run_uninstalls_only_itself(lab):
    identity.copy_machine(lab, "h1", "h4")
    assert "its original stays" in identity.uninstall(lab, "h4")
    assert lab.address("h1") in shell(lab, "h2", "howbectl cluster status")
    assert "Ready" in shell(lab, "h2", "howbectl get node h1").split()


def test_a_disk_goes_on_in_other_hardware_and_the_advised_command_undoes_that(lab):
    def await_server_at(host):
        address = lab.address(host)
        block_until(lambda: address in shell(lab, "h1", "howbectl get node h2 -o wide").split())
        block_until(lambda: not re.search("(?m)^fault", doctor(lab, host)))
        voter = rf"(?m)^h2 (?=.*{address})(?=.*(?:follower|leader))"
        block_until(lambda: re.search(voter, shell(lab, "h1", "howbectl cluster status || true")))

    shell(lab, "h2", "systemctl stop h9s")
    identity.copy_machine(lab, "h2", "h4")
    shell(lab, "h4", "systemctl start h9s")
    await_server_at("h4")
    shell(lab, "h2", "systemctl start h9s; until [ -s /var/lib/h9s/name-refused ]; do sleep 0.5; done")
    command = identity.advised(doctor(lab, "h2"), "rm ")
    shell(lab, "h4", "systemctl stop h9s")
    shell(lab, "h2", command)
    await_server_at("h2")
    assert "its original stays" in identity.uninstall(lab, "h4")
    await_cluster(lab)


def test_a_clone_of_a_worker_becomes_a_new_one_with_the_token(lab):
    _, as_worker = join_commands(shell(lab, "h1", "h9s join-command"))
    shell(lab, "h5", as_worker)
    identity.copy_machine(lab, "h5", "h4")
    shell(lab, "h4", "systemctl start h9s")
    command = identity.advised(identity.await_refusal(lab, "h5", "h4"), "h9s agent")
    assert "token" in shell(lab, "h4", f"! {command} 2>&1")
    with_token = as_worker.partition("h9s agent")[0] + command + " --token-file -"
    assert f"{command.split()[-1]} is ready" in shell(lab, "h4", with_token)
    assert lab.address("h5") in shell(lab, "h1", "howbectl get node h5 -o wide")


def test_doctor_names_another_machine_with_the_same_address(lab):
    shell(lab, "h4", f"ip address add {lab.address('h2')}/32 dev lo")
    hardware = shell(lab, "h4", "cat /sys/class/net/eth0/address").strip()
    assert f"{hardware} also answers for {lab.address('h2')}" in doctor(lab, "h2")
