"""Compose files of stacks."""

from __future__ import annotations

USERS = "traefik.http.middlewares.staff.basicauth.users"


def traefik_stack(middlewares="", ports=("80:80",)):
    """Return the services of a Compose file that runs Traefik, with these middlewares on its entry point."""
    command = [
        "--providers.docker",
        "--entrypoints.web.address=:80",
        f"--entrypoints.web.http.middlewares={middlewares}",
    ]
    labels = {"traefik.http.middlewares.office.ipallowlist.sourcerange": "192.0.2.0/24", USERS: "ann:hash"}
    socket = ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    return {
        "traefik": {
            "image": "traefik",
            "command": command,
            "ports": ports,
            "volumes": socket,
            "labels": labels,
        }
    }
