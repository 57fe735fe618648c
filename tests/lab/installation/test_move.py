"""Twelve stacks run under Docker Compose, move to three machines as the manual says, and lose a machine."""

from __future__ import annotations

import json

import pytest

from cluster.lab.bare.samba import start_samba
from tests.conda_forge import conda_forge_program
from tests.lab.installation.support import await_equal, three_machines
from tests.lab.installation.visitor import Visitor

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

CHECKSUMS = "find . -type f ! -path './proxy/logs/*' | sort | xargs sha256sum"


@pytest.fixture(scope="module")
def site(request):
    with three_machines(request, guests=True) as site:
        start_samba(site.lab, "scans")
        compose = conda_forge_program("docker-compose", "5.5")
        site.copy(compose.parent, compose.name, to="/usr/local/bin", on=site.machines[0])
        yield site


def test_an_installation_moves_unchanged_and_outlives_the_machine_of_its_proxy(site, tmp_path):
    files, visitor = site.run(CHECKSUMS), Visitor(site, tmp_path / "cookies")
    checked, names = check_every_stack_would_run(site)
    discovered = run_under_compose(site, visitor, names)
    check_the_move_changes_neither_answers_nor_files(site, files, visitor, checked, names, discovered)
    check_the_installation_outlives_the_machine_of_its_proxy(site, visitor, discovered)


def check_every_stack_would_run(site):
    checked = json.loads(site.run("howbectl stack check -o json"))
    assert checked["summary"] == {"runs": 12, "loses": 0, "refused": 0}
    names = [each["name"] for each in checked["stacks"]]
    return checked, names


def run_under_compose(site, visitor, names):
    for name in names:
        site.run(f"cd {name}; docker-compose up --detach")
    visitor.sign_in()
    visitor.write("under-compose")
    visitor.await_answers()
    return visitor.discovered()


def check_the_move_changes_neither_answers_nor_files(site, files, visitor, checked, names, discovered):
    site.install("--default-storage replicated")
    for name in reversed(names):
        site.run(f"cd {name}; docker-compose stop")
    site.run("howbectl create namespace database")
    site.run("howbectl volume push -n database db-data /var/lib/docker/volumes/database_db_data/_data")
    for each in checked["stacks"]:
        print(said := site.run(each["command"]))
        assert "LOST" not in said
    site.run("howbectl volume move -n notes /srv/notes --class replicated")
    visitor.at = site.virtual_address
    visitor.await_answers()
    assert visitor.discovered() == discovered
    assert site.run(CHECKSUMS) == files


def check_the_installation_outlives_the_machine_of_its_proxy(site, visitor, discovered):
    for count in range(2):
        await_equal(lambda: site.run('said=$(howbectl plan --any-node) || echo "$said"'), "")
        visitor.write(f"before-cut-{count}")
        lost = site.proxy_machine()
        print(
            site.run("howbectl get pods -A -o wide; howbectl get leases -n h9s-system -l h9s.io/virtual-ip")
        )
        site.lab.lose_power(lost)
        print(f"all answers were right {visitor.await_answers():.0f} s after {lost} had lost its power")
        assert site.proxy_machine() != lost
        assert visitor.discovered() == discovered
        site.lab.start_host(lost)
