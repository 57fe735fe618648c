"""What these tests run."""

from __future__ import annotations

import json
from typing import Any

from cluster.slowness import scaled
from tests.lab.programs import SERVER

IMAGE = "python:latest"
PORT = 8080
NODE_PORT = 30808
#: How long a pod waits for the rest of a request.
_TIMEOUT_SECONDS = round(scaled(120))
FAILING_JOB = """
apiVersion: batch/v1
kind: Job
metadata: {name: after-reboot}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: a, image: busybox, imagePullPolicy: Never, command: ["false"]}]
"""


def _template(app: str, version: str = "1") -> dict[str, Any]:
    container = {
        "name": "server",
        "image": IMAGE,
        "imagePullPolicy": "Never",
        "command": ["python3", "-c", SERVER, str(_TIMEOUT_SECONDS)],
        "env": [
            {"name": "POD_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
            {"name": "VERSION", "value": version},
        ],
        "ports": [{"name": "http", "containerPort": PORT}],
        "readinessProbe": {"tcpSocket": {"port": "http"}, "periodSeconds": 1},
    }
    return {"metadata": {"labels": {"app": app}}, "spec": {"containers": [container]}}


def service(name: str, app: str, **spec: Any) -> dict[str, Any]:
    """A service in front of an application's pods, over both protocols."""
    ports = [
        {"name": "http", "port": 80, "targetPort": "http", "protocol": "TCP"},
        {"name": "datagrams", "port": 80, "targetPort": PORT, "protocol": "UDP"},
    ]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": {"app": app}, "ports": ports, **spec},
    }


def _listed(*items: dict[str, Any]) -> str:
    # JSON is YAML.
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


def web(replicas: int, version: str = "1") -> str:
    """A Deployment with a service in front of it, for those who load it."""
    template = _template("web", version)
    # A pod that is told to stop does so as soon as everybody was answered, however long that takes.
    template["spec"]["terminationGracePeriodSeconds"] = _TIMEOUT_SECONDS
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": "web"}},
            "strategy": {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}},
            "template": template,
        },
    }
    return _listed(deployment, service("web", "web"))


def ingress(name: str, backend: str, *, host: str = "") -> dict[str, Any]:
    """All requests, or those for a host, go to a service."""
    leads = {"service": {"name": backend, "port": {"name": "http"}}}
    rule: dict[str, Any] = {"http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": leads}]}}
    if host:
        rule["host"] = host
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name},
        "spec": {"ingressClassName": "howbe", "rules": [rule]},
    }


def policy(app: str, from_apps: list[str]) -> dict[str, Any]:
    """Only pods of these applications reach an application's."""
    peers = [{"podSelector": {"matchLabels": {"app": one}}} for one in from_apps]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": app},
        "spec": {
            "podSelector": {"matchLabels": {"app": app}},
            "policyTypes": ["Ingress"],
            "ingress": [{"from": peers}] if peers else [],
        },
    }


def stateful(name: str, replicas: int) -> str:
    """Pods with names of their own, behind a headless service."""
    pods = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": name},
        "spec": {
            "serviceName": name,
            "replicas": replicas,
            "podManagementPolicy": "Parallel",
            "selector": {"matchLabels": {"app": name}},
            "template": _template(name),
        },
    }
    return _listed(service(name, name, clusterIP="None"), pods)


def _talkers() -> str:
    daemons = {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": "talkers"},
        "spec": {"selector": {"matchLabels": {"app": "talkers"}}, "template": _template("talkers")},
    }
    in_front = service("talkers", "talkers", type="NodePort")
    in_front["spec"]["ports"][0]["nodePort"] = NODE_PORT
    return _listed(daemons, in_front)


#: A pod on every host, and a service with a port on every host.
TALKERS = _talkers()
