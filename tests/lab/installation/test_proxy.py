"""Real Traefik and Prometheus on the cluster's docker.sock, on three installed machines."""

from __future__ import annotations

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.lab.churn.workload import add_backup_target
from tests.lab.installation.support import await_equal, three_machines
from tests.waiting import expiring

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

DEPLOY = "howbectl stack deploy -q"
FILES = {"shop": "shop/compose.yaml", "swarm": "../swarm.yaml"}


@pytest.fixture(scope="module")
def site(request):
    with three_machines(request, guests=False) as site:
        site.install()
        for stack in ("proxy", "monitoring"):
            site.run(f"cd {stack}; {DEPLOY} --docker-socket cluster")
        for stack in ("whoami", "admin"):
            site.run(f"cd {stack}; {DEPLOY}")
        for stack, file in FILES.items():
            site.run(f"{DEPLOY} -c {file} {stack}")
        yield site


def docker(site, machine, words):
    """Docker's own client, at the socket as Traefik's container has it."""
    container = "$(docker ps -q --filter ancestor=traefik:v3)"
    process = f"$(docker inspect -f '{{{{.State.Pid}}}}' {container})"
    return site.run(
        f"root=/proc/{process}/root; docker -H unix://$(find $root/run $root/var -name docker.sock) {words}"
        " || true",
        on=machine,
    )


def test_the_proxy_sees_the_client_at_every_address(site):
    for address in (site.virtual_address, *map(site.lab.address, site.machines)):
        await_equal(lambda at=address: site.ask("whoami", at=at), (200, site.office))
        assert site.ask("admin", at=address) == (200, "admin")
        assert site.ask("inner", at=address) == (403, "Forbidden")


def test_prometheus_finds_containers_and_tasks(site):
    names = ("/admin-admin-1", "/shop-shop-1", "/shop-shop-2", "/whoami-whoami-1")
    await_equal(lambda: site.targets("containers", "container"), [(each, "up") for each in names])
    await_equal(lambda: site.targets("tasks", "service"), [("swarm_web", "up")] * 2)


def test_the_socket_shows_no_variables_and_changes_nothing(site):
    machine = site.proxy_machine()
    inspected = docker(site, machine, "container inspect shop-stock-1 monitoring-prometheus-1")
    assert "shop_back" in inspected
    assert "in stock" not in inspected
    assert "config.file" not in inspected
    assert "Error response from daemon: this socket is a read-only view" in docker(
        site, machine, "stop traefik"
    )


@pytest.mark.parametrize("stack", FILES)
def test_a_rolling_update_loses_no_request(site, stack):
    await_equal(lambda: site.ask(stack)[0], 200)
    answers, is_over = Counter[tuple[int, str]](), threading.Event()

    def visit():
        while not is_over.wait(expiring(0.02)):
            status, text = site.ask(stack)
            answers[status, text[:1]] += 1

    with ThreadPoolExecutor() as pool:
        visitor = pool.submit(visit)
        try:
            site.run(f"VERSION=2 {DEPLOY} -c {FILES[stack]} {stack}")
            await_equal(lambda: len(site.pods(stack)), 3 if stack == "shop" else 2)
        finally:
            is_over.set()
        visitor.result()
    print(answers)
    assert set(answers) == {(200, "1"), (200, "2")}


def test_the_socket_outlives_restarts_and_the_majority(site):
    machine = site.proxy_machine()
    others = [each for each in site.machines if each != machine]
    before = site.pods("proxy")[0]["status"]["containerStatuses"][0]["containerID"]

    def listed():
        return sorted(docker(site, machine, "ps --format '{{.Names}}'").splitlines())

    names = listed()
    assert {"traefik", "shop-shop-2", "swarm-web-1"} <= set(names)
    for each in others:
        site.run("systemctl stop h9s", on=each)
    assert listed() == names
    for _ in range(2):
        site.run("systemctl restart --no-block h9s", on=machine)
        await_equal(lambda: listed() == names, expected=False)
        await_equal(listed, names)
    assert site.run("grep -c docker.sock /proc/mounts", on=machine).strip() in ("1", "2")
    assert site.ask("whoami", at=site.lab.address(machine)) == (200, site.office)

    for each in others:
        site.run("systemctl start h9s", on=each)
    # `systemctl start` returns before the servers have elected a leader.
    site.run("until howbectl get nodes; do sleep 0.5; done")
    site.run(f"cd docs; {DEPLOY}")
    await_equal(lambda: site.ask("docs", "-u", "ann:made-up", scheme="https"), (200, "admin"))
    assert site.pods("proxy")[0]["status"]["containerStatuses"][0]["containerID"] == before


def test_a_removed_proxy_is_missed_and_comes_back_from_a_backup(site, tmp_path):
    add_backup_target(site.lab, tmp_path / "target")
    site.run("howbectl backup create monday; howbectl stack rm --volumes proxy")
    assert "No proxy" in site.run("howbectl why stack/whoami")
    site.run("howbectl backup restore monday --stack proxy")
    await_equal(lambda: site.ask("whoami"), (200, site.office))
    assert "No proxy" not in site.run("howbectl why -A")


def test_the_socket_closes_when_its_right_is_taken_and_goes_with_the_stack(site):
    machine = site.proxy_machine()
    site.run("howbectl delete clusterrolebinding h9s:docker-socket:proxy:proxy")
    await_equal(lambda: "may not list containers.h9s.io" in docker(site, machine, "ps"), expected=True)
    site.run(f"cd proxy; {DEPLOY} --docker-socket cluster")
    await_equal(lambda: "shop-shop-1" in docker(site, machine, "ps"), expected=True)

    site.run("howbectl stack rm proxy; howbectl stack rm monitoring")
    assert "docker-socket" not in site.run("howbectl get clusterrolebindings")
    await_equal(lambda: site.run("find /var/lib/h9s -name 'docker-socket*' || true", on=machine), "")
