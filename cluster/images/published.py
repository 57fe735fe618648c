"""The images that published manifests name, made here so that those run where no registry is reached.

Real programs from Debian's packages wherever there are some, of Debian's version and not of the tag's;
what is only a stand-in says so in `stands_in`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace

from cluster.images.stand_ins import (
    BURN_PER_REQUEST,
    BURN_PROCESSORS,
    COLLECT_LOGS,
    FORWARD,
    GUESTBOOK,
    LIVENESS,
    MYSQL_ENTRYPOINT,
    PAUSE,
    REDIS_FOLLOWER,
    SERVE_HELLO,
    WORDPRESS,
)
from h9s.machine_parts.images.recipes import HELLO, HELLO_IMAGE, Recipe

_NGINX_CONF = """\
user root;
worker_processes 1;
pid /run/nginx.pid;
error_log /dev/stderr;
events {}
http {
  include /etc/nginx/mime.types;
  access_log /dev/stdout;
  server {
    listen 80;
    root /usr/share/nginx/html;
    index index.html;
  }
}
"""
_NGINX_PAGE = "<!DOCTYPE html>\n<title>Welcome to nginx!</title>\n<h1>Welcome to nginx!</h1>\n"

_PYTHON_PACKAGES = ("python3-minimal", "libpython3.11-stdlib")

# Debian's busybox lacks both, which the public image has.
_PRINTENV = """\
#!/bin/awk -f
BEGIN {
  if (ARGC == 1) for (name in ENVIRON) print name "=" ENVIRON[name]
  for (i = 1; i < ARGC; i++) {
    if (ARGV[i] in ENVIRON) print ENVIRON[ARGV[i]]
    else missing = 1
  }
  exit missing
}
"""
_NOHUP = """\
#!/bin/sh
trap '' HUP
exec "$@"
"""

SHELL = Recipe(
    command=["sh"],
    files={"bin/printenv": _PRINTENV, "bin/nohup": _NOHUP},
    links={"bin/bash": "busybox"},
    stands_in="busybox under the names of the distribution's tools",
)
BUSYBOX = replace(SHELL, links={}, stands_in="")
BASH = Recipe(command=["bash"], packages=["bash"])
DEBIAN = Recipe(command=["bash"], packages=["bash", "coreutils", "hostname", "grep", "sed", "procps"])
NGINX = Recipe(
    command=["nginx", "-g", "daemon off;"],
    packages=["nginx-light", "bash", "psmisc"],
    files={
        "etc/nginx/nginx.conf": _NGINX_CONF,
        "usr/share/nginx/html/index.html": _NGINX_PAGE,
        "var/lib/nginx/.keep": "",
        "var/log/nginx/.keep": "",
    },
    users={"www-data": 33},
    ports=[80],
)
REDIS = Recipe(
    command=["redis-server", "--protected-mode", "no"],
    packages=["redis-server", "redis-tools", "bash"],
    files={"data/.keep": ""},
    users={"redis": 999},
    working_dir="/data",
    ports=[6379],
)
PROMETHEUS = Recipe(
    command=[],
    entrypoint=["prometheus"],
    packages=["prometheus"],
    left_out=(
        "usr/bin/perl",
        "usr/bin/promtool",
        "usr/lib/x86_64-linux-gnu/perl",
        "usr/share/javascript/moment-timezone/data/",
        "usr/share/perl",
    ),
    ports=[9090],
)
PERL = Recipe(command=["perl", "-de0"], packages=["perl"])
PYTHON = Recipe(command=["python3"], packages=_PYTHON_PACKAGES)
CURL = Recipe(command=["curl"], packages=["curl", "ca-certificates"])
STRESS = Recipe(command=["stress"], packages=["stress", "bash"])
MYSQL = Recipe(
    command=["mariadbd"],
    packages=["mariadb-server", "bash", "hostname", "sed"],
    files={"usr/local/bin/docker-entrypoint.sh": MYSQL_ENTRYPOINT, "run/mysqld/.keep": ""},
    entrypoint=["docker-entrypoint.sh"],
    users={"mysql": 999},
    ports=[3306],
    stands_in="Debian's MariaDB, which speaks MySQL's protocol, not MySQL 5.6",
)


def _server(program: str, port: int, stands_in: str) -> Recipe:
    """A small server in Python that does what the public image is named for."""
    return Recipe(
        command=["/bin/serve"],
        packages=_PYTHON_PACKAGES,
        files={"bin/serve": program},
        ports=[port],
        stands_in=stands_in,
    )


_PAUSE = Recipe(command=["/pause"], files={"pause": PAUSE}, stands_in="a shell that waits for its end")
_HELLO_BACKEND = _server(SERVE_HELLO.replace("8080", "80"), 80, "a server of ours with the same answers")

_TAGGED: Mapping[str, Recipe] = {
    "alpine:latest": replace(SHELL, stands_in="busybox without Alpine's package manager"),
    "debian:latest": DEBIAN,
    "bash:latest": BASH,
    "redis:latest": REDIS,
    "redis:6.0.5": REDIS,
    "prom/prometheus:v2.55.1": PROMETHEUS,
    "perl:latest": PERL,
    "python:latest": PYTHON,
    "curlimages/curl:8.18.0": CURL,
    "polinux/stress:latest": STRESS,
    "mysql:5.6": MYSQL,
    "vish/stress:latest": Recipe(
        command=[],
        entrypoint=["/bin/stress"],
        files={"bin/stress": BURN_PROCESSORS},
        stands_in="a shell script that takes `-cpus N`",
    ),
    "gcr.io/google-samples/hello-app:2.0": _server(
        SERVE_HELLO, 8080, "a server of ours with the same answers"
    ),
    "gcr.io/google-samples/hello-go-gke:1.0": _HELLO_BACKEND,
    "gcr.io/google-samples/hello-frontend:1.0": replace(
        NGINX, stands_in="a plain nginx: it does not ask the backend"
    ),
    "registry.k8s.io/goproxy:0.1": _server(FORWARD, 8080, "a TCP server of ours on the same port"),
    "registry.k8s.io/hpa-example:latest": _server(
        BURN_PER_REQUEST, 80, "a server of ours that computes for a while per request"
    ),
    "registry.k8s.io/e2e-test-images/agnhost:2.40": Recipe(
        command=["pause"],
        entrypoint=["/bin/serve"],
        packages=_PYTHON_PACKAGES,
        files={"bin/serve": LIVENESS},
        ports=[8080],
        stands_in="its `liveness` command only",
    ),
    "corelab/gb-frontend:v5": _server(GUESTBOOK, 80, "a guestbook of ours over the same Redis"),
    "us-docker.pkg.dev/google-samples/containers/gke/gb-redis-follower:v2": replace(
        REDIS,
        command=["/bin/follow"],
        files={**REDIS.files, "bin/follow": REDIS_FOLLOWER},
        stands_in="a Redis that follows `redis-leader`, or $REDIS_LEADER_SERVICE_HOST",
    ),
    "k8s.gcr.io/fluentd-elasticsearch:1.20": Recipe(
        command=["/bin/collect"],
        files={"bin/collect": COLLECT_LOGS},
        stands_in="a shell script that follows /var/log",
    ),
    "wordpress:6.2.1-apache": _server(WORDPRESS, 80, "a page of ours: there is no PHP here"),
}

#: By name with tag, all that examples and published manifests run.
PUBLISHED_IMAGES: Mapping[str, Recipe] = {
    HELLO_IMAGE: HELLO,
    **{f"busybox:{tag}": BUSYBOX for tag in ("latest", "1.28", "1.37")},
    **{f"registry.k8s.io/busybox:{tag}": BUSYBOX for tag in ("latest", "1.27.2")},
    **{f"nginx:{tag}": NGINX for tag in ("latest", "1.14.2", "1.15", "1.16.1")},
    **{f"registry.k8s.io/nginx-slim:{tag}": NGINX for tag in ("0.7", "0.24")},
    **{f"registry.k8s.io/pause:{tag}": _PAUSE for tag in ("latest", "3.8")},
    "k8s.gcr.io/pause:2.0": _PAUSE,
    **_TAGGED,
}


#: A registry that exists nowhere: tests neither take an image that somebody has under its public name, nor
#: leave one there.
_TEST_REGISTRY = "h9s-test.invalid"


def own_name(image: str) -> str:
    """What tests call an image of this name."""
    return f"{_TEST_REGISTRY}/{image}"


#: The same images for tests.
TEST_IMAGES: Mapping[str, Recipe] = {own_name(name): recipe for name, recipe in PUBLISHED_IMAGES.items()}


def with_own_names(manifest: str) -> str:
    """A manifest that runs the tests' images in place of those that it names."""

    def rename(found: re.Match[str]) -> str:
        before, image = found.groups()
        # `docker.io/redis` and `docker.io/library/redis` are other names of `redis`.
        short = image.removeprefix("docker.io/").removeprefix("library/")
        tagged = short if ":" in short.rpartition("/")[2] else f"{short}:latest"
        return before + (own_name(short) if tagged in PUBLISHED_IMAGES else image)

    return re.sub(r"""(\bimage: *["']?)([^\s"',}]+)""", rename, manifest)
