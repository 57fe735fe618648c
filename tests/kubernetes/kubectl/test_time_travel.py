"""History, differences and undo with kubectl."""

import json
import re

from tests.kubernetes.kubectl.manifests import config_map


def test_a_change_is_listed_compared_and_undone(kubectls):
    for kubectl in kubectls:
        kubectl("create -f -", config_map(A="1"))
        first = kubectl.json("get history latest")["revision"]
        kubectl("""patch configmap settings -p '{"data": {"A": "2"}}'""")

        row = r"changed +configmap/settings +data\.A: 1 -> 2"
        assert re.search(row, kubectl("get revisions --field-selector kind=cm,name=settings"))
        assert re.search(row, kubectl(f"get diffs --field-selector from={first}"))
        assert "toRevision" in kubectl("explain undo.spec")

        objects = [{"kind": "ConfigMap", "namespace": kubectl.namespace, "name": "settings"}]
        spec = {"toRevision": first, "objects": objects}
        undo = json.dumps({"apiVersion": "h9s.io/v1", "kind": "Undo", "spec": spec})
        # kubectl 1.20 refuses a dry run for kinds that cannot be patched.
        assert "path: data.A" in kubectls[0]("create -f - --dry-run=server -o yaml", undo)
        assert kubectl.field("configmap settings", ".data.A") == "2"
        assert kubectl("create -f -", undo) == f"undo.h9s.io/to-{first} created\n"
        assert kubectl.field("configmap settings", ".data.A") == "1"
