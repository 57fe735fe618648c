"""What the names and networks of a Compose file are called in the cluster. Pure."""

from __future__ import annotations

import hashlib
import json
import re

#: With a network's name, the label of its members: for one that stacks share, and for a stack's own.
SHARED_NETWORK, OWN_NETWORK = "shared-network.h9s.io/", "network.h9s.io/"
#: Leaves room for endings such as `-node-ports` and a hash.
_MAX_NAME = 48


def digest(value: object) -> str:
    """Return a short hash of JSON values."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:8]


def object_name(name: str) -> str:
    """Return a form of the name that every kind accepts: `my_db` becomes `my-db`."""
    plain = re.sub(r"[^a-z0-9-]", "-", name.lower()).strip("-")
    plain = plain if plain[:1].isalpha() else f"x{plain}"
    return plain if len(plain) <= _MAX_NAME else f"{plain[: _MAX_NAME - 9]}-{digest(name)}"
