"""The objects that the cases work on, as JSON."""

import json

from cluster.images.published import own_name

IMAGE = own_name("busybox:1.37")
#: The namespace of the fixture `running`.
RUNNING = "kubectl-running"

_SERVE = "trap exit TERM; echo hello >/index.html; echo one; echo two; httpd -f -p 8080 -h / & wait"


def manifest(api_version, kind, name, **fields) -> str:
    metadata = {"name": name, "labels": {"app": name}}
    return json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields})


def config_map(name="settings", **data) -> str:
    return manifest("v1", "ConfigMap", name, data=data)


def template(**container):
    """Of a pod that prints two lines and serves `hello`."""
    main = {
        "name": "main",
        "image": IMAGE,
        "command": ["sh", "-c", _SERVE],
        "ports": [{"name": "http", "containerPort": 8080}],
        **container,
    }
    return {
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [main], "terminationGracePeriodSeconds": 1},
    }


def pod_manifest(**container) -> str:
    return manifest("v1", "Pod", "web", spec=template(**container)["spec"])


def deployment(*, replicas=0, kind="Deployment", **container) -> str:
    spec = {
        "replicas": replicas,
        "selector": {"matchLabels": {"app": "web"}},
        "template": template(**container),
    }
    return manifest("apps/v1", kind, "web", spec=spec)
