"""The modules that programs outside this checkout import or run keep their paths and their names."""

import ast
import importlib
import importlib.util
import tomllib

import pytest

from tests.conftest import ROOT
from tests.releases import RELEASES, unpack_release

#: The first commit, b0d66e36, is older than the promise.
KEPT_RELEASES = [release for release in RELEASES if release.feature_level > 1]

#: What `h9s.client` exports, by the module that defines it.
CLIENT_NAMES = {
    "batching": ["BatchingClient"],
    "client": ["Client"],
    "election": ["LeaderElection", "LeaseTimings"],
    "events": ["EventRecorder"],
    "informer": ["Informer"],
    "joining": ["join"],
    "results": ["EventType", "Listing", "WatchBatch", "WatchEvent"],
    "retry": ["Backoff", "RetryPolicy"],
    "work_queue": ["WorkQueue"],
}

#: Modules that are run with `python -m` or by their path, and who may still do so after an upgrade.
PROGRAMS = {
    "h9s.machine.installation": "people, and the upgrade of an earlier release",
    "h9s.machine.controller.__main__": "the supervisor",
    "h9s.kubelet.replication.fencing": "DRBD, through a file that an earlier howbelet wrote",
    "h9s.kubelet.replication.handler": "DRBD, through a file that an earlier howbelet wrote",
}


@pytest.fixture(scope="module", params=KEPT_RELEASES, ids=lambda release: release.commit)
def released(request, tmp_path_factory):
    """The folder with the source of a release."""
    folder = tmp_path_factory.mktemp("release")
    unpack_release(request.param.commit, folder)
    return folder


def public_names(path):
    """Return the classes, functions and constants that a module defines, without the private ones."""
    names = set()
    for statement in ast.parse(path.read_text()).body:
        if isinstance(statement, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            names.add(statement.name)
        elif isinstance(statement, ast.Assign):
            names.update(each.id for each in statement.targets if isinstance(each, ast.Name))
        elif isinstance(statement, ast.AnnAssign) and isinstance(statement.target, ast.Name):
            names.add(statement.target.id)
    return {name for name in names if not name.startswith("_")}


def missing_from(module, names):
    imported = importlib.import_module(module)
    return sorted(name for name in names if not hasattr(imported, name))


@pytest.mark.parametrize(("module", "names"), CLIENT_NAMES.items())
def test_the_names_of_the_client_are_also_in_their_own_modules(module, names):
    package = importlib.import_module("h9s.client")
    for name in names:
        assert getattr(importlib.import_module(f"h9s.client.{module}"), name) is getattr(package, name)


def test_every_name_of_the_client_has_its_module_in_the_table():
    listed = {name for names in CLIENT_NAMES.values() for name in names}
    assert set(importlib.import_module("h9s.client").__all__) == {*listed, "operations"}


@pytest.mark.parametrize("module", ["h9s.clock", "h9s.config", "h9s.errors", "h9s.client.operations"])
def test_a_module_of_the_python_api_has_all_its_released_names(released, module):
    names = public_names(released / f"{module.replace('.', '/')}.py")
    assert names
    assert missing_from(module, names) == []


def test_every_released_message_is_in_the_same_generated_module(released):
    stubs = sorted((released / "h9s" / "_pb").glob("*_pb2.pyi"))
    assert stubs
    for stub in stubs:
        # Names that begin with "Global___" are aliases that only the type checker sees.
        names = {name for name in public_names(stub) if not name.startswith("Global___")}
        assert missing_from(f"h9s._pb.{stub.stem}", names) == [], stub.stem


def test_every_released_command_still_runs_the_same_module(released):
    def commands(folder):
        return tomllib.loads((folder / "pyproject.toml").read_text())["project"]["scripts"]

    assert commands(released).items() <= commands(ROOT).items()


@pytest.mark.parametrize("module", PROGRAMS)
def test_a_program_that_others_start_keeps_its_module(module):
    assert importlib.util.find_spec(module), f"it is started by {PROGRAMS[module]}"
    assert 'if __name__ == "__main__":' in (ROOT / f"{module.replace('.', '/')}.py").read_text()


def test_the_launchers_of_an_installed_release_find_the_repair():
    assert callable(importlib.import_module("h9s.machine.repair").main)
