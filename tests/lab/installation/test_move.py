"""Twelve stacks and a second proxy run under Docker Compose, move to three machines by one command, and lose
the old machine. A client keeps writing all the time."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from cluster.lab.bare.samba import start_samba
from cluster.slowness import scaled
from tests.conda_forge import conda_forge_program
from tests.lab.installation.ledger import Ledger
from tests.lab.installation.support import await_equal, three_machines
from tests.lab.installation.visitor import Visitor

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

CHECKSUMS = "find . -type f ! -path './proxy/logs/*' | sort | xargs sha256sum"
#: A table of 1 GB in one file, which every write to the wiki changes.
BALLAST = """
create unlogged table ballast as select repeat('x', 1900) as text from generate_series(1, 490000);
create function grow() returns trigger language plpgsql as 'begin insert into ballast values (new.name);
    return new; end';
create trigger grow after insert on pages for each row execute function grow();
checkpoint;
"""


@pytest.fixture(scope="module")
def site(request):
    with three_machines(request, guests=True) as site:
        start_samba(site.lab, "scans")
        compose = conda_forge_program("docker-compose", "5.5")
        site.copy(compose.parent, compose.name, to="/usr/local/bin", on=site.machines[0])
        site.copy(Path(__file__).parent, "second_proxy", to="/root/stacks", on=site.machines[0])
        yield site


def test_an_installation_is_imported_and_outlives_its_old_machine(site, tmp_path):
    files, visitor = site.run(CHECKSUMS), Visitor(site, tmp_path / "cookies")
    ledger = Ledger(visitor)
    names = check_every_stack_would_run(site)
    discovered = run_under_compose(site, visitor, names)
    site.install("--default-storage replicated")
    with ledger.writing():
        check_the_import_changes_no_answer(site, visitor, ledger, discovered)
        assert site.run(CHECKSUMS) == files
        check_an_old_container_that_runs_again_is_named(site)
        visitor.at = site.virtual_address
        check_nothing_runs_twice_after_a_reboot(site, visitor, ledger)
        await_no_single_point_of_failure(site)
        # The reboot has moved everything away, so without this the power cut would hit nothing.
        site.run(f"howbectl volume move -n database db-data --node {site.machines[0]}")
        check_all_stacks_outlive(site.machines[0], site, visitor, ledger, discovered)
        check_all_stacks_outlive(site.proxy_machine(), site, visitor, ledger, discovered)
    assert_no_old_container_runs(site)


def check_every_stack_would_run(site):
    checked = json.loads(site.run("howbectl stack check -o json"))
    assert checked["summary"] == {"runs": 13, "loses": 0, "refused": 0}
    return [each["name"] for each in checked["stacks"]]


def run_under_compose(site, visitor, names):
    for name in names:
        site.run(f"cd {name}; docker-compose up --detach")
    visitor.sign_in()
    visitor.write("under-compose")
    site.lab.run(
        site.machines[0], "docker", "exec", "-i", "postgres", "psql", text=BALLAST, timeout=scaled(900)
    )
    visitor.await_answers()
    check_the_second_proxy(site, visitor)
    return visitor.discovered()


def check_the_second_proxy(site, visitor):
    """It sees the client's address, and finds the wiki through Docker's resolver."""

    def ask(path):
        command = ["curl", "-s", "--noproxy", "*", "--max-time", "5", f"http://{visitor.at}:8080{path}"]
        return site.lab.neighbour.run(["sh", "-c", '"$@" || true', "-", *command])

    await_equal(lambda: ask("/who"), site.office)
    await_equal(lambda: "under-compose" in ask("/"), True)


def check_the_import_changes_no_answer(site, visitor, ledger, discovered):
    ledger.await_writes()
    began = time.monotonic()

    print(said := site.run("cd /; howbectl stack import --replicate-folders --yes", timeout=scaled(1500)))

    ledger.await_writes()
    print(
        f"the import took {time.monotonic() - began:.0f} s, with pauses of {ledger.longest_pauses(began)} s"
    )
    assert said.count("  survives its machine\n") == 13
    assert "lost:" not in said
    ledger.assert_nothing_lost()
    size = "howbectl stack exec -T database db psql -Atc \"select pg_table_size('ballast') >= 1e9\""
    assert site.run(size).strip() == "t"
    visitor.await_answers()
    check_the_second_proxy(site, visitor)
    assert visitor.discovered() == discovered


def check_an_old_container_that_runs_again_is_named(site):
    def naming():
        commands = ("howbectl why -n whoami stack/whoami", "h9s doctor")
        return ["whoami-whoami-1" in site.run(f"{command} || true") for command in commands]

    site.run("docker start whoami-whoami-1")
    await_equal(naming, [True, True])
    site.run("docker stop whoami-whoami-1")
    await_equal(naming, [False, False])


def assert_no_old_container_runs(site):
    listing = "docker ps --filter label=com.docker.compose.project --format '{{.Names}}'"
    assert site.run(listing, on=site.machines[0]) == ""
    assert "postgres" in site.run(f"{listing} --all", on=site.machines[0]).split()


def await_no_single_point_of_failure(site):
    await_equal(lambda: site.run('said=$(howbectl plan --any-node) || echo "$said"'), "")


def check_nothing_runs_twice_after_a_reboot(site, visitor, ledger):
    await_no_single_point_of_failure(site)
    site.lab.power_off(site.machines[0])
    site.lab.start_host(site.machines[0])

    assert_no_old_container_runs(site)
    visitor.await_answers()
    ledger.await_writes()
    ledger.assert_nothing_lost()


def check_all_stacks_outlive(lost, site, visitor, ledger, discovered):
    await_no_single_point_of_failure(site)
    ledger.await_writes()
    print(site.run("howbectl get pods -A -o wide; howbectl get leases -n h9s-system -l h9s.io/virtual-ip"))

    site.lab.lose_power(lost)

    print(f"all answers were right {visitor.await_answers():.0f} s after {lost} had lost its power")
    check_the_second_proxy(site, visitor)
    ledger.await_writes()
    ledger.assert_nothing_lost()
    assert site.proxy_machine() != lost
    assert visitor.discovered() == discovered
    site.lab.start_host(lost)
