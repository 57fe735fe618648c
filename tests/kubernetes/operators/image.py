"""One image for all operators: Debian's Python and PostgreSQL, and the packages of requirements.txt.

`python -m tests.kubernetes.operators.image` builds it, unless it is up to date, and prints its name.
"""

from __future__ import annotations

import hashlib
import json
import tarfile
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import docker

from cluster.images.published import own_name
from h9s.local.images.engine import ensure_images, open_engine
from h9s.local.images.recipes import Recipe
from tests.kubernetes import tools

IMAGE = own_name("operators:1")

_REQUIREMENTS = Path(__file__).with_name("requirements.txt")
_BASE_IMAGE = own_name("operators-base:1")
_BASE = Recipe(
    command=["python3"],
    packages=["python3", "postgresql-15"],
    # The scripts that pip writes name this machine's interpreter.
    files={
        f"usr/local/bin/{name}": f'#!/bin/sh\nexec python3 -m {name} "$@"\n'
        for name in ("dask", "kopf", "patroni")
    },
    users={"postgres": 999, "operator": 1000},
)
_PACKAGES_PATH = "usr/local/lib/python3.11/dist-packages"
#: Pods cannot write bytecode. Importing these compiles what they need, in less time than compiling all.
_IMPORTS = """\
import dask.cli, dask_kubernetes.operator.controller, distributed.cli.dask_scheduler, kopf.cli
import distributed.cli.dask_worker, patroni.__main__, patroni.api, patroni.dcs.kubernetes, patroni.ha
from kubernetes.client import CoreV1Api
"""
#: Dask's chart gives only arguments. The other pods name their command.
_SETTINGS = [
    f"ENTRYPOINT {json.dumps(['kopf', 'run', '-m', 'dask_kubernetes.operator.controller'])}",
    'CMD ["--all-namespaces"]',
]
_LABEL = "h9s.packages"


def dask_chart() -> Path:
    """The chart of Dask's operator, as its wheel has it."""
    packages = tools.python_packages(_REQUIREMENTS)
    return packages / "dask_kubernetes/operator/deployment/helm/dask-kubernetes-operator"


def ensure_image() -> None:
    """Build the image if it is missing, or was built from something else."""
    inputs = [_BASE.digest(), _REQUIREMENTS.read_text(), _IMPORTS, _SETTINGS]
    digest = hashlib.sha256(json.dumps(inputs).encode()).hexdigest()[:16]
    with open_engine(timeout=300) as engine:
        if engine.images.list(IMAGE, filters={"label": f"{_LABEL}={digest}"}):
            return
        with ThreadPoolExecutor(1) as pool:
            base = pool.submit(ensure_images, {_BASE_IMAGE: _BASE})
            packages = tools.python_packages(_REQUIREMENTS)
            base.result()
        _add_packages(engine, packages, digest)


def _add_packages(engine: docker.DockerClient, packages: Path, digest: str) -> None:
    container = engine.containers.create(_BASE_IMAGE, ["python3", "-c", _IMPORTS], network_mode="none")
    try:
        with tempfile.TemporaryFile() as file:
            with tarfile.open(fileobj=file, mode="w") as archive:
                archive.add(packages, _PACKAGES_PATH, filter=_readable_by_all)
            file.seek(0)
            container.put_archive("/", file)
        container.start()
        assert container.wait()["StatusCode"] == 0, container.logs().decode()
        repository, _, tag = IMAGE.rpartition(":")
        container.commit(repository, tag, changes="\n".join([*_SETTINGS, f"LABEL {_LABEL}={digest}"]))
    finally:
        container.remove(force=True)


def _readable_by_all(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid, entry.gid, entry.mode = 0, 0, 0o755
    return entry


if __name__ == "__main__":
    ensure_image()
    print(IMAGE)
