"""What an image is made from, and the recipe of the example's image. Pure."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

#: The label that says which recipe an image was made from.
RECIPE_LABEL = "h9s.recipe"

HELLO_IMAGE = "h9s-hello:1"

# The shell is process 1, for which the kernel ignores a SIGTERM without a handler. So the script traps the
# signal and stops the server itself.
_HELLO = """\
#!/bin/sh
mkdir -p /www
name=${POD_NAME:-$(hostname)}
echo "Hello from $name" >/www/index.html
echo "$name serves HTTP on ${POD_IP:-0.0.0.0}:8080"
busybox httpd -f -v -p "${POD_IP:-0.0.0.0}:8080" -h /www &
server=$!
trap 'kill $server; exit 0' TERM INT
wait $server
"""


@dataclass(frozen=True)
class Recipe:
    """The content of an image, and how it runs.

    An image consists of Debian's `packages` with their dependencies, busybox for the commands that they lack,
    and `files`. A file whose text starts with "#!" is made executable.
    """

    command: Sequence[str]
    files: Mapping[str, str] = field(default_factory=dict)
    ports: Sequence[int] = ()
    #: The symbolic links: each path maps to its target.
    links: Mapping[str, str] = field(default_factory=dict)
    packages: Sequence[str] = ()
    #: Docker's ENTRYPOINT, which gets the command as its arguments.
    entrypoint: Sequence[str] = ()
    #: The users other than root. Each name maps to a number that is both its user id and its group id.
    users: Mapping[str, int] = field(default_factory=dict)
    working_dir: str = ""
    #: Paths with these prefixes are not taken from the packages.
    left_out: tuple[str, ...] = ()
    #: If the image only imitates the public image of its name, this describes the imitation. It is empty if
    #: the image has the real programs.
    stands_in: str = ""
    #: Further lines of a Dockerfile, such as VOLUME and HEALTHCHECK.
    instructions: Sequence[str] = ()

    def digest(self) -> str:
        """Return a hash of all fields that affect the image."""
        described = [
            list(self.command),
            dict(self.files),
            list(self.ports),
            dict(self.links),
            list(self.packages),
            list(self.entrypoint),
            dict(self.users),
            self.working_dir,
            *self.left_out,
            *self.instructions,
        ]
        return hashlib.sha256(json.dumps(described, sort_keys=True).encode()).hexdigest()[:16]

    def changes(self) -> list[str]:
        """Return the image's settings, as `docker import --change` takes them."""
        settings = [
            "ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            f"CMD {json.dumps(list(self.command))}",
            f"LABEL {RECIPE_LABEL}={self.digest()}",
            *(f"EXPOSE {port}/tcp" for port in self.ports),
            *self.instructions,
        ]
        if self.entrypoint:
            settings.append(f"ENTRYPOINT {json.dumps(list(self.entrypoint))}")
        if self.working_dir:
            settings.append(f"WORKDIR {self.working_dir}")
        return settings


HELLO = Recipe(command=["/bin/hello"], files={"bin/hello": _HELLO}, ports=[8080])
