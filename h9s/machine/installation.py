"""Installs versions of h9s beside each other, for all users of this machine, and switches between them.

`python3 -m h9s.machine.installation` installs the checkout or the wheel that it is imported from. It needs
nothing but Python.
"""

from __future__ import annotations

import argparse
import configparser
import hashlib
import os
import re
import shutil
import sys
import sysconfig
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from importlib.metadata import Distribution, distributions
from importlib.util import find_spec
from itertools import chain, count
from pathlib import Path
from subprocess import STDOUT
from tempfile import TemporaryDirectory
from typing import IO
from zipfile import BadZipFile, ZipFile

from h9s import git_commit
from h9s.errors import H9sError, RefusedError, UsageError
from h9s.files.durable import replace_link
from h9s.machine.launchers import DIGEST_FILE, is_for_this_python, kept_wheel, write_launchers
from h9s.machine.libraries import FOLDER, Libraries, versions_in
from h9s.programs.runner import run_blocking

#: The checkout or the wheel that contains this module.
_OWN_SOURCE = Path(__file__).parents[2]
_NOT_SOURCE = shutil.ignore_patterns(".*", "__pycache__", "*.egg-info", "build")
#: A file in the folder of a version. It lists the packages that the user had added to an earlier version, and
#: that pip failed to install into this one.
MISSING_FILE = "h9s-missing-packages"
OLDEST_PYTHON = (3, 11)
#: For later versions of Python, some of the libraries that h9s needs have no wheels yet.
NEWEST_PYTHON = (3, 14)
_TOO_NEW = (
    "Not all libraries of h9s have wheels for this Python. Install python{0}.{1}-venv, and use "
    "python{0}.{1}: set it in $PYTHON for scripts/install, or with --python for `h9s repair`"
).format(*NEWEST_PYTHON)
_NO_NETWORK = (
    "pip also reports a conflict if it cannot find a package. Without a network, get the libraries with `h9s "
    "bundle` on another computer. Give the archive to `h9s setup --bundle`, or unpack it and add "
    "--find-links FOLDER; PIP_NO_INDEX=1 keeps pip from contacting an index"
)


class InstallationError(H9sError):
    """A run of pip has failed. The message has the end of its output."""


@dataclass(frozen=True)
class Wheel:
    """A wheel of h9s. `programs` are the commands that it installs, with their entry points."""

    path: Path
    version: str
    digest: str
    programs: Mapping[str, str]
    #: The versions of libraries that h9s asks for, as a constraints file for pip. It may be empty.
    constraints: bytes
    #: Whether this version has `h9s.machine.repair`, which its launchers need.
    can_repair: bool
    #: The files of its libraries. Versions up to 0.4.0 name none.
    libraries: Libraries | None = None

    @classmethod
    def read(cls, path: Path, *, file: IO[bytes] | None = None) -> Wheel:
        """Read the version and the programs of a wheel, from `file` if it is not at `path` itself. Raises
        UsageError if it is no wheel of h9s."""
        try:
            with ZipFile(file or path) as archive:
                names = archive.namelist()
                (metadata,) = (name.partition("/")[0] for name in names if name.endswith(".dist-info/RECORD"))
                distribution, _, version = metadata.removesuffix(".dist-info").partition("-")
                if distribution != "h9s":
                    raise UsageError(f"{path} contains {distribution}, not h9s")
                constraints = "h9s/constraints.txt"
                return cls(
                    path,
                    version,
                    # Hash RECORD, the list of the files' hashes. Two builds of the same source have the same
                    # RECORD, but not always the same wheel.
                    digest=hashlib.sha256(archive.read(f"{metadata}/RECORD")).hexdigest(),
                    programs=_programs(archive.read(f"{metadata}/entry_points.txt").decode()),
                    constraints=archive.read(constraints) if constraints in names else b"",
                    can_repair="h9s/machine/repair.py" in names,
                    libraries=Libraries.of(archive),
                )
        except (BadZipFile, KeyError, ValueError) as error:
            raise UsageError(f"{path} is not a wheel of h9s: {error}") from error


def update_launchers(folder: Path) -> None:
    """Give the version in this folder its launchers, unless it is too old for them. Raises OSError,
    UsageError."""
    if (wheel := Wheel.read(kept_wheel(folder))).can_repair:
        write_launchers(folder, wheel.programs)


def missing_packages(folder: Path) -> list[str]:
    """Return the packages that the user had added, and that the version in this folder did not get."""
    path = folder / MISSING_FILE
    return sorted({*path.read_text().split()} - _packages(folder).keys()) if path.exists() else []


@dataclass(frozen=True)
class Installation:
    """All versions on this machine. Each is a virtual environment in `folder`; the link `current` leads to
    the one in use, and `bin` has a link for each program.

    `pip` is a Python that has pip 22.3 or newer. By default, a temporary virtual environment is used.
    """

    folder: Path = Path("/opt/h9s")
    bin: Path = Path("/usr/local/bin")
    pip: str = ""

    @property
    def current(self) -> str | None:
        """The version in use."""
        link = self.folder / "current"
        return os.readlink(link) if link.is_symlink() else None

    @property
    def versions(self) -> list[str]:
        """The versions that are installed completely."""
        return sorted(
            path.parent.name for path in self.folder.glob(f"*/{DIGEST_FILE}") if path.parent.name != "current"
        )

    def paths(self) -> list[Path]:
        """Return everything that installations have created: the folder, and the links to it."""
        links = [path for path in sorted(self.bin.glob("*")) if self._is_own(path)]
        return [*links, *([self.folder] if self.folder.exists() else [])]

    def remove(self) -> None:
        """Remove all versions."""
        for path in self.paths():
            if path.is_symlink():
                path.unlink()
            else:
                shutil.rmtree(path)

    def install(self, source: str, *, find_links: Sequence[str] = ()) -> str:
        """Install a version beside the others; return its name for `switch`.

        `source` is a wheel, a directory with the source, the URL of a git repository, or a version that pip
        finds. A version that is there is never changed: if it does not work with this Python, it is installed
        again under another name. A new one shares packages with the one in use, and gets those that the user
        has added. Raises UsageError, and InstallationError if pip fails.
        """
        self._check_machine()
        with TemporaryDirectory(prefix="h9s-installation-") as scratch:
            pip = Pip(Path(scratch), find_links, self.pip)
            wheel = Wheel.read(pip.build(source))
            self._check_programs(wheel.programs)
            same = [self.folder / name for name in self.versions if self._digest(name) == wheel.digest]
            for folder in same:
                if is_for_this_python(folder) and _works(folder):
                    return folder.name
            folder = self.folder / self._free_name(wheel)
            before = self.folder / (self.current or folder.name)
            # If the version in use is this same wheel, it is broken, so take no packages from it. Passing the
            # new folder itself means that nothing is shared.
            pip.install(wheel, folder, shared=folder if before in same else before)
            # Keep the wheel. Repairs need it, and `h9s upgrade --all` gives it to other machines.
            shutil.copy(wheel.path, folder)
            update_launchers(folder)
            for package in sorted(_added_packages(before) - _packages(folder).keys()):
                try:
                    pip.add(wheel, folder, [package])
                except InstallationError as error:
                    # An added package, such as a DNS provider's, must not block the installation. `h9s
                    # doctor` reports that it is missing.
                    print(f"warning: {package}, which you had added, is missing: {error}", file=sys.stderr)
                    with (folder / MISSING_FILE).open("a") as file:
                        print(package, file=file)
            # This file comes last, because it marks the version as completely installed.
            (folder / DIGEST_FILE).write_text(wheel.digest)
        return folder.name

    def add_packages(self, name: str, packages: Sequence[str], *, find_links: Sequence[str] = ()) -> None:
        """Install further packages into a version. Raises InstallationError."""
        if packages:
            with TemporaryDirectory(prefix="h9s-installation-") as scratch:
                wheel = Wheel.read(kept_wheel(self.folder / name))
                Pip(Path(scratch), find_links, self.pip).add(wheel, self.folder / name, packages)

    def usable(self, name: str, *, find_links: Sequence[str] = ()) -> str:
        """Return the name of an installed version, after installing it again if it is for another Python and
        does not work any more. Raises InstallationError."""
        folder = self.folder / name
        if is_for_this_python(folder) or _works(folder):
            return name
        return self.install(str(kept_wheel(folder)), find_links=find_links)

    def require_no_skipped_release(self, name: str) -> None:
        """Raise RefusedError if an installed version says that a switch to it would skip a release."""
        folder = self.folder / name
        # Versions up to 0.4.0 have no such command, and follow any release.
        can_tell = any(folder.glob("lib/python*/site-packages/h9s/machine/commands/check_releases.py"))
        if not can_tell or self.current in (None, name):
            return
        done = run_blocking([str(folder / "bin/h9s"), "check-releases"], env=_environment())
        if done.code:
            reason = done.errors.strip().removeprefix("error: ")
            raise RefusedError(f"h9s {self.current} stays in use: {reason}")

    def switch(self, name: str) -> None:
        """Use an installed version from now on. Processes that run are not restarted. Raises UsageError."""
        if name not in self.versions:
            raise UsageError(
                f"{self.folder} has no version {name}; it has {', '.join(self.versions) or 'none'}"
            )
        (entry_points,) = (self.folder / name).glob(
            "lib/python*/site-packages/h9s-*.dist-info/entry_points.txt"
        )
        programs = _programs(entry_points.read_text())
        self._check_programs(programs)
        replace_link(self.folder / "current", name)
        self.bin.mkdir(parents=True, exist_ok=True)
        for program in programs:
            replace_link(self.bin / program, f"{self.folder}/current/bin/{program}")
        for path in self.paths():
            if path.is_symlink() and path.name not in programs:
                path.unlink()

    def _check_machine(self) -> None:
        for folder in (self.folder, self.bin):
            existing = next(path for path in (folder, *folder.parents) if path.exists())
            if not os.access(existing, os.W_OK):
                raise UsageError(
                    f"this user is not allowed to write to {existing}: run this as root, or install h9s only "
                    "for yourself, with pipx or in a virtual environment"
                )
        if find_spec("ensurepip") is None or find_spec("venv") is None:
            raise UsageError(
                f"{sys.executable} cannot create virtual environments: apt-get install python3-venv"
            )

    def _check_programs(self, programs: Iterable[str]) -> None:
        """Raise UsageError if a link would replace something else."""
        for program in sorted(programs):
            path = self.bin / program
            if os.path.lexists(path) and not self._is_own(path):
                raise UsageError(f"{path} exists, and is not from this installation: remove it first")

    def _is_own(self, path: Path) -> bool:
        return path.is_symlink() and Path(os.readlink(path)).is_relative_to(self.folder)

    def _free_name(self, wheel: Wheel) -> str:
        """Return a folder name for the wheel: its version, with a suffix if that name is taken. An installed
        version is never replaced, because running processes may use it."""
        build = f"{wheel.version}-{wheel.digest[:8]}"
        names = chain((wheel.version, build), (f"{build}-{number}" for number in count(2)))
        return next(name for name in names if not self._digest(name))

    def _digest(self, name: str) -> str:
        """Return the digest of an installed version; "" if it is not there or not complete."""
        try:
            return (self.folder / name / DIGEST_FILE).read_text()
        except FileNotFoundError:
            return ""


class Pip:
    """Runs pip from outside the environment that it installs into, so that the environment needs no pip. Its
    methods raise InstallationError.

    `scratch` is a directory for its files. `python` is one that has pip, or "" for that of a new virtual
    environment.
    """

    def __init__(self, scratch: Path, find_links: Sequence[str], python: str) -> None:
        self._scratch = scratch
        self._options = [f"--find-links={Path(folder).absolute()}" for folder in find_links]
        self._python = python

    def build(self, source: str) -> Path:
        """Build the wheel of a source, unless it is one."""
        path = Path(source).expanduser()
        if path.is_file():
            return path
        if path.is_dir():
            if not (path / "pyproject.toml").exists():
                raise UsageError(f"{path} does not contain the source of h9s: pyproject.toml is missing")
            # Building writes files beside the source, and may take up old ones.
            source = str(shutil.copytree(path, self._scratch / "source", ignore=_NOT_SOURCE))
            if (path / "h9s/git_commit.py").exists():
                git_commit.record(path / "h9s", Path(source, "h9s"))
        else:
            source = _url(source)
        wheels = self._scratch / "wheels"
        self._run("wheel", "--no-deps", f"--wheel-dir={wheels}", source)
        (wheel,) = wheels.iterdir()
        return wheel

    def install(self, wheel: Wheel, folder: Path, *, shared: Path) -> None:
        """Create a virtual environment with the wheel and all that it needs. The packages of the environment
        `shared` are reused, so only the others are downloaded."""
        try:
            _run([sys.executable, "-m", "venv", "--clear", "--without-pip", str(folder)])
            _link_packages(shared, folder)
            if wheel.libraries is None:
                self.add(wheel, folder, [str(wheel.path)])
            else:
                self._install_by_hashes(wheel, wheel.libraries, folder)
        except BaseException:
            shutil.rmtree(folder, ignore_errors=True)
            raise

    def _install_by_hashes(self, wheel: Wheel, libraries: Libraries, folder: Path) -> None:
        """Install h9s, and exactly the files that it names. Nothing else is downloaded."""
        install = (
            f"--python={folder}/bin/python",
            "install",
            "--compile",
            "--no-deps",
            "--only-binary=:all:",
        )
        self._run(*install, *self._by_hashes(libraries.wheels))
        # A library that publishes only its source has no wheel with a known hash. Its wheel may be in a
        # folder of the user's, or the library may be shared with the version before. If not, build it.
        sources = [f"{name}=={version}" for name, version in versions_in(libraries.sources)]
        local = (*install, "--no-index", str(wheel.path), *sources)
        try:
            self._run(*local)
        except InstallationError:
            built = self._scratch / "built"
            self.build_sources(libraries, built)
            self._run(*local, f"--find-links={built}")

    def build_sources(self, libraries: Libraries, folder: Path) -> None:
        """Build wheels into a folder for the libraries that publish none."""
        # By itself, pip would download the newest setuptools for this, without a hash.
        tools = self._scratch / "build-tools"
        self._run("install", "--no-deps", f"--target={tools}", *self._by_hashes(libraries.build))
        options = ("--no-deps", "--use-pep517", "--no-build-isolation", f"--wheel-dir={folder}")
        self._run("wheel", *options, *self._by_hashes(libraries.sources), python_path=tools)

    def download(self, requirements: str, folder: Path, *options: str) -> None:
        """Download wheels into a folder. `requirements` has their hashes, and `options` say for which Python
        and platform they are."""
        only_wheels = ("--no-deps", "--only-binary=:all:", f"--dest={folder}")
        self._run("download", *only_wheels, *options, *self._by_hashes(requirements))

    def _by_hashes(self, requirements: str) -> tuple[str, ...]:
        """Return the options with which the next run of pip accepts only these files."""
        path = self._scratch / "requirements.txt"
        path.write_text(requirements, encoding="utf-8")
        return "--require-hashes", f"--requirement={path}"

    def add(self, wheel: Wheel, folder: Path, packages: Sequence[str]) -> None:
        """Install packages into a virtual environment, with the versions of libraries that `wheel` names."""
        constraints = self._scratch / "constraints.txt"
        constraints.write_bytes(wheel.constraints)
        options = ("--compile", f"--constraint={constraints}")
        self._run(f"--python={folder}/bin/python", "install", *options, *packages)

    def _run(self, *arguments: str, python_path: Path | None = None) -> None:
        if not self._python:
            _create_pip_environment(self._scratch / "pip")
            self._python = f"{self._scratch}/pip/bin/python"
        hint = _NO_NETWORK if sys.version_info[:2] <= NEWEST_PYTHON else f"{_NO_NETWORK}\n{_TOO_NEW}"
        _run([self._python, "-m", "pip", *arguments, *self._options], hint=hint, python_path=python_path)


def _create_pip_environment(folder: Path) -> None:
    """Create a virtual environment with Python's own pip. Unpacking pip's wheel is seconds faster than
    `ensurepip`, which is used only if the wheel is not found."""
    place = sysconfig.get_config_var("WHEEL_PKG_DIR") or f"{sysconfig.get_path('stdlib')}/ensurepip/_bundled"
    wheels = list(Path(place).glob("pip-*.whl"))
    if len(wheels) != 1:
        _run([sys.executable, "-m", "venv", str(folder)])
        return
    _run([sys.executable, "-m", "venv", "--without-pip", str(folder)])
    (packages,) = folder.glob("lib/python*/site-packages")
    shutil.unpack_archive(wheels[0], packages, "zip")


def _link_packages(source: Path, destination: Path) -> None:
    """Give a new virtual environment the packages of another one, except h9s. Both can have the same files,
    because pip replaces files and never writes into them."""
    (packages,) = destination.glob("lib/python*/site-packages")
    found = source / packages.relative_to(destination)
    if source != destination and found.is_dir():
        own = shutil.ignore_patterns("h9s*")
        shutil.copytree(found, packages, ignore=own, copy_function=os.link, dirs_exist_ok=True)


def _packages(folder: Path) -> dict[str, Distribution]:
    """Return the packages of a virtual environment by name. Its Python need not exist."""
    found = distributions(path=[str(path) for path in folder.glob("lib/python*/site-packages")])
    return {re.sub(r"[-_.]+", "-", each.name).lower(): each for each in found if each.read_text("METADATA")}


def _added_packages(folder: Path) -> set[str]:
    """Return the packages that somebody has asked pip for: by name, or as an extra of Lexicon, the library
    for DNS providers. Those that this version failed to get count too."""
    packages = _packages(folder)
    added = {name for name, each in packages.items() if each.read_text("REQUESTED") is not None}
    # pip also counts h9s' own libraries as asked for. The build tools are here only if somebody added them.
    for file in ("wheels.txt", "sources.txt"):
        for path in folder.glob(f"lib/python*/site-packages/{FOLDER}/{file}"):
            added -= {name for name, _ in versions_in(path.read_text(encoding="utf-8"))}
    # pip does not record which extras it was asked for.
    if lexicon := packages.get("dns-lexicon"):
        added |= {re.split(r"[^\w-]", each)[0] for each in lexicon.requires or () if "extra ==" in each}
    return (added & packages.keys()) | {*missing_packages(folder)}


def _run(command: Sequence[str], *, hint: str = "", python_path: Path | None = None) -> None:
    variables = _environment() | ({"PYTHONPATH": str(python_path)} if python_path else {})
    done = run_blocking(command, env=variables, stderr=STDOUT)
    if done.code:
        end = "\n".join(done.output.strip().splitlines()[-10:])
        raise InstallationError(f"{' '.join(command)} failed:\n{end}\n{hint}".rstrip())


def _environment() -> dict[str, str]:
    """Return this process's environment without PYTHONPATH. Otherwise pip would take a wheel that this module
    is imported from for an installed h9s."""
    return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}


def _url(source: str) -> str:
    """Return a version, or the URL of a git repository or a wheel, as pip wants it. Raises UsageError."""
    if source.startswith("git+") or re.match(r"https?://.*\.whl$", source):
        return source
    if re.fullmatch(r"\d[\w.+!-]*", source):
        return f"h9s=={source}"
    if "://" in source:
        return f"git+{source}"
    if found := re.fullmatch(r"([\w.-]+@[\w.-]+):(.+)", source):
        return f"git+ssh://{found[1]}/{found[2]}"
    raise UsageError(f"{source} is not a wheel, a directory, a version or the URL of a git repository")


def _programs(entry_points: str) -> dict[str, str]:
    parser = configparser.ConfigParser(delimiters="=")
    parser.read_string(entry_points)
    return dict(parser["console_scripts"])


def _works(folder: Path) -> bool:
    """Return whether the programs run. An upgrade of the system may have removed their Python."""
    command = [str(folder / "bin/howbectl"), "--help"]
    try:
        return run_blocking(command, env=_environment()).code == 0
    except OSError:
        return False


def main() -> int:
    """Install a version and switch to it; return the exit code."""
    parser = argparse.ArgumentParser(
        prog="scripts/install",
        description="Install h9s for all users of this machine, or another version of it.",
    )
    parser.add_argument(
        "source",
        nargs="?",
        default=str(_OWN_SOURCE),
        metavar="WHEEL|GIT-URL|DIR",
        help="what to install (default: %(default)s)",
    )
    parser.add_argument(
        "--find-links", action="append", default=[], metavar="DIR", help="a folder of wheels for pip"
    )
    arguments = parser.parse_args()
    # Other users read and run these files.
    os.umask(0o022)
    installation = Installation()
    print(f"installing h9s from {arguments.source} ...", flush=True)
    try:
        name = installation.install(arguments.source, find_links=arguments.find_links)
        installation.require_no_skipped_release(name)
        installation.switch(name)
    except H9sError as error:
        print(f"error: {error.message}", file=sys.stderr)
        return error.exit_code
    print(f"h9s {name} is installed: `h9s --help` lists its commands")
    return 0


if __name__ == "__main__":
    sys.exit(main())
