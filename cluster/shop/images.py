"""The shop's images in this machine's engine: Debian's Django and PostgreSQL, and a newer PostgreSQL from
conda-forge. Each is built once."""

from __future__ import annotations

import hashlib
import shutil
import tarfile
import tempfile
from pathlib import Path

from cluster.images.published import own_name
from cluster.images.self_hosted import POSTGRES
from cluster.lab.machines import MachineError, run_here
from cluster.slowness import scaled
from h9s.machine_parts.images.engine import ensure_images, open_engine
from h9s.machine_parts.images.recipes import Recipe

#: No release of Debian that the tests run on has this major version.
NEXT_MAJOR = "18"
_TIMEOUT_SECONDS = round(scaled(300))
_DJANGO = Recipe(
    command=["python3", "/app/serve.py"],
    packages=["python3-django", "python3-psycopg2"],
    left_out=("usr/lib/python3/dist-packages/django/contrib/", "usr/share/perl", "usr/bin/perl"),
    ports=[8000],
)
#: Debian compiles modules when it installs a package, and a recipe only unpacks it.
_COMPILE = "python3 -m compileall -q -x /locale/ /usr/lib/python3*"
_PREFIX = "opt/postgresql"
_UNUSED_FOLDERS = ("conda-meta", "include", "share/doc", "share/man", "share/terminfo", "lib/terminfo")
#: The image's own scripts run whichever version they find in this folder.
_REPLACE_POSTGRES = f"rm -r /usr/lib/postgresql/*; ln -s /{_PREFIX} /usr/lib/postgresql/{NEXT_MAJOR}"


def provide_django() -> str:
    """Return the name of an image with Django, but without the application. Raises H9sError."""
    base = own_name("shop/django-sources:1")
    ensure_images({base: _DJANGO})
    name = _derived_name("shop/django", _DJANGO, _COMPILE)
    if not _exists(name):
        _derive(name, base, _COMPILE)
    return name


def provide_postgres() -> str:
    """Return the name of an image with Debian's PostgreSQL. Raises H9sError."""
    name = own_name("self-hosted/postgres:1")
    ensure_images({name: POSTGRES})
    return name


def provide_next_postgres() -> str:
    """Return the name of the same image with version `NEXT_MAJOR`. Raises H9sError."""
    name = _derived_name("shop/postgres", POSTGRES, _REPLACE_POSTGRES)
    if not _exists(name):
        with tempfile.TemporaryDirectory(prefix="h9s-postgres-") as folder:
            _derive(name, provide_postgres(), _REPLACE_POSTGRES, _fetch_next_postgres(Path(folder)))
    return name


def _fetch_next_postgres(folder: Path) -> bytes:
    """Return an archive with the program and its libraries below `_PREFIX`."""
    if shutil.which("micromamba") is None:
        raise MachineError(f"PostgreSQL {NEXT_MAJOR} comes from conda-forge: install micromamba")
    prefix, packed = folder / "prefix", folder / "postgres.tar"
    options = ["--yes", "--quiet", "--always-copy", "--override-channels", "--channel=conda-forge"]
    places = [f"--prefix={prefix}", f"--relocate-prefix=/{_PREFIX}"]
    run_here(["micromamba", "create", *options, *places, f"postgresql={NEXT_MAJOR}"])
    for name in _UNUSED_FOLDERS:
        if not (prefix / name).is_symlink():
            shutil.rmtree(prefix / name, ignore_errors=True)
    with tarfile.open(packed, "w") as archive:
        archive.add(prefix, _PREFIX, filter=lambda entry: None if entry.name.endswith(".a") else entry)
    return packed.read_bytes()


def _derived_name(repository: str, base: Recipe, script: str) -> str:
    """The tag changes with all that the image is made from."""
    tag = hashlib.sha256(f"{base.digest()} {script}".encode()).hexdigest()[:16]
    return own_name(f"{repository}:{tag}")


def _exists(name: str) -> bool:
    with open_engine() as engine:
        return bool(engine.images.list(name))


def _derive(name: str, base: str, script: str, archive: bytes = b"") -> None:
    """Make an image from `base`, in which the archive was unpacked and the script has run."""
    with open_engine(timeout=_TIMEOUT_SECONDS) as engine:
        command = engine.images.get(base).attrs["Config"]["Cmd"]
        container = engine.containers.create(base, ["sh", "-ec", script], network_mode="none")
        try:
            if archive:
                container.put_archive("/", archive)
            container.start()
            if container.wait()["StatusCode"] != 0:
                raise MachineError(f"`{script}` has failed in {base}: {container.logs().decode()}")
            repository, _, tag = name.rpartition(":")
            container.commit(repository, tag, conf={"Cmd": command})
        finally:
            container.remove(force=True, v=True)
