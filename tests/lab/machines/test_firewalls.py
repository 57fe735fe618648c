"""One cluster behind firewalls, from its first machine to `uninstall`. The tests build on each other.

h1 is a server with ufw, h2 a worker whose firewalld is turned on later, h3 a server without pods.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from cluster.lab.bare.firewalls import Firewall, disable_firewall, enable_firewall
from cluster.slowness import scaled
from tests.conftest import ROOT
from tests.lab.machines.firewalled_cluster import NODE_PORTS, Cluster, until
from tests.lab.machines.support import installed_laboratory

pytestmark = pytest.mark.slow

UFW_RULES = "ufw show added"
FIREWALLD_RULES = (
    "for p in '' --permanent; do firewall-cmd $p --list-all-zones; firewall-cmd $p --get-policies; done"
)
#: A web server on each node, with a Service of its own.
WEB = """\
howbectl apply -f - <<END
apiVersion: v1
kind: Pod
metadata: {{name: web-{0}, labels: {{app: web-{0}}}}}
spec:
  nodeName: {0}
  terminationGracePeriodSeconds: 0
  containers:
  - name: web
    image: busybox:latest
    imagePullPolicy: Never
    command: [sh, -c, 'mkdir -p /www; echo {0} >/www/index.html; exec httpd -f -h /www']
END
howbectl create service nodeport web-{0} --tcp=80 --node-port={1}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with installed_laboratory(hosts=3) as lab:
        yield Cluster(lab)


def test_machines_join_and_pods_talk_without_a_port_opened_by_hand(cluster: Cluster) -> None:
    lab = cluster.lab
    # The second is a rule that h9s needs too.
    enable_firewall(lab, "h1", Firewall.UFW, ports=["22/tcp", "80/tcp"])
    enable_firewall(lab, "h3", Firewall.FIREWALLD)
    cluster.run("h3", "firewall-cmd --add-port=2222/tcp")
    cluster.before = {"h1": cluster.run("h1", UFW_RULES), "h3": cluster.run("h3", FIREWALLD_RULES)}

    said = cluster.run("h1", "h9s server --install --ingress")
    assert "TCP 7400, 7403, 7404 from anyone" in said
    server, agent = (line for line in said.splitlines() if line.startswith("  echo "))
    cluster.run("h2", f"{agent} --ingress")
    assert f"TCP 7401 from {lab.address('h1')}" in cluster.run("h3", f"{server} --no-worker")
    until(lambda: f"from {lab.address('h3')} to any port 7401" in cluster.run("h1", UFW_RULES))
    for name, port in NODE_PORTS.items():
        cluster.run("h1", WEB.format(name, port))
    enable_firewall(lab, "h2", Firewall.FIREWALLD)
    cluster.await_traffic()

    ports = [("h1", 7401), ("h1", 7403), ("h1", 7460), ("h2", 80), ("h2", 7460), ("h3", 7400), ("h3", 7401)]
    assert [each for each in ports if cluster.is_open(*each)] == [("h1", 7403), ("h2", 80), ("h3", 7400)]
    for name in ("h1", "h2", "h3"):
        assert "has the rules that the cluster needs" in cluster.doctor(name)


def test_pods_reach_the_metrics_of_nodes_and_strangers_do_not(cluster: Cluster) -> None:
    cluster.run("h1", "howbectl create clusterrole scrape --verb=get --resource=nodes/metrics")
    cluster.run(
        "h1",
        "howbectl create clusterrolebinding scrape --clusterrole=scrape --serviceaccount=default:default",
    )
    read = "howbectl exec web-h1 -- cat /var/run/secrets/kubernetes.io/serviceaccount"
    cluster.run("h1", f"{read}/ca.crt >/root/ca.crt")
    curl = f'curl --noproxy "*" -sS --cacert /root/ca.crt --oauth2-bearer "$({read}/token)"'
    for name in NODE_PORTS:
        address = cluster.lab.address(name)
        assert f'pod="web-{name}"' in cluster.run("h1", f"{curl} https://{address}:10250/metrics/cadvisor")
        assert not cluster.is_open(name, 10250)
        for pod in NODE_PORTS:
            cluster.run("h1", f"howbectl exec web-{pod} -- nc {address} 10250 -e true")


def test_the_rules_outlast_a_reload_and_a_restart(cluster: Cluster) -> None:
    cluster.run("h1", "ufw reload")
    cluster.run("h2", "firewall-cmd --reload")
    cluster.await_traffic()
    cluster.lab.lose_power("h2")
    cluster.lab.start_host("h2")
    cluster.await_traffic()


@pytest.mark.parametrize("transport", ["wireguard", "vxlan"])
def test_they_follow_the_transport(cluster: Cluster, transport: str) -> None:
    patch = f'{{"spec": {{"transport": "{transport}"}}}}'
    cluster.run("h1", f"howbectl patch clusternetwork cluster --type=merge -p '{patch}'")
    for name in NODE_PORTS:
        until(lambda: f"dev h9{transport[0]}-" in cluster.run(name, "ip route show proto 104"))  # noqa: B023
    until(lambda: ("8473/udp" in cluster.run("h1", UFW_RULES)) == (transport == "wireguard"))
    cluster.await_traffic()


def test_doctor_names_the_port_that_the_administrator_has_closed(cluster: Cluster) -> None:
    cluster.run("h1", "ufw prepend deny 8472/udp; conntrack -D -p udp --dport 8472 || true")
    until(lambda: "allow UDP port 8472" in cluster.doctor("h2"))
    cluster.run("h1", "ufw delete deny 8472/udp")
    until(lambda: "PodNetworkReady" not in cluster.doctor("h2"))


def test_the_manuals_commands_close_the_apis_to_strangers_but_not_to_members(cluster: Cluster) -> None:
    section = (ROOT / "docs/networking/firewalls.md").read_text().partition("## Your own rules")[2]
    of_ufw, of_firewalld = section.partition("```sh\n")[2].partition("```")[0].split("\n\n")
    cluster.run("h1", of_ufw)
    cluster.run("h3", of_firewalld)
    worker = cluster.lab.address("h2")
    until(lambda: f"from {worker} to any port 7400,7403,7404" in cluster.run("h1", UFW_RULES))
    until(lambda: f'"{worker}" port port="7400"' in cluster.run("h3", "firewall-cmd --info-policy h9s-input"))
    until(lambda: not cluster.is_open("h1", 7403) and not cluster.is_open("h3", 7403))

    cluster.run("h1", of_ufw.splitlines()[0].replace("allow", "delete allow"))
    cluster.run("h3", of_firewalld.splitlines()[0].replace("--add-", "--remove-"))
    cluster.run("h3", "firewall-cmd --reload; firewall-cmd --add-port=2222/tcp")
    until(lambda: cluster.is_open("h1", 7403) and cluster.is_open("h3", 7403))


def test_a_stopped_node_is_not_ready_until_it_starts_again(cluster: Cluster) -> None:
    ready = "howbectl get node h2 -o jsonpath='{.status.conditions[?(@.type==\"Ready\")].status}'"
    cluster.run("h2", "systemctl stop h9s")
    until(lambda: cluster.run("h1", ready).strip() != "True")
    cluster.run("h2", "systemctl start h9s")
    until(lambda: cluster.run("h1", ready).strip() == "True")


def test_uninstall_takes_back_what_h9s_has_added_and_nothing_else(cluster: Cluster) -> None:
    lab = cluster.lab
    cluster.run("h3", "h9s uninstall --yes")
    assert cluster.run("h3", FIREWALLD_RULES) == cluster.before["h3"]
    until(lambda: lab.address("h3") not in cluster.run("h1", UFW_RULES))

    disable_firewall(lab, "h2", Firewall.FIREWALLD)
    cluster.run("h2", "h9s uninstall --yes")
    assert "h9" not in cluster.run("h2", "ls /etc/firewalld/policies; firewall-offline-cmd --list-all-zones")

    cluster.run("h1", "h9s uninstall --yes")
    assert cluster.run("h1", UFW_RULES) == cluster.before["h1"]


@pytest.mark.timeout(1200)
def test_a_firewall_that_is_left_to_the_administrator_stays_as_it_is() -> None:
    with installed_laboratory(hosts=1) as lab:
        cluster = Cluster(lab)
        enable_firewall(lab, "h1", Firewall.UFW, ports=["22/tcp"])
        before = cluster.run("h1", UFW_RULES)
        # Pods cannot reach the DNS, so the command waits until it gives up: 15 minutes on a slow machine.
        install = "h9s server --install --no-manage-firewall 2>&1 || true"
        said = lab.run("h1", "sh", "-c", install, timeout=scaled(1000))
        assert "ufw is enabled, and h9s does not manage it. It must allow:" in said
        until(lambda: "port 53 from the pod range" in cluster.doctor("h1"))
        assert cluster.run("h1", UFW_RULES) == before
