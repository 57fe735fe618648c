"""Services, Ingresses and NetworkPolicies as users see them."""

from __future__ import annotations

from h9s._pb import network_pb2
from h9s.api.defaults import set_defaults
from h9s.api.manifests.codec import load_manifests
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

MANIFESTS = """
kind: Service
apiVersion: v1
metadata: {name: web, namespace: default}
spec:
  type: NodePort
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: http-alt, nodePort: 30080}, {name: dns, port: 53, protocol: UDP}]
---
kind: Service
apiVersion: v1
metadata: {name: out, namespace: default}
spec: {type: ExternalName, externalName: example.com}
---
kind: Service
apiVersion: v1
metadata: {name: lb, namespace: default}
spec: {type: LoadBalancer, ports: [{port: 443}]}
---
kind: Ingress
apiVersion: networking.k8s.io/v1
metadata: {name: front, namespace: default}
spec:
  ingressClassName: nginx
  tls: [{hosts: [a.example.com], secretName: cert}]
  rules:
  - host: a.example.com
    http: {paths: [{path: /api, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
---
kind: NetworkPolicy
apiVersion: networking.k8s.io/v1
metadata: {name: guard, namespace: default}
spec:
  podSelector: {matchLabels: {app: db}}
  policyTypes: [Ingress, Egress]
  ingress:
  - from: [{namespaceSelector: {matchLabels: {team: a}}, podSelector: {matchLabels: {app: web}}},
           {ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}]
    ports: [{port: 5432}]
"""

ENDPOINTS = """
---
kind: Endpoints
apiVersion: v1
metadata: {name: many, namespace: default}
subsets:
- addresses: [{ip: 10.0.0.1}, {ip: 10.0.0.2}, {ip: 10.0.0.3}, {ip: 10.0.0.4}]
  notReadyAddresses: [{ip: 10.0.0.9}]
  ports: [{port: 80}]
---
kind: Endpoints
apiVersion: v1
metadata: {name: portless, namespace: default}
subsets: [{addresses: [{ip: 10.0.0.1}]}]
"""

WHERE_TO = """
kind: Service
apiVersion: v1
metadata: {name: away, namespace: default}
spec: {type: ExternalName, externalName: example.com}
---
kind: Secret
apiVersion: v1
metadata: {name: cert, namespace: default}
---
kind: EndpointSlice
apiVersion: discovery.k8s.io/v1
metadata: {name: web-x, namespace: default, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 8080, protocol: TCP}, {name: dns, port: 53, protocol: UDP}]
endpoints:
- {addresses: [10.0.0.1], conditions: {ready: true}}
- {addresses: [10.0.0.2]}
- {addresses: [10.0.0.3], conditions: {ready: false}}
---
kind: Ingress
apiVersion: networking.k8s.io/v1
metadata: {name: ways, namespace: default}
spec:
  defaultBackend: {service: {name: web, port: {name: http}}}
  tls: [{hosts: [a.com], secretName: cert}]
  rules:
  - http:
      paths:
      - {path: /a, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
      - {path: /b, pathType: Prefix, backend: {service: {name: web, port: {number: 81}}}}
      - {path: /c, pathType: Prefix, backend: {service: {name: nobody, port: {number: 80}}}}
      - {path: /d, pathType: Prefix, backend: {service: {name: away, port: {number: 80}}}}
"""


def furnish(cluster: FakeCluster) -> None:
    for found in load_manifests(MANIFESTS):
        set_defaults(found)
        cluster.put(found)


def test_services_in_a_table(cluster: FakeCluster, howbectl: Howbectl) -> None:
    furnish(cluster)
    rows = {line.split()[0]: line.split() for line in howbectl("get svc -o wide").lines}
    assert rows["NAME"] == ["NAME", "TYPE", "CLUSTER-IP", "EXTERNAL-IP", "PORT(S)", "AGE", "SELECTOR"]
    assert rows["web"][1:5] == ["NodePort", "<none>", "<none>", "80:30080/TCP,53/UDP"]
    assert rows["web"][-1] == "app=web"
    assert rows["out"][3:5] == ["example.com", "<none>"]
    assert rows["lb"][3] == "<pending>"


def test_a_service_described(cluster: FakeCluster, howbectl: Howbectl) -> None:
    furnish(cluster)
    rows = [line.split() for line in howbectl("describe svc web").lines]
    assert ["http", "80/TCP", "http-alt", "30080"] in rows
    assert ["dns", "53/UDP", "53", "-"] in rows


def test_an_ingress(cluster: FakeCluster, howbectl: Howbectl) -> None:
    furnish(cluster)
    assert howbectl("get ing").lines[1].split()[:5] == ["front", "nginx", "a.example.com", "80,", "443"]
    described = howbectl("describe ingress front")
    rows = [line.split() for line in described.lines]
    assert ["a.example.com", "/api", "Prefix", "web:80", "no", "ready", "endpoints"] in rows
    assert "cert (there is no such Secret) terminates a.example.com" in described.stdout


def test_an_ingress_shows_its_endpoints(cluster: FakeCluster, howbectl: Howbectl) -> None:
    furnish(cluster)
    for found in load_manifests(WHERE_TO):
        set_defaults(found)
        cluster.put(found)
    text = " ".join(howbectl("describe ingress ways").stdout.split())
    assert "Default backend: web:http (10.0.0.1:8080,10.0.0.2:8080)" in text
    assert "/a Prefix web:80 10.0.0.1:8080,10.0.0.2:8080" in text
    assert "/b Prefix web:81 the Service has no such port" in text
    assert "/c Prefix nobody:80 there is no such Service" in text
    assert "/d Prefix away:80 the Service is only an alias for another name" in text
    assert text.count(" terminates ") == 1
    assert "cert terminates a.com" in text


def test_a_network_policy(cluster: FakeCluster, howbectl: Howbectl) -> None:
    furnish(cluster)
    assert howbectl("get netpol").lines[1].split()[:2] == ["guard", "app=db"]
    described = howbectl("describe netpol guard").stdout
    assert "5432/TCP" in described
    assert "namespaces team=a and pods app=web; 10.0.0.0/8 but 10.1.0.0/16" in described
    assert "<none> (the selected pods are isolated)" in described
    assert ["Selected", "Pods:", "<none>"] in [line.split() for line in described.splitlines()]
    cluster.put(reported_pod("db-1", labels={"app": "db"}))
    assert ["Selected", "Pods:", "db-1"] in [line.split() for line in howbectl("describe netpol guard").lines]


def test_slices_and_endpoints(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for found in load_manifests(WHERE_TO + ENDPOINTS):
        set_defaults(found)
        cluster.put(found)
    rows = {line.split()[0]: " ".join(line.split()[1:]) for line in howbectl("get endpointslices").lines}
    assert rows["web-x"].startswith("IPv4 8080,53 10.0.0.1,10.0.0.2,10.0.0.3 ")
    rows = {line.split()[0]: " ".join(line.split()[1:]) for line in howbectl("get endpoints").lines}
    assert rows["many"].startswith("10.0.0.1:80,10.0.0.2:80,10.0.0.3:80 + 1 more... ")
    assert rows["portless"].startswith("10.0.0.1 ")
    described = [line.split() for line in howbectl("describe endpointslice web-x").lines]
    assert ["http", "8080", "TCP"] in described
    assert ["10.0.0.3", "no", "<none>", "<none>", "<none>", "<none>"] in described
    described = [line.split() for line in howbectl("describe endpoints many").lines]
    assert ["Addresses:", "10.0.0.1,10.0.0.2,10.0.0.3,10.0.0.4"] in described
    assert ["NotReadyAddresses:", "10.0.0.9"] in described


def test_cluster_network_and_allocations(cluster: FakeCluster, howbectl: Howbectl) -> None:
    network = network_pb2.ClusterNetwork()
    network.metadata.name = "cluster"
    network.spec.pod_cidr, network.spec.service_cidr = "10.244.0.0/16", "10.96.0.0/16"
    network.spec.dns_address, network.spec.cluster_domain = "10.96.0.10", "cluster.local"
    allocation = network_pb2.Allocation()
    allocation.metadata.name = "service-10.96.0.7"
    allocation.spec.value = "10.96.0.7"
    allocation.spec.owner.kind, allocation.spec.owner.name = "Service", "web"
    allocation.spec.owner.namespace = "default"
    cluster.put(network)
    cluster.put(allocation)
    row = howbectl("get clusternetworks").lines[1].split()
    assert row[:5] == ["cluster", "10.244.0.0/16", "10.96.0.0/16", "10.96.0.10", "cluster.local"]
    row = howbectl("get allocations").lines[1].split()
    assert row[:3] == ["service-10.96.0.7", "10.96.0.7", "service/default/web"]
