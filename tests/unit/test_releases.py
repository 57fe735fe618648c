"""The tests of upgrades take the last release as the previous version, whenever a new one comes."""

from __future__ import annotations

import re
import subprocess

import pytest

from h9s.api.cluster.releases import PREVIOUS_LEVEL, PREVIOUS_VERSION, is_too_old
from tests.conftest import ROOT
from tests.releases import LAST_RELEASE, RELEASES, python_of, reported_version, unpack_release

#: A released version's heading has its date. Those before 0.4.0 have only the number.
_RELEASED = re.compile(r"(\d+\.\d+\.\d+) \(\d{4}-\d\d-\d\d\)|(0\.[123]\.0)")


def missing_versions(changelog: str, known: set[str]) -> list[str]:
    """Return the released versions of a changelog that are not known. The first entry need not be: a commit
    cannot name itself, so the table gets a release when the entry for the next one is begun."""
    headings = re.findall(r"^## (.*)", changelog, re.MULTILINE)[1:]
    matches = [_RELEASED.fullmatch(heading) for heading in headings]
    versions = [match[1] or match[2] for match in matches if match]
    assert len(versions) == len(headings), "only the first entry may lack a version and a date"
    return [version for version in versions if version not in known]


def test_the_table_has_every_release_of_the_changelog():
    changelog = (ROOT / "CHANGELOG.md").read_text()
    known = {release.version for release in RELEASES}
    assert missing_versions(changelog, known) == [], "add it to RELEASES in tests/releases.py"


def test_a_new_release_is_missed_as_soon_as_work_goes_on():
    released = "## 0.5.0 (2027-02-01)\n## 0.4.0 (2027-01-04)\n"
    assert missing_versions(released, {"0.4.0"}) == []
    assert missing_versions(f"## Unreleased\n{released}", {"0.4.0"}) == ["0.5.0"]


def test_the_last_release_is_the_newest():
    assert max(RELEASES, key=lambda each: [int(part) for part in each.version.split(".")]) == LAST_RELEASE


def test_the_code_takes_the_last_release_as_the_previous_one():
    assert (LAST_RELEASE.version, LAST_RELEASE.feature_level) == (PREVIOUS_VERSION, PREVIOUS_LEVEL)


@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.commit)
def test_only_the_last_release_may_run_beside_this_version(release):
    assert is_too_old(reported_version(release)) == (release != LAST_RELEASE)


@pytest.mark.parametrize("version", ["v0.3.0", "0.3.9-5f1c0d9e", "0.1"])
def test_old_versions_are_recognized_as_nodes_and_installations_name_them(version):
    assert is_too_old(version)


@pytest.mark.parametrize("version", ["", "0+unknown", "v1", "0.10.0", "1.0", "99.0"])
def test_later_and_unknown_versions_are_not_too_old(version):
    assert not is_too_old(version)


def test_the_last_release_is_what_the_table_says():
    program = (
        "import h9s.raft.members.feature_levels as levels, h9s\n"
        "print(h9s.__version__, levels.FEATURE_LEVEL, h9s.__path__[0])"
    )
    said = subprocess.check_output([*python_of(LAST_RELEASE), "-c", program], text=True)
    version, level, package = said.strip().split(maxsplit=2)
    assert (version, int(level)) == (reported_version(LAST_RELEASE), LAST_RELEASE.feature_level)
    assert package.endswith(f"{LAST_RELEASE.commit}/h9s")


@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.commit)
def test_a_commit_has_its_version(release, tmp_path):
    unpack_release(release.commit, tmp_path)
    assert f'\nversion = "{release.version}"\n' in (tmp_path / "pyproject.toml").read_text()
