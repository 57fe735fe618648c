"""What deploys, apiservers and howbelets agree on for the docker.sock that shows the whole cluster. Pure.

That socket is called the *view*: a read-only imitation of Docker's API that lists the services of all stacks.
"""

from __future__ import annotations

import hashlib
import json
import re
from typing import TypeVar

from google.protobuf import json_format

from h9s._pb.docker_view_pb2 import ServiceDescription, StackProxy, StackRecord
from h9s.syntax import names

#: On a pod: the path at which it gets a read-only socket with Docker's API that shows all stacks. Its
#: ServiceAccount needs the ClusterRole `h9s:docker-socket`.
DOCKER_SOCKET = "h9s.io/docker-socket"
#: Whoever may list this resource in all namespaces may read the view, as the ClusterRole allows.
RESOURCE, ROLE = "containers", "h9s:docker-socket"
#: The condition in which a howbelet reports what only the image of a stack's pod knows: its exposed ports,
#: and the verdict of its health check. The message has a line such as `web 80/tcp healthy` for a container.
IMAGE_CONDITION = "h9s.io/ImageDetails"
#: The type of the Secrets with a ServiceDescription. No other Secret is read for a view.
DESCRIPTION_TYPE = "h9s.io/service-description"
#: The keys of a ServiceDescription in its Secret, and of a StackRecord in its ConfigMap.
DESCRIPTION_KEY, RECORD_KEY = "description-v1.json", "record-v1.json"
#: The size limit of a ServiceDescription, and that of a StackRecord.
MAX_BYTES = 128 * 1024
RECORD_SUFFIX = "-stack-options"

_CADDY_LABEL = re.compile(r"caddy(_[0-9]+)?(\.|$)")

Stored = TypeVar("Stored", ServiceDescription, StackProxy, StackRecord)


def description_name(container: str) -> str:
    """Return the name of the Secret that describes a service."""
    return f"{container}-docker-labels"


def record_name(stack: str) -> str:
    """Return the name of the ConfigMap with a stack's record."""
    return name_stem(stack) + RECORD_SUFFIX


def account_name(stack: str) -> str:
    """Return the name of the ServiceAccount with whose rights a stack reads the view."""
    return f"{name_stem(stack)}-docker-socket"


def binding_name(namespace: str, stack: str) -> str:
    """Return the name of the ClusterRoleBinding of a stack's ServiceAccount."""
    return f"{ROLE}:{namespace}:{stack}"


def name_stem(stack: str) -> str:
    """Return the stack's name for use in the names of objects, or a hash of it if it is not a DNS label."""
    return hashlib.sha256(stack.encode()).hexdigest()[:8] if names.dns_label_problem(stack) else stack


def to_text(message: Stored) -> str:
    """Return a message as JSON, which is the same for equal messages."""
    return json.dumps(json_format.MessageToDict(message), sort_keys=True)


def from_text(cls: type[Stored], text: str | bytes) -> Stored:
    """Return the message in a JSON text, or an empty one if the text is damaged or too long."""
    if len(text) > MAX_BYTES:
        return cls()
    try:
        return json_format.Parse(text, cls(), ignore_unknown_fields=True)
    except (json_format.ParseError, ValueError, TypeError, RecursionError):
        return cls()


def hide_from_traefik(description: ServiceDescription) -> None:
    """Replace Traefik's labels by the one that turns it off, also where it exposes services by default."""
    for labels in (description.labels, description.service_labels):
        for key in [each for each in labels if is_for_traefik(each)]:
            del labels[key]
        labels["traefik.enable"] = "false"


def is_for_traefik(label: str) -> bool:
    """Return whether a label with this name is Traefik's."""
    return label.lower().startswith("traefik.")


def hide_from_caddy(description: ServiceDescription) -> None:
    """Remove the labels of caddy-docker-proxy."""
    for labels in (description.labels, description.service_labels):
        for key in [each for each in labels if is_for_caddy(each)]:
            del labels[key]


def is_for_caddy(label: str) -> bool:
    """Return whether a label with this name is for caddy-docker-proxy."""
    return _CADDY_LABEL.match(label) is not None
