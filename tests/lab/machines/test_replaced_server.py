"""A server returns after its cluster was restored on another machine, with its name and virtual address."""

import pytest

from cluster.lab.bare.installation import install
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s.machine_parts.layout import Ports
from tests.lab.machines.support import installed_laboratory, print_journals
from tests.waiting import block_until

pytestmark = pytest.mark.slow

OLD, WORKER, NEW = "h1", "h2", "h3"
POD = """
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  nodeName: h2
  containers: [{name: main, image: busybox, imagePullPolicy: Never, command: [sleep, '10000']}]
"""


@pytest.fixture
def lab():
    with installed_laboratory(hosts=3) as lab:
        yield lab
        print_journals(lab)


def test_it_says_so_and_leaves_the_restored_cluster_alone(lab):
    vip, token, backup = install_and_back_up(lab)
    lab.lose_power(OLD)
    shell(lab, NEW, "base64 -d >/root/backup", text=backup)
    restore = f"h9s server --install --restore /root/backup --node-name {OLD} --token-file -"
    took_over = f"inherited the cluster's --vip {vip} --ingress --max-header-size 64k"
    assert took_over in shell(lab, NEW, restore, text=token)
    block_until(lambda: is_worker_well(lab))
    run_pod(lab, NEW, "after")

    check_the_old_server_says_that_it_was_replaced(lab)
    check_the_old_server_gets_neither_the_worker_nor_the_address(lab, vip)
    check_uninstalling_the_old_server_leaves_the_cluster_alone(lab)
    check_the_old_machine_can_join_as_a_new_server(lab, took_over)


def install_and_back_up(lab):
    vip = lab.topology.free_address
    shell(lab, OLD, f"h9s server --install --vip {vip} --ingress --max-header-size 64k")
    token = shell(lab, OLD, "sed -n 's/^server: //p' /var/lib/h9s/server/join-tokens.yaml")
    shell(lab, WORKER, f"h9s agent --install --join {vip} --token-file -", text=token)
    config = "/var/lib/h9s/howbelet/howbelet.yaml"
    shell(lab, WORKER, f"sed -i '/^servers:/a - {vip}:{Ports().api}' {config}; systemctl restart h9s")
    backup = shell(lab, OLD, "cd /var/lib/h9s; h9s backup >&2; base64 $(ls -t backups/* | head -1); sync")
    return vip, token, backup


def check_the_old_server_says_that_it_was_replaced(lab):
    lab.start_host(OLD)
    lab.await_boot(OLD)
    with pytest.raises(MachineError, match="was replaced"):
        shell(lab, OLD, "h9s server --install")
    for command in ("h9s status", "h9s doctor"):
        assert "was replaced" in shell(lab, OLD, f"! {command}")
    readyz = f"curl --silent --insecure https://127.0.0.1:{Ports().gateway}/readyz || true"
    block_until(lambda: "was replaced" in shell(lab, OLD, readyz))


def check_the_old_server_gets_neither_the_worker_nor_the_address(lab, vip):
    # Now the old server is the only one, and the virtual address is free.
    shell(lab, NEW, "systemctl stop h9s")
    shell(lab, WORKER, "systemctl restart h9s")
    block_until(lambda: "is not a server of this cluster" in shell(lab, WORKER, "h9s doctor || true"))
    assert vip not in shell(lab, OLD, "ip address")


def check_uninstalling_the_old_server_leaves_the_cluster_alone(lab):
    shell(lab, NEW, "h9s server --install")
    shell(lab, OLD, "h9s uninstall --force --keep-copies --yes")
    shell(lab, NEW, f"howbectl get node {OLD}")
    run_pod(lab, NEW, "last")
    shell(lab, NEW, "howbectl exec after -- ls /mark")
    block_until(lambda: is_worker_well(lab))


def check_the_old_machine_can_join_as_a_new_server(lab, took_over):
    install(lab, [OLD])
    join = shell(lab, NEW, "h9s join-command").splitlines()[0]
    assert join.endswith("--token-file -")
    assert took_over in shell(lab, OLD, f"{join} --node-name returned")
    shell(lab, OLD, "h9s server --install --no-ingress; systemctl restart h9s")
    block_until(
        lambda: "that does not run the ingress controller: returned" in shell(lab, NEW, "h9s doctor || true")
    )


def shell(lab, host, line, **options):
    return lab.run(host, "sh", "-c", line, timeout=scaled(300), **options)


def is_worker_well(lab):
    return "well" in shell(lab, WORKER, "h9s status >&2 && echo well || true")


def run_pod(lab, host, name):
    shell(lab, host, "howbectl apply -f -", text=POD.replace("NAME", name))
    block_until(lambda: "Running" in shell(lab, host, f"howbectl get pod {name}"))
    shell(lab, host, f"howbectl exec {name} -- touch /mark")
