"""What pods and custom kinds need of a machine that `h9s server` runs: tokens, and worker processes."""

from __future__ import annotations

import json

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.slowness import scaled

_DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: sizes.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: sizes, kind: Size}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          value: {type: integer, x-kubernetes-validations: [{rule: self > 0, message: must be positive}]}
"""
_SIZE = "{apiVersion: example.com/v1, kind: Size, metadata: {name: small}, value: %d}"
_IN_POD = """
cd /var/run/secrets/kubernetes.io/serviceaccount
echo $KUBERNETES_SERVICE_HOST; cat token; echo; cat ca.crt
"""
#: Does what an in-cluster configuration does. The pod's image has no client.
_LIST_SIZES = """
import http.client, ssl, sys
host, token, authority = sys.stdin.read().split("\\n", 2)
tls = ssl.create_default_context(cadata=authority)
connection = http.client.HTTPSConnection(host, context=tls, timeout=float(sys.argv[1]))
connection.request("GET", "/apis/example.com/v1/sizes", headers={"Authorization": f"Bearer {token}"})
print(connection.getresponse().read().decode())
"""


def use_custom_kind_with_a_pods_token(lab: BareLaboratory, *, server: str, workload: str) -> None:
    """Assert that a CEL rule acts, and that the token of a pod reads the kind once a role allows it."""
    apply = ("sh", "-c", "howbectl apply -f - 2>&1 || true")
    assert "created" in lab.run(server, *apply, text=_DEFINITION)
    assert "must be positive" in lab.run(server, *apply, text=_SIZE % 0)
    assert "created" in lab.run(server, *apply, text=_SIZE % 1)
    in_pod = lab.run(server, "howbectl", "exec", workload, "--", "sh", "-c", _IN_POD)
    list_sizes = ("python3", "-c", _LIST_SIZES, str(scaled(30)))
    assert json.loads(lab.run(server, *list_sizes, text=in_pod))["code"] == 403
    lab.run(
        server, "howbectl", "create", "clusterrole", "sizes", "--verb=list", "--resource=sizes.example.com"
    )
    binding = ("sizes", "--clusterrole=sizes", "--serviceaccount=default:default")
    lab.run(server, "howbectl", "create", "clusterrolebinding", *binding)
    listed = json.loads(lab.run(server, *list_sizes, text=in_pod))
    assert [each["value"] for each in listed["items"]] == [1]
