"""One image for all operators: Debian's Python and PostgreSQL, Node.js, and pinned packages of PyPI and npm.

`python -m tests.kubernetes.operators.image` builds it, unless it is up to date, and prints its name.
That needs Docker, root and Debian 12 on x86-64. uv fetches the wheels, so a mirror of PyPI must also be named
in `UV_DEFAULT_INDEX`.
"""

from __future__ import annotations

import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import docker

from cluster.images.published import own_name
from cluster.slowness import scaled
from h9s.machine_parts.images.archive import write_root_archive
from h9s.machine_parts.images.busybox import find_busybox
from h9s.machine_parts.images.debian import debian_packages
from h9s.machine_parts.images.engine import open_engine
from h9s.machine_parts.images.recipes import Recipe
from tests.kubernetes import tools

IMAGE = own_name("operators:1")
PYTHON_PINS = Path(__file__).with_name("requirements.txt")
NODE_PINS = Path(__file__).with_name("pepr") / "packages.txt"

#: The charts of Pepr and Dask give only arguments. The other pods name their command.
_ENTRYPOINT = """\
#!/bin/sh
case $1 in
  *.js) exec node "$@" ;;
  *) exec kopf run -m dask_kubernetes.operator.controller "$@" ;;
esac
"""
_RECIPE = Recipe(
    entrypoint=["entrypoint"],
    command=["--all-namespaces"],
    packages=["python3", "postgresql-15", "libstdc++6", "libatomic1"],
    files={
        "usr/local/bin/entrypoint": _ENTRYPOINT,
        # The scripts that come with the packages name this machine's interpreter.
        **{
            f"usr/local/bin/{name}": f'#!/bin/sh\nexec python3 -m {name} "$@"\n'
            for name in ("dask", "kopf", "patroni")
        },
    },
    users={"postgres": 999, "operator": 1000, "pepr": 65532},
)
#: Half of Debian's bytes: PostgreSQL's compiler for long queries, and what only installation scripts need.
_UNUSED_PACKAGES = ("libllvm", "libz3", "libperl", "perl", "locales", "libc-l10n", "dpkg", "passwd")
#: Types, sources, and what only `pepr build` needs.
_UNUSED_FILES = ("*.c", "*.pyi", "*.ts", "*.map", "@esbuild", "@ts-morph", "eslint", "prettier", "typescript")
#: Pods cannot write bytecode. Importing these compiles what they need, in less time than compiling all.
_IMPORTS = """\
import dask.cli, dask_kubernetes.operator.controller, distributed.cli.dask_scheduler, kopf.cli
import distributed.cli.dask_worker, patroni.__main__, patroni.api, patroni.dcs.kubernetes, patroni.ha
from kubernetes.client import CoreV1Api
"""
_LABEL = "h9s.packages"


def ensure_image() -> None:
    """Build the image if it is missing, or was built from something else."""
    label = f"{_LABEL}={tools.digest(Path(__file__), Path(tools.__file__), PYTHON_PINS, NODE_PINS)}"
    with open_engine(timeout=round(scaled(300))) as engine:
        if engine.images.list(IMAGE, filters={"label": label}):
            return
        repository = own_name("operators-base")
        with tempfile.TemporaryDirectory() as folder:
            archive = Path(folder, "root.tar")
            _write_archive(archive)
            engine.api.import_image_from_file(str(archive), repository, "1", _RECIPE.changes())
        _compile(engine, f"{repository}:1", label)


def _write_archive(archive: Path) -> None:
    with ThreadPoolExecutor() as pool:
        python = pool.submit(tools.python_packages, PYTHON_PINS)
        node = pool.submit(tools.node_packages, NODE_PINS)
        with debian_packages() as debian, archive.open("wb") as file:
            used = [
                each for each in debian.fetch(_RECIPE.packages) if not each.name.startswith(_UNUSED_PACKAGES)
            ]
            write_root_archive(file, find_busybox(), ["sh"], _RECIPE, used)
        _append(archive, python.result(), "usr/local/lib/python3.11/dist-packages")
        _append(archive, tools.node_programs() / "node", "usr/local/bin/node")
        # Pepr unpacks its module there.
        _append(archive, node.result(), "app", owner=_RECIPE.users["pepr"])


def _append(archive: Path, source: Path, target: str, *, owner: int = 0) -> None:
    options = [f"--transform=s,^[^/]*,{target},S", f"--owner={owner}", "--group=0", "--mode=a+rX"]
    # uv links equal files, and the archive's format has no room for the long names of such links.
    options.append("--hard-dereference")
    options += [f"--exclude={pattern}" for pattern in _UNUSED_FILES]
    subprocess.run(["tar", "--append", "-f", archive, *options, source.name], cwd=source.parent, check=True)


def _compile(engine: docker.DockerClient, image: str, label: str) -> None:
    container = engine.containers.create(image, [_IMPORTS], entrypoint=["python3", "-c"], network_mode="none")
    try:
        container.start()
        assert container.wait()["StatusCode"] == 0, container.logs().decode()
        container.commit(*IMAGE.rsplit(":", 1), changes="\n".join([*_RECIPE.changes(), f"LABEL {label}"]))
    finally:
        container.remove(force=True)


if __name__ == "__main__":
    ensure_image()
    print(IMAGE)
