"""One installed server: an upgrade closes a protected Ingress, and then a proxy takes over port 80."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from cluster.lab.bare.four_machines import provide_version
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from tests.lab.machines.upgrades import NEW_VERSION, install_release, running_versions
from tests.releases import release_of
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


# These releases ignore the protections of other ingress controllers.
@pytest.mark.parametrize("version", ["0.3.0", "0.2.0"])
def test_no_ingress_closes_unannounced_and_port_80_has_one_owner(version: str, tmp_path: Path):
    with temporary_bare_laboratory(hosts=1) as lab:
        install_release(lab, release_of(version), tmp_path)
        shell(lab, "h9s server --install --ingress")
        shell(
            lab, "howbectl apply -f -", POD + "".join(INGRESS.replace("NAME", it) for it in ("admin", "shop"))
        )
        upgrade(lab)
        hand_over(lab)


def upgrade(lab: BareLaboratory) -> None:
    wheel = provide_version(lab.layout.wheels_dir, NEW_VERSION)
    await_status(lab, "admin.test", "200")
    with pytest.raises(MachineError, match=r"(?s)default/admin.*default/shop") as refusal:
        shell(lab, f"h9s upgrade --all {wheel}")
    print(refusal.value.message)
    _, harmless, accept = re.findall(r"`(howbectl annotate .*?)`", refusal.value.message)
    shell(lab, harmless)
    with pytest.raises(MachineError, match="default/admin") as refusal:
        shell(lab, f"h9s upgrade {wheel}")
    assert "default/shop" not in refusal.value.message
    assert running_versions(lab) != [NEW_VERSION]
    shell(lab, f"{accept} && h9s upgrade --all {wheel}")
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
