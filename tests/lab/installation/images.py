"""The images of the installation: real Traefik, nginx, oauth2-proxy, Prometheus, PostgreSQL, and a site."""

from __future__ import annotations

import tarfile
import tempfile
from contextlib import closing
from pathlib import Path

import docker

from cluster.images.published import BUSYBOX, NGINX, own_name
from cluster.images.self_hosted import POSTGRES
from cluster.lab.bare.system import cached
from cluster.lab.engines import copy_images, new_image_cache
from cluster.slowness import scaled
from h9s.machine_parts.images.engine import ensure_images
from h9s.machine_parts.images.recipes import Recipe
from tests.conda_forge import conda_forge_program
from tests.kubernetes.tools import prometheus

#: Runs the command in READ, or for a POST the one in WRITE.
_PAGE = r"""#!/bin/sh
if [ "$REQUEST_METHOD" = POST ]; then TEXT=$(cat); READ=$WRITE; fi
said=$(eval "$READ" 2>&1) || printf 'Status: 500 Failed\r\n'
printf 'Content-Type: text/plain\r\n\r\n%s' "$said"
"""
_SITE = Recipe(
    # It stops at once when it is told to, so a proxy that is late loses requests.
    command=["sh", "-c", "trap exit TERM; httpd -f -p 8080 -h /www & wait"],
    ports=[8080],
    packages=["postgresql-client"],
    left_out=POSTGRES.left_out,
    files={
        "www/cgi-bin/index.cgi": _PAGE,
        "www/metrics.txt": "site_up 1\n",
        "usr/local/bin/psql": POSTGRES.files["usr/local/bin/psql"],
    },
)
_RECIPES = {"site:1": _SITE, "postgres:latest": POSTGRES, "busybox:latest": BUSYBOX, "nginx:1": NGINX}


def provide_images() -> Path:
    """Return the data of an engine that has them."""
    programs = {
        "traefik:v3": (conda_forge_program("traefik", "3.7"), 80),
        "oauth2-proxy:7": (conda_forge_program("oauth2-proxy", "7.15"), 4180),
        "prom/prometheus:v2": (prometheus(), 9090),
    }

    def build(folder: Path) -> None:
        ensure_images({own_name(name): recipe for name, recipe in _RECIPES.items()})
        with new_image_cache(folder / "installation") as address:
            copy_images(address, _RECIPES)
            with closing(docker.APIClient(address, timeout=int(scaled(300)))) as engine:
                for name, (program, port) in programs.items():
                    _import(engine, name, program, port)

    parts = (*(each.digest() for each in _RECIPES.values()), repr(programs))
    return cached("installation-images", parts, build) / "installation"


def _import(engine, name, program, port):
    """The program goes on top of the site's files, for their shell and C library."""
    container = engine.create_container("site:1")["Id"]
    with tempfile.TemporaryFile() as file:
        file.writelines(engine.export(container))
        file.seek(0)
        with tarfile.open(fileobj=file, mode="a") as archive:
            archive.add(program, program.name)
        file.seek(0)
        changes = [f'ENTRYPOINT ["/{program.name}"]', f"EXPOSE {port}"]
        engine.import_image_from_data(file, *name.split(":"), changes=changes)
    engine.remove_container(container)
