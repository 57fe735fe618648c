"""What several tests do with howbectl: they define a custom kind, deploy a stack, or create a user."""

from __future__ import annotations

from tests.integration.cli.conftest import Run

DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wd], categories: [all, toys]}
  versions:
  - &v1
    name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.count, statusReplicasPath: .status.count}
    selectableFields: [{jsonPath: .spec.color}]
    additionalPrinterColumns:
    - {name: Color, type: string, jsonPath: .spec.color}
    - {name: Count, type: integer, jsonPath: .spec.count, priority: 1}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [color]
            properties:
              color: {type: string, description: What it looks like.}
              count: {type: integer, default: 1, maximum: 10}
              parts:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [name]
                items: {type: object, required: [name], properties: {name: {type: string}}}
          status:
            type: object
            x-kubernetes-preserve-unknown-fields: true
            properties: {count: {type: integer}}
  - {<<: *v1, name: v1beta1, storage: false, deprecated: true}
"""


def widget(name: str = "a", spec: str = "color: red", *, version: str = "v1") -> str:
    head = f"---\napiVersion: example.com/{version}\nkind: Widget\n"
    return f"{head}metadata: {{name: {name}}}\nspec: {{{spec}}}\n"


def deploy(run: Run, stack: str, text: str) -> list[str]:
    """Return the lines about objects that have changed."""
    lines = run(f"stack deploy -d -c - {stack}", stdin=text).splitlines()
    return [line for line in lines if not line.endswith(" unchanged")]


def make_user(run: Run, name: str, role: str = "") -> str:
    """Create a user with a namespace of their name; return the option that makes a command theirs."""
    run(f"create namespace {name}")
    run(f"user create {name} -n {name}")
    if role:
        run(f"create rolebinding {name} {role} --user={name} -n {name}")
    return f"--config {name}/howbectl.yaml"
