"""Every test has a step, and every file names the areas that `scripts/test --changed` runs for it."""

from __future__ import annotations

import configparser
import re
import subprocess

import pytest

from tests.conftest import ROOT
from tests.steps.__main__ import UsageError, choose, command_of
from tests.steps.changed import (
    AREA_OF_IMPORTER,
    AREAS_OF,
    AREAS_OF_SUBJECT,
    all_test_files,
    areas_of,
    touched_areas,
)
from tests.steps.table import AREAS, BASIC, GATE, SLOW_AREAS, SOAK, STEPS, is_within, runs_file

TESTS = all_test_files()


def names(steps) -> list[str]:
    return [step.name for step in steps]


@pytest.fixture(scope="module")
def files() -> list[str]:
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
    done = subprocess.run(listing, cwd=ROOT, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"this copy is no checkout: {done.stderr}")
    return [path for path in done.stdout.splitlines() if (ROOT / path).is_file()]


def test_every_test_is_in_one_area_and_every_slow_test_in_one_slow_area():
    # `unit` has the files of the area `properties`, and `sim-sample` those of `sim`.
    shared = {"unit", "sim-sample"}
    usual = [step for step in (*BASIC, *AREAS) if step.name not in shared]
    wrong = {}
    for path in TESTS:
        text, file = (ROOT / path).read_text(), path.removeprefix("tests/")
        has_slow = path != "tests/unit/test_steps.py" and "mark.slow" in text
        is_all_slow = re.search(r"^pytestmark = [^=]*?mark\.slow", text, re.MULTILINE)
        for steps, is_needed in ((usual, not is_all_slow), (SLOW_AREAS, has_slow)):
            found = names(step for step in steps if runs_file(step, file))
            if is_needed and len(found) != 1:
                wrong[path] = found
    assert wrong == {}, "give each one step in tests/steps/table.py"


def test_unit_and_properties_leave_out_no_unit_test():
    selections = [STEPS[name].tests[0].select for name in ("unit", "properties")]
    assert selections == [("-m", "not hypothesis"), ("-m", "hypothesis")]


@pytest.mark.parametrize("name", STEPS)
def test_a_step_names_only_tests_that_exist(name):
    for each in STEPS[name].tests:
        for path in (*each.paths.split(), *each.without.split()):
            file, _, function = path.partition("::")
            assert (ROOT / "tests" / file).exists()
            assert not function or f"def {function}(" in (ROOT / "tests" / file).read_text()


def test_every_file_names_its_areas(files):
    unknown = [path for path in files if not path.startswith("tests/") and areas_of(path, TESTS) is None]
    assert unknown == [], "add them to AREAS_OF in tests/steps/changed.py"


def test_the_table_of_paths_names_only_what_exists_and_every_area(files):
    assert [place for place in AREAS_OF if not any(is_within(path, place) for path in files)] == []
    specific = [areas for place, areas in AREAS_OF.items() if areas != AREAS_OF["pyproject.toml"]]
    assert set(" ".join(specific).split()) == set(names((*AREAS, *SLOW_AREAS, *SOAK)))


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("docs/architecture.md", ""),
        ("docs/storage/read-a-copy.md", "drbd"),
        ("h9s/gateway/web/main.js", "api web page-machines"),
        ("h9s/restic/deleted_module.py", "backups restore"),
        ("scripts/install", "machines upgrade arm64"),
        ("tests/lab/volumes/test_drbd.py", "drbd"),
        ("tests/web/locators.py", "web page-machines"),
        ("tests/kubernetes/chart/values.yaml", "kubernetes comparison"),
    ],
)
def test_a_change_touches_only_its_areas(path, expected):
    assert names(touched_areas([path], TESTS)) == expected.split()


@pytest.mark.parametrize(
    ("path", "area"),
    [
        ("stacks/deploying/deploy.py", "sync"),
        ("api/stacks/syncs.py", "sync"),
        ("compose/files.py", "sync"),
        ("programs/forked_job.py", "sync"),
        ("programs/worker_processes.py", "sync"),
        ("sync/unprivileged/deploying/owned_data.py", "controllers"),
        ("api/rules/syncs.py", "sync"),
        ("api/ingress/acme_dns.py", "ingress"),
        ("apiserver/auth/acme.py", "ingress"),
        ("api/machines/machine_names.py", "clones"),
        ("api/machines/upgrades.py", "upgrade"),
        ("api/volumes/snapshots.py", "backups"),
        ("api/images/image_pins.py", "images"),
        ("client/machines/maintenance_plans.py", "maintenance"),
        # Only the imports say so.
        ("client/objects/discovery.py", "sync"),
        ("api/ingress/auth_urls.py", "ingress"),
    ],
)
def test_a_module_in_a_shared_folder_touches_the_area_of_its_subject(path, area):
    assert (ROOT / "h9s" / path).exists()
    assert area in names(touched_areas([f"h9s/{path}"], TESTS))


def features():
    """Return each row of the architecture's table of features: its name, its paths and its areas."""
    section = (ROOT / "docs/architecture.md").read_text().partition("## Features")[2].partition("\n## ")[0]
    rows = []
    for line in section.splitlines():
        if line.startswith("| ") and not line.startswith("| feature"):
            name, _, shared, code, areas = line.strip("| ").split("|")
            paths = re.findall(r"`([\w/.]+)`", shared + code)
            rows.append(pytest.param(paths, re.findall(r"`(\S+)`", areas), id=name.strip()))
    return rows


@pytest.mark.parametrize(("paths", "areas"), features())
def test_each_file_of_a_feature_touches_the_first_area_that_the_architecture_names(paths, areas, files):
    assert set(areas) <= set(STEPS)
    for path in paths:
        modules = [file for file in files if is_within(file, f"h9s/{path}") and file.endswith(".py")]
        assert modules, path
        assert [module for module in modules if areas[0] not in (areas_of(module, TESTS) or ())] == []


def test_every_subject_of_the_api_is_in_the_table_of_features():
    for_every_kind = "advice custom_resources facts kinds kubernetes managed_fields manifests patch rules"
    folders = {path.parent.name for path in (ROOT / "h9s/api").glob("*/__init__.py")}
    listed = {path.split("/")[1] for row in features() for path in row.values[0] if path.startswith("api/")}
    assert folders - set(for_every_kind.split()) == listed


def test_subjects_and_importers_name_only_what_exists(files):
    modules = " ".join(path for path in files if path.startswith("h9s/"))
    assert [word for word in " ".join(AREAS_OF_SUBJECT).split() if word not in modules] == []
    assert [folder for folder in AREA_OF_IMPORTER if not (ROOT / folder).is_dir()] == []
    areas = " ".join((*AREAS_OF_SUBJECT.values(), *AREA_OF_IMPORTER.values())).split()
    assert set(areas) <= set(names((*AREAS, *SLOW_AREAS)))


@pytest.mark.parametrize(
    ("path", "user"),
    [
        ("tests/integration/apiserver/serving.py", "ingress"),
        ("tests/integration/cli/memory_apiserver.py", "network"),
        ("tests/kubernetes/tools.py", "fuzzing"),
        ("tests/lab/volumes/scenarios.py", "qemu"),
    ],
)
def test_a_helper_touches_the_areas_of_its_users_in_other_folders(path, user):
    assert user in names(touched_areas([path], TESTS))


def test_a_module_of_builders_touches_only_the_areas_of_its_users():
    touched = names(touched_areas(["tests/builders/ingress.py"], TESTS))
    assert "ingress" in touched
    assert "drbd" not in touched


def test_a_page_touches_the_areas_of_the_tests_that_read_it():
    readers = [
        (page, test)
        for test in TESTS
        if not is_within(test, "tests/unit")
        for page in re.findall(r'/ "(docs/[^"]+)"', (ROOT / test).read_text())
    ]
    assert readers
    for page, test in readers:
        assert set(names(touched_areas([test], TESTS))) <= set(names(touched_areas([page], TESTS))), page


def test_a_file_that_the_table_lacks_is_named(monkeypatch, capsys):
    monkeypatch.setattr("tests.steps.__main__.changed_files", {"old": ["h9s/toys/ball.py"]}.get)
    choose(["--changed", "--slow", "old"])
    assert capsys.readouterr().err == "h9s/toys/ball.py is not in tests/steps/changed.py, so all areas run\n"


@pytest.mark.parametrize("path", ["h9s/new_package/module.py", "tests/waiting.py", "pyproject.toml"])
def test_what_is_unknown_or_serves_all_touches_all(path):
    assert touched_areas([path], TESTS) == [*AREAS, *SLOW_AREAS, *SOAK]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("", BASIC),
        ("--ci", (*BASIC, *GATE)),
        ("--all", (*BASIC, *AREAS)),
        ("--slow", (*SLOW_AREAS, *SOAK)),
        ("slow soak", (*SLOW_AREAS, *SOAK)),
        ("--all web lint web", (STEPS["web"], STEPS["lint"])),
        ("robustness", (STEPS["formats"], STEPS["store"])),
    ],
)
def test_arguments_choose_the_steps(arguments, expected):
    assert names(choose(arguments.split())) == names(expected)


@pytest.mark.parametrize("slow", [[], ["--slow"]])
def test_slow_areas_of_a_change_run_if_asked_for_and_are_named_otherwise(slow, monkeypatch, capsys):
    monkeypatch.setattr("tests.steps.__main__.changed_files", {"old": ["h9s/restic/program.py"]}.get)
    assert names(choose(["--changed", "old", *slow])) == [*names(BASIC), "backups", *["restore"] * len(slow)]
    assert capsys.readouterr().err == ("" if slow else "--slow would add these areas: restore\n")


@pytest.mark.parametrize("arguments", ["--cl", "untis", "--changed no-such-branch", "--changed main web"])
def test_wrong_arguments_are_refused(arguments):
    with pytest.raises(UsageError):
        choose(arguments.split())


def test_only_slow_areas_run_slow_tests():
    assert names(step for step in STEPS.values() if "--slow" in command_of(step)) == names(SLOW_AREAS)


def test_tox_has_the_steps_of_all():
    tox = configparser.ConfigParser()
    tox.read(ROOT / "tox.ini")
    assert tox["tox"]["env_list"].split() == names(choose(["--all"]))
