"""Three machines follow twelve stacks in Git through good and broken commits, and lose the server that
syncs."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from cluster.git_server import GitServer
from cluster.lab.bare.samba import start_samba
from tests.age_keys import AgeKey, sops_program
from tests.lab.installation.support import await_equal, three_machines
from tests.lab.installation.visitor import Visitor

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

OPTIONS = """
folders:
  proxy: {docker-socket: cluster}
  monitoring: {docker-socket: cluster}
  database: {share-networks: clients, env-file: ../secrets.env}
  wiki: {env-file: ../secrets.env}
  scans: {env-file: [.env, ../secrets.env]}
"""


@pytest.fixture
def site(request):
    with three_machines(request, guests=True) as site:
        start_samba(site.lab, "scans")
        for machine in site.machines:
            site.copy(sops_program().parent, "sops", to="/usr/local/bin", on=machine)
        site.install("--default-storage replicated")
        yield site


@pytest.fixture
def server(site, tmp_path):
    server, key = GitServer(tmp_path, site.office, 22), AgeKey(tmp_path / "age-key")
    shutil.copytree(Path(__file__).with_name("stacks"), server.tree, dirs_exist_ok=True)
    for name in ("database/docker-compose.yml", "wiki/compose.yaml"):
        replace(server, name, "made-up", '"${PASSWORD}"')
    replace(server, "scans/compose.yaml", "made-up", "${PASSWORD}")
    server.commit(
        {
            ".h9s.yaml": OPTIONS,
            "secrets.env": key.encrypt("PASSWORD=made-up\n"),
            "auth/auth.env": key.encrypt((server.tree / "auth/auth.env").read_text()),
            "auth/users": key.encrypt((server.tree / "auth/users").read_text(), "binary"),
            **dict.fromkeys(("proxy/.env", "scans/.env"), site.run("cat proxy/.env")),
        }
    )
    site.lab.neighbour.run(["mkdir", "-p", "/run/sshd"])
    site.lab.neighbour.start_process(server.command, log=tmp_path / "sshd.log", environment={})
    site.copy(tmp_path, "deploy-key", "known-hosts", "age-key", to="/root/stacks", on=site.machines[0])
    return server


def replace(server, name, old, new):
    text = (server.tree / name).read_text()
    assert old in text
    return server.commit({name: text.replace(old, new)})


def not_synced(site):
    folders = json.loads(site.run("howbectl sync ls -o json --request-timeout 2m"))[0]["folders"]
    assert len(folders) == 12
    return {each["path"]: each["state"] for each in folders if each["state"] != "Synced"}


def status(site):
    return json.loads(site.run("howbectl get sync home -o json --request-timeout 2m"))["status"]


def test_three_machines_follow_a_repository(site, server, tmp_path):
    visitor = check_the_first_commit_is_deployed_and_serves(site, server, tmp_path)
    check_a_poll_finds_a_new_commit(site, server)
    check_a_broken_folder_fails_alone(site, server, visitor)
    check_a_revert_mends_the_folder(site, server)
    check_another_server_finishes_a_commit_after_a_power_cut(site, server, visitor)
    check_no_secret_is_shown_or_logged(site)


def check_the_first_commit_is_deployed_and_serves(site, server, tmp_path):
    site.run("install -D known-hosts /root/.ssh/known_hosts")
    options = (
        "--key-file deploy-key --age-key-file age-key --create-service-account --prune --interval 20s --yes"
    )
    print(site.run(f"howbectl sync add home {server.url} {options}"))
    visitor = Visitor(site, tmp_path / "cookies")
    visitor.at = site.virtual_address
    visitor.sign_in()
    visitor.write("first")
    visitor.await_answers()
    visitor.discovered()
    site.run("howbectl volume move -n notes /srv/notes --class replicated")
    await_equal(lambda: not_synced(site), {})
    return visitor


def check_a_poll_finds_a_new_commit(site, server):
    # A poll finds the good commit.
    server.commit({"shop/.env": "VERSION=2"})
    await_equal(lambda: site.ask("shop"), (200, "2\nin stock"))


def check_a_broken_folder_fails_alone(site, server, visitor):
    broken = server.commit({"wiki/compose.yaml": "services: [", "shop/.env": "VERSION=3"})
    print(site.run("! howbectl sync now home"))
    await_equal(lambda: (not_synced(site), site.ask("shop")), ({"wiki": "Failed"}, (200, "3\nin stock")))
    assert f"commit {broken} is not deployed from wiki" in site.run("howbectl why").lower()
    visitor.write("while-broken")


def check_a_revert_mends_the_folder(site, server):
    server.git("revert", "--no-edit", "HEAD")
    print(site.run("howbectl sync now home"))
    await_equal(lambda: (not_synced(site), site.ask("shop")), ({}, (200, "2\nin stock")))


def check_another_server_finishes_a_commit_after_a_power_cut(site, server, visitor):
    await_equal(lambda: site.run('said=$(howbectl plan --any-node) || echo "$said"'), "")
    lost = status(site)["server"]
    site.run("howbectl sync pause home")
    server.commit({"shop/.env": None})
    last = replace(server, "common.yaml", 'metrics: "true"', 'metrics: "true"\n      release: second')
    # The sync's process is stopped after its first stack, so that the power is cut in the middle.
    site.run(
        'howbectl patch sync home --type merge -p \'{"spec": {"paused": false}}\';'
        " howbectl wait -n admin deploy/admin --for=jsonpath={.spec.template.metadata.labels.release}=second"
        " --timeout=3m;"
        " kill -STOP $(pgrep -u nobody -f sync/child.py)",
        on=lost,
    )
    assert last not in site.run("howbectl get deployments -n wiki -o yaml")
    site.lab.lose_power(lost)
    seconds = await_equal(lambda: {each["state"] for each in status(site)["folders"]}, {"Synced"})
    print(f"{status(site)['server']} had deployed the commit {seconds:.0f} s after {lost} had lost its power")
    assert f"sync/home@{last}" in site.run("howbectl history -n wiki deploy/wiki")
    visitor.await_answers()
    await_equal(lambda: not_synced(site), {})
    print(site.run("howbectl sync ls"))


def check_no_secret_is_shown_or_logged(site):
    shown = site.run("howbectl get all,configmaps,events,syncs -A -o yaml; journalctl -u h9s")
    assert "made-up" not in shown
    assert "made.up.16.bytes" not in shown
