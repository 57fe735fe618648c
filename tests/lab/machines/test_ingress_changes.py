"""One installed server: a protected Ingress is closed, and then a proxy takes over port 80."""

from __future__ import annotations

import pytest

from cluster.lab.bare.installation import install
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from tests.waiting import block_until

MIDDLEWARES = "traefik.ingress.kubernetes.io/router.middlewares"
POD = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers: [{name: c, image: "busybox:1.28", command: [httpd, -f, -h, /etc]}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
"""
INGRESS = f"""---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {{name: NAME, annotations: {{{MIDDLEWARES}: NAME@file}}}}
spec:
  rules:
  - host: NAME.test
    http:
      paths: [{{path: /, pathType: Prefix, backend: {{service: {{name: web, port: {{number: 80}}}}}}}}]
"""
PROXY = """
apiVersion: v1
kind: Service
metadata: {name: proxy, annotations: {h9s.io/client-address: keep}}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
"""


def shell(lab: BareLaboratory, line: str, text: str = "") -> str:
    return lab.run("h1", "sh", "-c", line, text=text, timeout=scaled(300))


def await_status(lab: BareLaboratory, host: str, status: str) -> None:
    ask = f"curl -s --noproxy '*' -m 5 -o /dev/null -w '%{{http_code}}' -H 'Host: {host}'"
    block_until(lambda: lab.neighbour.run(["sh", "-c", f"{ask} {lab.address('h1')}/hosts || true"]) == status)


def test_no_ingress_closes_unannounced_and_port_80_has_one_owner():
    with temporary_bare_laboratory(hosts=1) as lab:
        install(lab, lab.topology.hosts)
        shell(lab, "h9s server --install --ingress")
        shell(
            lab, "howbectl apply -f -", POD + "".join(INGRESS.replace("NAME", it) for it in ("admin", "shop"))
        )
        close(lab)
        hand_over(lab)


def close(lab: BareLaboratory) -> None:
    shell(lab, "howbectl annotate ingress shop h9s.io/guards-nothing=shop@file")
    await_status(lab, "admin.test", "503")
    await_status(lab, "shop.test", "200")
    assert "guards-nothing=admin@file" in shell(lab, "howbectl why ingress/admin || true")
    said = shell(lab, f"howbectl annotate ingress shop --overwrite {MIDDLEWARES}=shop@file,new@file 2>&1")
    assert "guards-nothing=shop@file,new@file" in said
    await_status(lab, "shop.test", "503")


def hand_over(lab: BareLaboratory) -> None:
    block_until(lambda: "ingress: true" in shell(lab, "howbectl get clustersettings -o yaml"))
    shell(
        lab,
        "howbectl delete ingress admin shop && h9s server --install --no-ingress && systemctl restart h9s",
    )
    block_until(lambda: shell(lab, "howbectl get node h1 || true"))
    block_until(lambda: "IngressControllerReady" not in shell(lab, "howbectl get node h1 -o yaml"))
    assert "ingress: true" not in shell(lab, "howbectl get clustersettings -o yaml")
    assert "ingress" not in shell(lab, "h9s doctor; howbectl cluster status; howbectl why").lower()
    shell(lab, "howbectl apply -f -", PROXY)
    await_status(lab, "any.test", "200")

    with pytest.raises(MachineError, match=r"default/proxy.*--no-ingress"):
        shell(lab, "h9s server --install --ingress")
    shell(lab, "sed -i 's/^ingress: false/ingress: true/' /etc/h9s/config.yaml && systemctl restart h9s")
    block_until(lambda: "default/proxy" in shell(lab, "howbectl why node/h1 || true"))
    assert not shell(lab, "ss -Hltn sport = :80 or sport = :443")
    await_status(lab, "any.test", "200")
    shell(lab, "howbectl delete service proxy")
    await_status(lab, "any.test", "404")
