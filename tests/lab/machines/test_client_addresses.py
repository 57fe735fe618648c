"""A neighbour calls one pod through installed machines with firewalls, while pools and transports change."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.lab.bare.firewalls import Firewall, enable_firewall
from tests.lab.machines.firewalled_cluster import Cluster, until
from tests.lab.machines.support import installed_laboratory
from tests.waiting import expiring

pytestmark = pytest.mark.slow

#: It answers with the address of its client.
APPLICATION = """\
apiVersion: v1
kind: Pod
metadata: {name: who, labels: {app: who}}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  containers:
  - name: who
    image: busybox:latest
    imagePullPolicy: Never
    command:
    - sh
    - -c
    - |
      mkdir -p /www/cgi-bin; cd /www; head -c 3000000 /dev/zero >large
      printf '#!/bin/sh\\necho Content-Type: text/plain; echo; echo $REMOTE_ADDR' >cgi-bin/index.cgi
      chmod +x cgi-bin/index.cgi; exec httpd -f -p 0.0.0.0:80
---
apiVersion: v1
kind: Service
metadata: {name: who, annotations: {h9s.io/client-address: keep}}
spec: {type: LoadBalancer, selector: {app: who}, ports: [{port: 8081, targetPort: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: who}
spec: {podSelector: {}, ingress: [{ports: [{port: 80}]}]}
"""


def require_seen(cluster, *addresses):
    lab, curl = cluster.lab, ["curl", "--noproxy", "*", "-fsS"]

    def is_seen(url):
        seen = lab.neighbour.run([*curl, f"-m{expiring(3)}", url])
        assert seen.strip() == lab.topology.neighbour_address
        cluster.run("h1", f"howbectl exec who -- timeout {expiring(3)} wget -qO- {url}")
        return True

    for address in addresses:
        until(lambda: is_seen(f"http://{address}:8081"))  # noqa: B023
        assert len(lab.neighbour.run([*curl, f"http://{address}:8081/large"])) == 3_000_000


def test_the_pod_sees_the_neighbour_wherever_it_calls():
    with installed_laboratory(hosts=2) as lab:
        cluster, virtual = Cluster(lab), lab.topology.free_address
        pooled = f"{virtual.rpartition('.')[0]}.199"
        everywhere = (lab.address("h1"), lab.address("h2"), virtual)

        def patch(what, **spec):
            change = json.dumps({"spec": spec})
            return cluster.run("h1", f"howbectl patch {what} --type merge -p '{change}' 2>&1 || true")

        def deploy(node):
            cluster.run("h1", "howbectl delete pod who --ignore-not-found")
            lab.run("h1", "howbectl", "apply", "-f", "-", text=APPLICATION.replace("NODE", node))

        with ThreadPoolExecutor() as pool:
            list(pool.map(enable_firewall, [lab] * 2, ("h1", "h2"), (Firewall.UFW, Firewall.FIREWALLD)))
        said = cluster.run("h1", f"h9s server --install --vip {virtual}")
        cluster.run("h2", [line for line in said.splitlines() if line.startswith("  echo ")][-1])
        deploy("h2")
        require_seen(cluster, *everywhere)

        network = "clusternetwork cluster"
        assert "stay at the nodes' addresses: default/who" in patch(network, loadBalancerAddresses=[pooled])
        deploy("h1")
        require_seen(cluster, *everywhere)

        patch(network, transport="wireguard")
        until(lambda: all("h9w-" in cluster.run(name, "ip route") for name in ("h1", "h2")))
        require_seen(cluster, *everywhere)

        patch("service who", loadBalancerIP=pooled)
        assert f"default/who ({pooled})" in patch(network, loadBalancerAddresses=None)
        require_seen(cluster, pooled)
        deploy("h2")
        require_seen(cluster, pooled)

        cluster.run("h2", "h9s uninstall --yes")
        assert "h9" not in cluster.run("h2", "ip link; nft list tables")
        assert "fwmark" not in cluster.run("h2", "ip rule")
