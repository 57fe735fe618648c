"""Services stay with their host folders, on three machines with file systems of their own."""

from __future__ import annotations

import json

import pytest

from cluster.lab.bare.four_machines import join_commands
from tests.lab.machines.support import installed_laboratory, print_journals
from tests.waiting import TIMEOUT_SECONDS, block_until

pytestmark = pytest.mark.timeout(900)

SERVICE = {"image": "busybox", "pull_policy": "never", "restart": "always", "stop_grace_period": "0s"}


def service(*volumes, on="", **keys):
    placement = {"deploy": {"placement": {"constraints": [f"node.hostname == {on}"]}}} if on else {}
    return SERVICE | {"command": "sleep 1d", "volumes": list(volumes)} | placement | keys


class Site:
    """An administrator at h1."""

    def __init__(self, lab):
        self.lab = lab

    def run(self, script, *, on="h1", text=""):
        script = f"exec 2>&1; cd /root; {script}"
        return self.lab.run(on, "sh", "-ec", script, text=text, timeout=3 * TIMEOUT_SECONDS)

    def put(self, host, path, text):
        self.run(f"mkdir -p $(dirname {path}); echo {text} >{path}", on=host)

    def deploy(self, stack, services, *, options="", fails=False, **top):
        command = f"{'! ' * fails}howbectl stack deploy -c - {options} {stack}"
        said = self.run(command, text=json.dumps({"services": services, **top}))
        print(said)
        return said

    def pods(self, stack):
        """Those that are not being deleted, by service."""
        items = json.loads(self.run(f"howbectl get pods -n {stack} -o json"))["items"]
        staying = (each for each in items if "deletionTimestamp" not in each["metadata"])
        return {each["metadata"]["labels"]["h9s.io/service"]: each for each in staying}

    def nodes(self, stack):
        return {name: pod["spec"].get("nodeName") for name, pod in self.pods(stack).items()}

    def replace_pods(self, stack):
        count = len(self.pods(stack))
        self.run(f"howbectl delete pods -n {stack} --all")
        block_until(
            lambda: [it["status"].get("phase") for it in self.pods(stack).values()] == ["Running"] * count
        )

    def read(self, stack, name, path):
        return self.run(f"howbectl exec -n {stack} deployment/{name} -- cat {path}").strip()


@pytest.fixture(scope="module")
def site(request):
    with installed_laboratory(hosts=3) as lab:
        site, failed = Site(lab), request.session.testsfailed
        _, agent = join_commands(site.run("h9s server --install"))
        for host in ("h2", "h3"):
            site.run(agent, on=host)
        yield site
        if request.session.testsfailed > failed:
            print_journals(lab)


def test_all_services_go_to_the_machine_that_has_the_folder_and_stay(site):
    site.put("h3", "/srv/shop/db/rows", "three")
    # What Docker leaves where a service has run by mistake.
    site.run("mkdir -p /srv/shop/db", on="h2")
    site.put("h1", "/root/site/index", "page")
    services = {
        "db": service("/srv/shop/:/data", "state:/state", "./site:/site"),
        "saver": service("bound:/source:ro", "/etc/localtime:/etc/zone:ro"),
        "cache": service("state:/state"),
    }
    bound = {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/shop/db"}}
    said = site.deploy("shop", services, volumes={"state": None, "bound": bound})
    assert "/srv/shop: its services stay on node h3" in said
    # The only lost function is that the image cannot be pulled.
    (loss, summary) = (line for line in said.splitlines() if "LOST FUNCTION" in line)
    assert "busybox: it cannot be pulled" in loss
    assert "Warning" not in said.replace(loss, "").replace(summary, "").replace("Warning: standard input", "")
    assert site.read("shop", "saver", "/source/rows") == "three"
    site.replace_pods("shop")
    assert set(site.nodes("shop").values()) == {"h3"}
    assert "(/srv/shop) has its only copy there" in " ".join(
        site.run("howbectl plan --without-node h3 || true").split()
    )


def test_a_new_folder_ties_its_services_together_and_another_stack_too(site):
    services = {"writer": service("/srv/new:/data"), "saver": service("/srv/new:/source:ro")}
    site.deploy("new", services)
    (home,) = set(site.nodes("new").values())
    site.deploy("guest", {"reader": service("/srv/new/part:/data:ro")})
    site.run("howbectl stack rm new")
    site.deploy("new", services)
    assert {*site.nodes("new").values(), *site.nodes("guest").values()} == {home}
    assert "HostFolderMissing" not in site.run("howbectl get events -n new")
    site.run("mv /srv/new /srv/elsewhere", on=home)
    site.replace_pods("new")
    block_until(lambda: "/srv/new is gone from this machine" in site.run("howbectl get events -n new"))
    block_until(lambda: "Folder gone" in site.run("howbectl why stack/new || true"))


def test_among_several_machines_with_files_only_a_placement_chooses(site):
    site.put("h1", "/srv/twice/note", "one")
    site.put("h2", "/srv/twice/note", "two")
    assert "has files on h1 and h2" in site.deploy("twice", {"app": service("/srv/twice:/data")}, fails=True)
    saver = service("/srv/twice:/data:ro")
    site.deploy("twice", {"app": service("/srv/twice:/data", on="h2"), "saver": saver})
    assert site.read("twice", "saver", "/data/note") == "two"
    moved = {"app": service("/srv/twice:/data", on="h3"), "saver": saver}
    assert "would lose the files in /srv/twice" in site.deploy("twice", moved, fails=True)
    site.deploy("twice", {"app": service("/srv/twice:/data", on="h1"), "saver": saver})
    block_until(lambda: site.nodes("twice") == {"app": "h1", "saver": "h1"})


def test_a_stack_from_before_is_tied_where_it_runs_and_then_adopted(site):
    """Applying what `--print` writes makes the objects that earlier versions deployed."""
    services = {"writer": service("/srv/old:/data"), "saver": service("/srv/old:/source:ro")}
    run_untied_services_on_two_machines(site, services)
    assert "Not tied" in site.run("howbectl why stack/old")

    check_a_deploy_ties_each_service_where_it_runs(site, services)
    move = check_a_move_is_refused_while_the_services_are_apart(site)
    check_a_constraint_brings_the_services_together(site, services)
    check_a_move_takes_the_files_along_and_leaves_the_folder(site, services, move)


def run_untied_services_on_two_machines(site, services):
    printed = site.run(
        "howbectl stack deploy --print -c - old 2>/dev/null", text=json.dumps({"services": services})
    )
    site.run("howbectl cordon h1 h3")
    assert "each machine has its own" in site.run("howbectl apply -f -", text=printed)
    block_until(lambda: set(site.nodes("old").values()) == {"h2"} and len(site.pods("old")) == 2)
    site.run("howbectl uncordon h3; howbectl cordon h2; howbectl delete pods -n old -l h9s.io/service=saver")
    block_until(lambda: site.nodes("old") == {"writer": "h2", "saver": "h3"})
    site.run("howbectl uncordon h1 h2; howbectl rollout status -n old deployment/writer")
    site.run("howbectl rollout status -n old deployment/saver")
    site.put("h2", "/srv/old/note", "old")


def check_a_deploy_ties_each_service_where_it_runs(site, services):
    before = {pod["metadata"]["uid"] for pod in site.pods("old").values()}
    assert "service saver stays on node h3" in site.deploy("old", services)
    assert {pod["metadata"]["uid"] for pod in site.pods("old").values()} == before
    assert "Apart" in site.run("howbectl why stack/old")


def check_a_move_is_refused_while_the_services_are_apart(site):
    move = "howbectl volume move -n old /srv/old --node h1"
    assert "service saver has its own on node h3" in site.run(f"! {move}")
    return move


def check_a_constraint_brings_the_services_together(site, services):
    site.deploy("old", services | {"saver": service("/srv/old:/source:ro", on="h2")})
    site.deploy("old", services)
    assert site.read("old", "saver", "/source/note") == "old"


def check_a_move_takes_the_files_along_and_leaves_the_folder(site, services, move):
    print(site.run(move))
    block_until(lambda: site.nodes("old") == {"writer": "h1", "saver": "h1"})
    site.deploy("old", services)
    site.run("howbectl exec -n old deployment/writer -- sh -c 'echo new >>/data/note'")
    assert site.read("old", "saver", "/source/note") == "old\nnew"
    assert site.run("cat /srv/old/note", on="h2") == "old\n"


def test_services_wait_for_a_lost_machine_and_it_never_counts_as_empty(site):
    site.put("h3", "/srv/waits/note", "three")
    services = {"app": service("/srv/waits:/data")}
    site.deploy("waits", services)
    site.lab.lose_power("h3")
    block_until(lambda: "NotReady" in site.run("howbectl get node h3"))
    assert "node h3 is not ready" in site.deploy("late", {"app": service("/srv/late:/data")}, fails=True)
    site.deploy("waits", services, options="--detach")
    assert site.nodes("waits") == {"app": "h3"}
    site.run("howbectl delete node h3")
    block_until(lambda: site.nodes("waits") == {"app": None})
    assert "/srv/waits is on node h3, which has left" in site.run("howbectl why stack/waits")
    assert "would lose the files" in site.deploy("waits", services, fails=True)
    site.put("h2", "/srv/waits/note", "copied")
    site.deploy("waits", services)
    assert site.read("waits", "app", "/data/note") == "copied"
