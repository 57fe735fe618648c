"""`howbectl stack check`, which has no cluster here."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from h9s.cli.root import howbectl
from tests.unit.compose.projects import web, write

TWELVE = Path(__file__).parents[2] / "lab/installation/stacks"
SHARED = "networks: {default: {name: proxy, external: true}}"
GUARDED = web(
    "expose: [80]",
    "labels: ['traefik.http.routers.a.rule=Host(`a.test`)', traefik.http.routers.a.middlewares=a@file]",
)


def run(*words):
    return CliRunner().invoke(howbectl, ["stack", *words], catch_exceptions=False)


def check(files, *words):
    """The exit code, and the stacks by name."""
    write(files)
    result = run("check", "-o", "json", *words)
    return result.exit_code, {each["name"]: each for each in json.loads(result.stdout)["stacks"]}


def test_a_whole_installation_runs_and_its_proxy_comes_first():
    code, stacks = check(
        {"site.env": "OFFICE=192.0.2.1\nMACHINES=192.0.2.2\nNAS=nas"}, "--env-file=site.env", str(TWELVE)
    )
    assert (code, len(stacks), list(stacks)[:2]) == (0, 12, ["proxy", "monitoring"])
    assert stacks["proxy"]["command"].endswith("--env-file site.env --docker-socket cluster proxy")
    assert stacks["database"]["command"].endswith("--share-networks clients database")


def test_a_router_is_lost_only_without_a_proxy():
    code, stacks = check({"wiki/compose.yaml": GUARDED})
    assert (code, stacks["wiki"]["verdict"]) == (3, "loses")
    assert "--docker-socket cluster" in stacks["wiki"]["lostFunctions"][0]
    assert check({"z/compose.yaml": "services: {t: {image: traefik}}"})[0] == 0
    code, stacks = check({"z/compose.yaml": "services: {t: {image: traefik, restart: often}}"})
    assert (code, stacks["z"]["verdict"], stacks["wiki"]["verdict"]) == (1, "refused", "runs")


def test_stacks_are_found_however_people_arrange_them():
    files = {
        "swarm/blog.yml": web(),
        "swarm/docker-stack-mail.yml": b"\xef\xbb\xbf" + web().replace("\n", "\r\n").encode(),
        "swarm/dashboard.yml": "services: [{name: a}]",
        "all/compose.yaml": "include: [part/compose.yaml]",
        "all/part/compose.yaml": web("volumes: [./data:/data]"),
        "all/part/data/sample/compose.yaml": web(),
        "all/compose.production.yaml": web(),
        ".git/compose.yaml": web(),
        "My Media_2/compose.yaml": web(),
        "broken/compose.yml": "services: [",
    }
    verdicts = {name: each["verdict"] for name, each in check(files)[1].items()}
    assert verdicts == {
        "all": "runs",
        "blog": "runs",
        "mail": "runs",
        "mymedia_2": "runs",
        "broken": "refused",
    }
    assert "not checked: all/part/data" in run("check").stdout
    assert "not checked: all/compose.production.yaml" in run("check").stdout


def test_an_empty_folder_is_no_success():
    result = run("check")
    assert (result.exit_code, "no Compose file" in result.stderr) == (1, True)


def test_a_port_is_taken_once():
    _, stacks = check({f"{each}/compose.yaml": web("ports: ['81:80']") for each in "ab"})
    assert "stack a has it" in stacks["b"]["errors"][0]


def test_what_stacks_cannot_share_is_lost():
    files = {
        "a/compose.yaml": web(
            "volumes: [files:/f]", "environment: [URL=http://web]", top=f"volumes: {{files: }}\n{SHARED}"
        ),
        "b/compose.yaml": web(top=SHARED),
        "c/compose.yaml": f"services: {{app: {{image: a, environment: [DB_HOST=web]}}}}\n{SHARED}",
        "d/compose.yaml": web("volumes: [a_files:/f]", top="volumes: {a_files: {external: true}}"),
    }
    lost = {name: each["lostFunctions"] for name, each in check(files)[1].items()}
    assert [len(each) for each in lost.values()] == [1, 0, 1, 1]
    assert "the stacks a, b all have it" in lost["c"][0]
    assert "a_files is not shared with a" in lost["d"][0]


def test_a_deploy_sets_a_lost_function_apart():
    write({"compose.yaml": web("network_mode: container:vpn", "logging: {driver: local}")})
    note, loss = run("deploy", "--print", "shop").stderr.splitlines()
    assert note.startswith("Warning: compose.yaml:5: services.web.logging")
    assert loss.startswith("Warning: LOST FUNCTION: compose.yaml:4: services.web.network_mode")


def test_printed_manifests_keep_their_gate_and_warn_that_kubernetes_never_opens_it():
    write({"compose.yaml": "services: {db: {image: a}, web: {image: a, depends_on: [db]}}"})
    printed = run("deploy", "--print", "shop")
    assert "schedulingGates" in printed.stdout
    assert "On Kubernetes, the pods of web would stay Pending" in printed.stderr
    write({"compose.yaml": web()})
    assert run("deploy", "--print", "shop").stderr == ""


def test_a_folder_that_another_stack_writes_to_is_lost():
    files = {
        "a/compose.prod.yml": web("volumes: [./logs:/l]"),
        "b/compose.prod.yml": web("volumes: ['../a/logs:/l:ro']"),
    }
    _, stacks = check(files)
    assert stacks["a"]["verdict"] == "runs"
    assert "without later changes by a" in stacks["b"]["lostFunctions"][0]


def test_what_only_docker_has_is_listed_before_the_deploy():
    top = "secrets: {db_pw: {external: true}, unused: {external: true}}\nvolumes: {d: {external: true}}"
    _, stacks = check(
        {"a/compose.yaml": web("secrets: [db_pw]", "volumes: [d:/d]", "build: ./gone", top=top)}
    )
    assert stacks["a"]["prerequisites"] == [
        "howbectl create namespace a",
        "howbectl create secret generic -n a db-pw --from-file=db_pw=FILE",
        "howbectl volume push -n a d FOLDER",
        "provide a/gone, from which the service web is built",
    ]
    assert run("check").stdout.count("  first: ") == 4


@pytest.mark.parametrize(
    ("line", "note"),
    [
        ("environment: [TRUSTED=172.16.0.0/12]", "if 172.16.0.0/12 means Docker's networks"),
        ("ports: ['22:2222']", "port 22 reaches it only on machines whose own SSH server"),
        ("environment: ['TRUSTED=10.0.0.0/8,172.16.0.0/12']", ""),
        ("ports: ['7359:7359/udp']", "no broadcasts"),
    ],
)
def test_what_may_need_the_old_machine_gets_a_note(line, note):
    code, stacks = check({"a/compose.yaml": web(line)})
    assert (code, [note in each for each in stacks["a"]["notes"]]) == (0, [True] if note else [])


@pytest.mark.parametrize(
    ("text", "loss"),
    [
        (web(top="networks: {default: {driver_opts: {encrypted: ''}}}"), "wireguard"),
        (web(top="networks: {default: {driver_opts: {com.docker.network.driver.mtu: 1400}}}"), ""),
        (web("networks: [a_b, a-b]", top="networks: {a_b: , a-b: }"), "not isolated"),
        ("services: {a: {image: watchtower, volumes: ['/var/run:/var/run']}}", "--pull"),
    ],
)
def test_less_obvious_losses_are_named(text, loss):
    lost = check({"a/compose.yaml": text})[1]["a"]["lostFunctions"]
    assert [loss in each for each in lost] == ([True] if loss else [])


def test_a_missing_file_is_a_prerequisite_and_a_volume_of_the_stack_is_none():
    text = web("volumes: [d:/d, ./a.json:/a.json]", top="volumes: {d: {external: '${E:-false}'}}")
    assert check({"a/compose.yaml": text})[1]["a"]["prerequisites"] == [
        "provide a/a.json, unless it may start empty"
    ]


def test_shared_networks_add_up():
    write({"compose.yaml": web("networks: [p, q]", top="networks: {p: , q: }")})
    printed = run("deploy", "--print", "--share-networks=p", "--share-networks=q", "shop").stdout
    assert all(f"shared-network.h9s.io/shop-{each}" in printed for each in "pq")


def test_a_host_name_is_checked():
    code, stacks = check(
        {"a/compose.yaml": web("x-h9s-host: a.test:80"), "b/compose.yaml": web("x-h9s-host: b")}
    )
    assert (code, stacks["a"]["verdict"], stacks["b"]["verdict"]) == (1, "runs", "refused")
