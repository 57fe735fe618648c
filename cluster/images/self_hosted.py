"""The images of the comparison with Compose: Debian's PostgreSQL and Redis, with the VOLUME, HEALTHCHECK and
first start that the images of self-hosted programs have."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from cluster.images.published import BUSYBOX, REDIS, own_name
from h9s.machine_parts.images.recipes import Recipe

_START_POSTGRES = """\
#!/bin/sh
set -e
if [ "$(id -u)" = 0 ]; then
  mkdir -p "$PGDATA" /var/run/postgresql
  chown postgres "$PGDATA" /var/run/postgresql
  chmod 700 "$PGDATA"
  exec busybox start-stop-daemon -S -c postgres:postgres -p /none -a "$0"
fi
if [ ! -e "$PGDATA/PG_VERSION" ]; then
  echo "${POSTGRES_PASSWORD:?}" >/tmp/password
  initdb --no-sync --auth-local=trust --auth-host=md5 --pwfile=/tmp/password
  echo 'host all all all md5' >>"$PGDATA/pg_hba.conf"
  initdb --sync-only
fi
exec postgres -c listen_addresses='*' -c jit=off
"""
# Debian's own wrapper, which finds the version's folder, needs Perl.
_POSTGRES_PROGRAM = """\
#!/bin/sh
exec /usr/lib/postgresql/*/bin/"${0##*/}" "$@"
"""

POSTGRES = Recipe(
    command=["start-postgres"],
    packages=["postgresql"],
    files={
        "usr/local/bin/start-postgres": _START_POSTGRES,
        **{
            f"usr/local/bin/{name}": _POSTGRES_PROGRAM
            for name in ("initdb", "postgres", "psql", "pg_isready")
        },
    },
    users={"postgres": 999},
    ports=[5432],
    # Two thirds of the size: the query compiler, Perl and the sources of locales.
    left_out=(
        *(f"usr/lib/x86_64-linux-gnu/{name}" for name in ("libLLVM", "libz3", "libperl", "perl")),
        *("usr/bin/perl", "usr/share/perl", "usr/share/i18n"),
    ),
    instructions=[
        "ENV PGDATA=/var/lib/postgresql/data PGUSER=postgres",
        "VOLUME /var/lib/postgresql/data",
    ],
)
_REDIS = replace(
    REDIS,
    instructions=[
        "VOLUME /data",
        "HEALTHCHECK --interval=2s --start-period=5m CMD redis-cli ping | grep -q PONG",
    ],
)

SELF_HOSTED_IMAGES: Mapping[str, Recipe] = {
    own_name("self-hosted/postgres:1"): POSTGRES,
    own_name("self-hosted/redis:1"): _REDIS,
    own_name("busybox:1.37"): BUSYBOX,
}
