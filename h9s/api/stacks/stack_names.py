"""What the names and networks of a Compose file are called in the cluster. Pure."""

from __future__ import annotations

import hashlib
import json
import re

#: The members of a network have a label that is one of these prefixes and the network's name. The first is
#: for a network that stacks share, and the second for a stack's own network.
SHARED_NETWORK, OWN_NETWORK = "shared-network.h9s.io/", "network.h9s.io/"
#: How the names of the images that deploys have built begin.
BUILT_PREFIX = "localhost/h9s/"
#: Leaves room for endings such as `-node-ports` and a hash.
_MAX_NAME = 48


def digest(value: object) -> str:
    """Return a short hash of JSON values."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:8]


def object_name(name: str) -> str:
    """Return a form of the name that every kind accepts: `my_db` becomes `my-db`."""
    plain = re.sub(r"[^a-z0-9-]", "-", name.lower()).strip("-")
    if not plain[:1].isalpha():
        plain = f"x{plain}"
    if len(plain) <= _MAX_NAME:
        return plain
    suffix = f"-{digest(name)}"
    return plain[: _MAX_NAME - len(suffix)] + suffix
