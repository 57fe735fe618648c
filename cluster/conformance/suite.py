"""Finds the suite, and keeps its programs, images and the names of its tests in a cache."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from cluster.kubernetes_apiserver import install_packages, missing_packages
from cluster.lab.engines import new_image_cache
from cluster.lab.layout import ROOT
from cluster.lab.lifecycle import require_root
from cluster.lab.machines import kill_marked_processes
from h9s import pki
from h9s.errors import H9sError, UsageError
from h9s.machine_parts.images.busybox import is_static_elf

CHECKOUT = Path(__file__).resolve().parents[2]
_ARCHIVE = "kubernetes-1.20.*.tar.xz"
_MAKE_IMAGES = "make-images"
HOW_TO_BUILD = """\
To build one on Debian 12 (a quarter of an hour):

1. Get the source with `apt-get source kubernetes`. Replace its `vendor/github.com/modern-go/reflect2` with
   that of the package `golang-github-modern-go-reflect2-dev`, and generate `test/e2e/generated/bindata.go`.
2. In a GOPATH, with `GO111MODULE=off CGO_ENABLED=0`: `go test -c -o bin/e2e.test ./test/e2e` and
   `go build -o bin/kubectl ./cmd/kubectl`. Pack `bin/` as `kubernetes-1.20.2.tar.xz`.
3. Put a program `make-images` beside the archive. It gets the folder of the unpacked archive, and has to
   build or load the images of `e2e.test --list-images` into the engine at `$DOCKER_HOST`, which has no
   network. Their sources are in `test/images`.
"""
#: What make-images needs: Debian's package for each program.
_PACKAGES = {"xz": "xz-utils", "debootstrap": "debootstrap", "etcd": "etcd-server"}
#: Busybox's web server, as the first process of a container, ignores SIGTERM. The real servers end at once.
_ENDS_AT_ONCE = "STOPSIGNAL SIGKILL"
#: Tests make a pod unready by moving its page away.
_APACHE = f"RUN mkdir -p /usr/local/apache2 && ln -s /www /usr/local/apache2/htdocs\n{_ENDS_AT_ONCE}"
#: What the published images have, and those made from Debian's packages lack: lines of a Dockerfile.
_ADDITIONS = {
    "k8s.gcr.io/e2e-test-images/agnhost:2.21": "COPY localhost.crt localhost.key /",
    "httpd:2.4.38-alpine": _APACHE,
    "httpd:2.4.39-alpine": _APACHE,
    "nginx:1.14-alpine": _ENDS_AT_ONCE,
    "nginx:1.15-alpine": _ENDS_AT_ONCE,
}


class SuiteError(H9sError):
    """The suite could not be prepared; the message has the output of the program that failed."""


@dataclass(frozen=True)
class Suite:
    """The suite in the cache."""

    folder: Path

    @property
    def programs(self) -> Path:
        """The folder of e2e.test and kubectl."""
        return self.folder / "bin"

    @property
    def image_cache(self) -> Path:
        """The images, for the engines of a laboratory."""
        return self.folder / "images"

    @property
    def tests_file(self) -> Path:
        """The names of the tests. Written last: a cache without it is incomplete."""
        return self.folder / "tests.txt"

    def tests(self) -> list[str]:
        """Return the names of all conformance tests, sorted."""
        return self.tests_file.read_text().splitlines()


def find_archive(source: Path) -> Path | None:
    """Return the archive of the suite in a folder; None if the folder has no complete suite."""
    return max(source.glob(_ARCHIVE), default=None) if (source / _MAKE_IMAGES).is_file() else None


def prepare_suite(source: Path) -> Suite:
    """Unpack the suite and make its images, unless the cache has them. Only reads `source`.

    The images have public names, so they never enter this machine's own engine. Raises H9sError.
    """
    archive = find_archive(source)
    if archive is None:
        raise UsageError(
            f"{source} has no conformance suite ({_ARCHIVE} and {_MAKE_IMAGES}). "
            f"Name its folder with --suite or H9S_CONFORMANCE.\n\n{HOW_TO_BUILD}"
        )
    require_root()
    with archive.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256")
    digest.update((source / _MAKE_IMAGES).read_bytes() + repr(_ADDITIONS).encode())
    cache = ROOT / "conformance"
    suite = Suite(cache / digest.hexdigest()[:16])
    cache.mkdir(parents=True, exist_ok=True)
    with cache.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not suite.tests_file.exists():
            # The engine of an attempt that was killed may still run.
            for scratch in cache.glob("*/new"):
                kill_marked_processes(scratch)
            shutil.rmtree(cache)
            suite.folder.mkdir(parents=True)
            _install_packages()
            _run("tar", "-xJf", archive, "-C", suite.folder)
            _make_images(source, suite)
            suite.tests_file.write_text("".join(f"{name}\n" for name in _list_tests(suite)))
    return suite


def _install_packages() -> None:
    missing = missing_packages(_PACKAGES)
    busybox = Path("/bin/busybox")
    if not busybox.exists() or not is_static_elf(busybox.read_bytes()):
        missing.append("busybox-static")
    install_packages(missing)


def _make_images(source: Path, suite: Suite) -> None:
    with new_image_cache(suite.image_cache) as address, tempfile.TemporaryDirectory() as scratch:
        engine = {"DOCKER_HOST": address, "DOCKER_CONTEXT": "", "DOCKER_BUILDKIT": "0"}
        _run(source.resolve() / _MAKE_IMAGES, suite.folder, environment=engine)
        context = Path(scratch)
        pki.create_ca("localhost").save(context / "localhost.crt", context / "localhost.key")
        for image, lines in _ADDITIONS.items():
            (context / "Dockerfile").write_text(f"FROM {image}\n{lines}\n")
            _run("docker", "build", f"--tag={image}", context, environment=engine)


def _list_tests(suite: Suite) -> list[str]:
    with tempfile.TemporaryDirectory() as reports:
        options = ["--ginkgo.dryRun", r"--ginkgo.focus=\[Conformance\]", f"--report-dir={reports}"]
        _run("unshare", "--net", suite.programs / "e2e.test", f"--kubeconfig={os.devnull}", *options)
        cases = ElementTree.parse(Path(reports) / "junit_01.xml").iter("testcase")
    return sorted(case.attrib["name"] for case in cases if case.find("skipped") is None)


def _run(*command: str | Path, environment: Mapping[str, str] | None = None) -> None:
    try:
        subprocess.run(
            command,
            env={**os.environ, **(environment or {})},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
            check=True,
        )
    except OSError as error:
        raise SuiteError(f"cannot run {command[0]}: {error.strerror}") from error
    except subprocess.CalledProcessError as error:
        words = " ".join(map(str, command))
        raise SuiteError(f"{words}: exit code {error.returncode}:\n{error.stdout[-2000:]}") from error
