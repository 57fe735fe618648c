"""Five Compose stacks with 20 volumes, and the clients of their services."""

from __future__ import annotations

import http.client
import socket
from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

import yaml

from cluster.images.published import own_name
from cluster.lab.bare import postgres
from cluster.lab.bare.commits import ApplicationError, Session, receive

VOLUMES = 20
#: The stack `notes` mounts this folder of a machine.
HOST_FOLDER = "/srv/notes"
#: The images' names in the registry, and in this machine's engine.
IMAGES = {
    "app:latest": own_name("busybox:1.37"),
    "postgres:latest": own_name("self-hosted/postgres:1"),
    "redis:latest": own_name("self-hosted/redis:1"),
}
#: A request for /TABLE/ROW appends the row to a file in each volume. One for /TABLE gets a line for each.
APPLICATION = """\
#!/bin/sh
set -e
IFS=/ read -r _ table row <<END
$PATH_INFO
END
for volume in /data/*; do
  if [ -n "$row" ]; then echo "$row" >>"$volume/$table"
  else lines="$lines$(echo $(cat "$volume/$table"));"; fi
done
[ -z "$row" ] || sync /data/*/"$table"
answer="${lines}done"
printf 'Content-Length: %d\\r\\n\\r\\n%s' "${#answer}" "$answer"
"""
_REDIS_PORT = 6379


class Endpoint(NamedTuple):
    """A service that clients reach at this port of the virtual address."""

    stack: str
    service: str
    port: int
    open_session: Callable[[socket.socket], Session]

    @property
    def is_database(self) -> bool:
        """Whether it is PostgreSQL or Redis."""
        return self.service != "web"


def compose_files(registry: str) -> Mapping[str, str]:
    """Return the file of each stack, with images from the registry at this address."""

    def service(image: str, *volumes: str, **keys: object) -> dict[str, object]:
        return {"image": f"{registry}/{image}", "restart": "unless-stopped", "volumes": [*volumes], **keys}

    def app(command: str, *volumes: str, **keys: object) -> dict[str, object]:
        mounts = (each if ":" in each else f"{each}:/data/{each}" for each in volumes)
        return service("app", *mounts, command=["sh", "-c", f"trap exit TERM; {command} & wait"], **keys)

    def web(stack: str, *volumes: str, **keys: object) -> dict[str, object]:
        labels = {
            f"traefik.http.routers.{stack}.rule": f"Host(`{stack}.test`)",
            f"traefik.http.services.{stack}.loadbalancer.server.port": "80",
            "traefik.enable": "true",
        }
        install = "mkdir -p /www/cgi-bin; cp /application /www/cgi-bin/rows; chmod +x /www/cgi-bin/rows"
        return app(f"{install}; httpd -f -h /www", *volumes, labels=labels, **keys)

    def database(port: int, *volumes: str) -> dict[str, object]:
        return service(
            "postgres",
            "db:/var/lib/postgresql/data",
            *volumes,
            ports=[f"{port}:{postgres.PORT}"],
            # Without TZ, initdb searches all time zones, which takes a guest seconds.
            environment={"POSTGRES_PASSWORD": postgres.PASSWORD, "TZ": "UTC"},
            stop_signal="SIGINT",
        )

    redis = service(
        "redis",
        "queue:/data",
        command="redis-server --protected-mode no --appendonly yes --appendfsync always",
        ports=[f"{_REDIS_PORT}:{_REDIS_PORT}"],
    )
    stacks = {
        "shop": {
            "db": database(5432, "dumps:/dumps"),
            "web": web("shop", "uploads", "themes", depends_on=["db"]),
        },
        "wiki": {"db": database(5433), "web": web("wiki", "pages", "files", "index", depends_on=["db"])},
        "jobs": {"redis": redis, "web": web("jobs", "input", "output", "logs")},
        "photos": {
            "web": web("photos", "media", "thumbs", "export", pull_policy="always"),
            "indexer": app("sleep 1d", "media", "index"),
        },
        "notes": {
            "web": web("notes", f"{HOST_FOLDER}:/data/notes", "drafts", "trash"),
            "saver": app("sleep 1d", f"{HOST_FOLDER}:/source:ro", "saved"),
        },
    }
    return {name: _compose_file(services) for name, services in stacks.items()}


def _compose_file(services: Mapping[str, Mapping[str, object]]) -> str:
    sources = {
        mount.partition(":")[0]
        for each in services.values()
        if isinstance(mounts := each["volumes"], list)
        for mount in mounts
    }
    # Forty copies of the usual size would not fit the guests' disks.
    volumes = {name: {"x-h9s-size": "512m"} for name in sorted(sources - {HOST_FOLDER})}
    return yaml.safe_dump({"services": services, "volumes": volumes})


class _WebSession:
    """Speaks to `APPLICATION` through the Ingress."""

    def __init__(self, stack: str, connection: socket.socket) -> None:
        self._http = http.client.HTTPConnection(f"{stack}.test")
        self._http.sock, self._http.auto_open = connection, 0

    def create(self, table: str) -> None:
        """The first row makes its files."""

    def insert(self, table: str, row: int) -> None:
        self._get(f"{table}/{row}")

    def rows(self, table: str) -> set[int]:
        """Only those that each volume has."""
        return set.intersection(*(set(map(int, line.split())) for line in self._get(table)))

    def _get(self, path: str) -> list[str]:
        try:
            self._http.request("GET", f"/cgi-bin/rows/{path}")
            answer = self._http.getresponse()
            *lines, last = answer.read().decode().split(";")
        except http.client.HTTPException as error:
            raise ApplicationError(repr(error)) from error
        if (answer.status, last) != (200, "done"):
            raise ApplicationError(f"{self._http.host} answers {answer.status}")
        return lines


class _RedisSession:
    """A table is a list."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection

    def create(self, table: str) -> None:
        """The first row makes the list."""

    def insert(self, table: str, row: int) -> None:
        self._ask(f"RPUSH {table} {row}")

    def rows(self, table: str) -> set[int]:
        # Each element is a line with its length, and a line with its text.
        lines = [self._line() for _ in range(2 * self._ask(f"LRANGE {table} 0 -1"))]
        return set(map(int, lines[1::2]))

    def _ask(self, command: str) -> int:
        """Return the number with which the answer begins."""
        self._connection.sendall(f"{command}\r\n".encode())
        if (line := self._line()).startswith(b"-"):
            raise ApplicationError(line.decode(errors="replace"))
        return int(line[1:])

    def _line(self) -> bytes:
        line = b""
        while not line.endswith(b"\n"):
            line += receive(self._connection, 1)
        return line


ENDPOINTS = (
    Endpoint("shop", "db", 5432, postgres.PostgresSession),
    Endpoint("wiki", "db", 5433, postgres.PostgresSession),
    Endpoint("jobs", "redis", _REDIS_PORT, _RedisSession),
    *(
        Endpoint(stack, "web", 80, partial(_WebSession, stack))
        for stack in ("shop", "wiki", "jobs", "photos", "notes")
    ),
)
