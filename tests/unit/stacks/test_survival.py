"""Whether `howbectl stack check` says that a stack survives its machine."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from h9s.api.volumes import folder_adoption
from h9s.cli.commands.volume import move_claim
from h9s.cli.root import howbectl
from h9s.controllers.volumes.classes import replicated_class
from h9s.stacks.installation.findings import Circumstances
from h9s.stacks.members import Stack, namespace_of
from tests.unit.compose.projects import write
from tests.unit.planning.three_servers import plan, server_node
from tests.unit.stacks.installations import SOCKET, TRAEFIK, checked, mounting, printed, reported, stack

GATEWAY = {"extra_hosts": ["host.docker.internal:host-gateway"]}
ROUTER = "traefik.http.routers.r.rule=Host(`a.test`)"
ROUTED = {"expose": [80], "labels": [ROUTER]}
NFS = {"driver_opts": {"type": "nfs", "o": "addr=nas", "device": ":/export"}}
BOUND = {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/bound"}}
VOLUMES = {"volumes": {"data": None, "share": NFS, "bound": BOUND}}


def placed(*constraints, **deploy):
    return {"deploy": {"placement": {"constraints": list(constraints)}, **deploy}}


def survival_of(keys):
    return reported(a=stack(app=keys, top=VOLUMES))["a"]["survival"]


def verdicts(stacks):
    return {name: each["survival"] and each["survival"]["verdict"] for name, each in stacks.items()}


def commands(entry):
    return [each["command"] for each in entry["survival"]["commands"]]


@pytest.mark.parametrize(
    "keys",
    [
        {
            "ports": ["81:80"],
            "volumes": ["data:/d", "./files:/f", "share:/s", "/etc/localtime:/etc/localtime"],
        },
        {"devices": ["/dev/net/tun"], "volumes": ["/lib/modules:/lib/modules:ro"]},
        {"build": "."},
        placed("node.role == manager", "node.hostname != n1", "node.platform.os == linux"),
        {"network_mode": "host", "volumes": ["/:/host:ro"], "deploy": {"mode": "global"}},
    ],
)
def test_a_stack_that_needs_nothing_of_its_machine_survives(keys):
    assert survival_of(keys) == {
        "verdict": "survives",
        "ties": [],
        "commands": [],
        "caveats": [],
        "needs": [],
    }


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({"volumes": ["/srv/app.sock:/s:ro"]}, "through /srv/app.sock"),
        ({"volumes": ["/run/mysqld:/run/mysqld"]}, "through /run/mysqld"),
        ({"volumes": ["/mnt:/mnt"]}, "other file systems are mounted in /mnt"),
        ({"volumes": ["/dev/bus/usb:/dev/bus/usb"]}, "the device /dev/bus/usb"),
        ({"devices": ["/dev/ttyUSB0"]}, "devices[0]: it needs the device /dev/ttyUSB0"),
        ({"gpus": [{"count": 1}]}, "it needs a GPU"),
        ({"image": "nextcloud/all-in-one", "volumes": [SOCKET]}, "it starts containers in the Docker"),
        ({"image": "restic/restic", "volumes": ["/srv/letters:/in:ro"]}, "backs up or measures /srv/letters"),
        ({"image": "nicolargo/glances", "volumes": ["/srv/disk:/d:ro"]}, "backs up or measures /srv/disk"),
        (placed("node.hostname == n1"), "only on the machine that this names"),
        (placed("node.hostname == n1", mode="global"), "only on the machine that this names"),
        (placed("node.labels.disk == ssd"), "with the label disk=ssd"),
        ({"network_mode": "host"}, "network_mode: clients reach it at the address of its machine"),
        ({"ports": ["192.0.2.7:53:53/udp"]}, "port 53 is open only at 192.0.2.7"),
        ({"ports": [{"target": 80, "published": 81, "mode": "host"}]}, "port 81 is open only at the address"),
        (GATEWAY | {"environment": ["LLM=http://host.docker.internal:11434"]}, "host.docker.internal:11434"),
        ({"pull_policy": "never"}, "no other machine can pull the image app"),
        ({"volumes": ["data:/d"], "deploy": {"mode": "global"}}, "each machine has its own data"),
        ({"volumes": ["/srv/a:/d"], "deploy": {"mode": "global"}}, "each machine has its own data in /srv/a"),
        ({"volumes": ["/srv/a:/d:ro"], "deploy": {"replicas": 2}}, "its replicas find the files of /srv/a"),
        ({"image": "restic/restic", "volumes": ["/var/lib/docker/volumes:/v:ro"]}, "it backs up"),
    ],
)
def test_a_tie_has_its_cause_its_line_and_advice(keys, cause):
    survival = survival_of(keys)
    (tie,) = survival["ties"]
    assert (survival["verdict"], survival["commands"]) == ("tied", [])
    assert cause in tie["cause"]
    assert tie["cause"].startswith("a/compose.yaml:")
    assert tie["advice"] in printed()


@pytest.mark.parametrize(
    ("keys", "caveat"),
    [
        ({"ports": ["127.0.0.1:81:80"]}, "may no longer be the old one"),
        ({"volumes": [SOCKET]}, "it sees that one's Docker"),
        (GATEWAY, "host.docker.internal is that machine"),
        ({"image": "cloudflared", "network_mode": "host"}, "it uses that one's network"),
    ],
)
def test_what_changes_on_another_machine_is_said(keys, caveat):
    assert survival_of(keys)["verdict"] == "survives"
    assert caveat in printed()


def test_files_are_copied_and_then_each_outermost_folder_is_moved():
    volumes = [
        "/srv/my app/logs:/l",
        "/srv/my app:/a",
        "/srv/my app/a.json:/j",
        "bound:/b",
        "/srv/ca.pem:/c:ro",
    ]
    entry = reported(My_Shop=stack(app={"volumes": volumes}, top=VOLUMES))["My_Shop"]
    assert commands(entry) == [
        "howbectl stack deploy -c My_Shop/compose.yaml --copy-files /srv/ca.pem My_Shop",
        "howbectl volume move -n my-shop /srv/bound --class replicated",
        "howbectl volume move -n my-shop '/srv/my app' --class replicated",
    ]


def test_what_this_machine_has_decides_whether_a_path_is_a_file():
    write({"host/key": "", "host/site.conf/a": ""})
    key, folder = Path("host/key").absolute(), Path("host/site.conf").absolute()
    remedies = checked(a=mounting(f"{key}:/k:ro", f"{folder}:/f:ro"))["a"].survival.remedies
    assert [(each.kind, each.paths) for each in remedies] == [
        ("copy-files", (str(key),)),
        ("move-folder", (str(folder),)),
    ]


def test_the_offered_deploy_leaves_no_host_path():
    write({"host/ca.pem": "certificate"})
    (command,) = commands(reported(a=mounting(f"{Path.cwd()}/host/ca.pem:/c:ro"))["a"])
    manifests = CliRunner().invoke(howbectl, [*shlex.split(command)[1:], "--print"]).stdout
    assert ("kind: Deployment" in manifests, "hostPath" in manifests) == (True, False)


def test_a_file_that_no_secret_can_hold_cannot_travel():
    write({"host/geo.db": b"x" * (2**20 + 1)})
    (tie,) = checked(a=mounting(f"{Path.cwd()}/host/geo.db:/g:ro"))["a"].survival.ties
    assert "too large" in tie.cause


def test_a_folder_below_a_backup_can_be_hidden_from_it_and_the_backup_goes_stale():
    stacks = reported(
        notes=mounting("/srv/apps/notes:/d"),
        nightly=mounting("/srv/apps:/source:ro", image="mazzolino/restic"),
        ide=mounting("/srv:/work", image="linuxserver/code-server"),
        host=mounting("/:/host:ro", image="prom/node-exporter"),
    )
    assert verdicts(stacks) == {
        "notes": "after-commands",
        "nightly": "tied",
        "ide": "tied",
        "host": "survives",
    }
    assert commands(stacks["notes"]) == [
        "howbectl volume move -n notes /srv/apps/notes --class replicated --hide-from ide,nightly"
    ]
    text = printed()
    assert "the stacks ide, nightly will see only the old files" in text
    assert "the backup job of stack nightly goes stale, so h9s' backups must take over" in text
    assert "it mounts /srv/apps, which has the files of stack notes" in text


def test_a_backup_of_the_projects_folders_goes_stale_with_their_deploy():
    stacks = reported(notes=mounting("./data:/d"), backup=mounting(f"{Path.cwd()}:/source:ro"))
    assert verdicts(stacks) == {"notes": "survives", "backup": "tied"}
    assert "it sees no later changes by notes" in stacks["backup"]["lostFunctions"][0]


@pytest.mark.parametrize("second", ["/data:/d:ro", "/data/films:/d:ro", "/data/list.txt:/l:ro"])
def test_stacks_that_work_on_the_same_files_are_tied_by_each_other(second):
    stacks = reported(loader=mounting("/data:/d"), player=mounting(second))
    assert verdicts(stacks) == {"loader": "tied", "player": "tied"}
    assert "stack player" in stacks["loader"]["survival"]["ties"][0]["cause"]
    assert "stack loader" in stacks["player"]["survival"]["ties"][0]["cause"]


def test_a_folder_stays_while_replicas_of_its_own_stack_mount_it():
    text = stack(
        one={"volumes": ["/srv/a:/a"]}, all={"volumes": ["/srv/a/b:/b:ro"], "deploy": {"mode": "global"}}
    )
    survival = reported(a=text)["a"]["survival"]
    assert (survival["verdict"], survival["commands"]) == ("tied", [])


@pytest.mark.parametrize(
    ("more", "verdict"),
    [
        ({}, "survives"),
        ({"volumes": [SOCKET, "/srv/acme:/acme"]}, "after-commands"),
        ({"devices": ["/dev/sda"], "volumes": [SOCKET]}, "tied"),
        ({"restart": "often"}, "tied"),
    ],
)
def test_a_stack_survives_no_better_than_its_proxy(more, verdict):
    stacks = reported(proxy=stack(t=TRAEFIK | more), wiki=stack(app=ROUTED), alone=stack(app={}))
    assert (verdicts(stacks)["wiki"], verdicts(stacks)["alone"]) == (verdict, "survives")
    assert ("it needs the proxy in stack proxy" in printed()) == (verdict == "tied")
    if verdict == "after-commands":
        assert commands(stacks["wiki"]) == ["howbectl volume move -n proxy /srv/acme --class replicated"]


def test_a_tie_passes_through_a_chain_and_a_cycle_of_needs():
    def calling(name, other, **keys):
        return stack(**{name: {"environment": [f"HOST={other}"], **keys}}, shared="net")

    stacks = reported(a=calling("a", "b"), b=calling("b", "c"), c=calling("c", "b", devices=["/dev/sda"]))
    assert set(verdicts(stacks).values()) == {"tied"}
    assert "stack b, which it depends on, needs a service in stack c, which is tied" in printed()


def test_a_stack_does_not_need_what_only_the_web_pages_of_its_proxy_and_database_need():
    guarded = {"expose": [80], "labels": [ROUTER, "traefik.http.routers.r.middlewares=ask"]}
    ask = "traefik.http.middlewares.ask.forwardauth.address=http://sso"
    stacks = reported(
        auth=stack(sso={"labels": [ask], "devices": ["/dev/tpm0"]}, shared="net"),
        proxy=stack(t=TRAEFIK | guarded, shared="net"),
        data=stack(db={}, admin=guarded, shared="net"),
        blog=stack(app=ROUTED | {"environment": ["DB_HOST=db"]}, shared="net"),
    )
    assert verdicts(stacks) == {"auth": "tied", "proxy": "tied", "data": "tied", "blog": "survives"}


def test_the_move_of_a_folder_that_is_only_read_says_that_it_goes_stale():
    reported(a=mounting("/etc/letsencrypt:/certs:ro", "/srv/a:/a"))
    assert printed().count("but: ") == printed().count("no longer uses its host folder") == 1
    assert "will not see what programs of the machine write to /etc/letsencrypt" in printed()


def test_a_port_that_a_stack_publishes_is_on_every_machine():
    shop = stack(app=GATEWAY | {"environment": ["DB=host.docker.internal:5432"]})
    assert verdicts(reported(shop=shop, data=stack(db={"ports": ["5432:5432"]})))["shop"] == "survives"


def test_what_a_caller_knows_changes_the_verdict():
    write({"host/ca.pem": "certificate"})
    file = f"{Path.cwd()}/host/ca.pem"
    keys = {"pull_policy": "never", "volumes": [f"{file}:/c:ro", "/pool/a:/a", "/nas/a:/n"]}
    known = Circumstances(
        with_loaded_images=["a"],
        copied_files={"a": [file]},
        shared_paths=["/pool"],
        file_systems={"/": "ext4", "/nas": "nfs4"},
    )
    result = checked(known, a=stack(app=keys))["a"]
    assert result.survival.verdict == "survives"
    assert "all machines must mount" in result.survival.caveats[0]
    assert result.command.endswith(f"--copy-files {file} a")


def test_a_backup_job_stays_tied_after_a_folder_below_it_was_adopted():
    known = Circumstances(adopted_folders=["/srv/apps/notes"])
    stacks = checked(known, notes=mounting("/srv/apps/notes:/d"), backup=mounting("/srv/apps:/source:ro"))
    assert (stacks["notes"].survival.verdict, stacks["backup"].survival.verdict) == ("survives", "tied")


def test_a_folder_with_a_disk_mounted_in_it_cannot_be_moved():
    known = Circumstances(file_systems={"/": "ext4", "/srv": "xfs", "/srv/a/disk": "xfs"})
    stacks = checked(known, a=mounting("/srv/a:/a"), b=mounting("/srv/b:/b"))
    assert [each.survival.verdict for each in stacks.values()] == ["tied", "after-commands"]


def test_without_replicated_storage_each_volume_has_to_be_moved():
    top = {"volumes": VOLUMES["volumes"] | {"old": {"external": True}}}
    text = stack(app={"volumes": ["data:/d", "./files:/f", "share:/s", "old:/o"]}, top=top)
    remedies = checked(Circumstances(has_replicated_storage=False), a=text)["a"].survival.remedies
    assert [each.command for each in remedies] == [
        f"howbectl volume move -n a {claim} --class replicated" for claim in ("data", "folder-files", "old")
    ]


def test_the_end_says_what_is_assumed_and_that_named_volumes_start_empty():
    reported(a=stack(app={}))
    assert printed().count("--default-storage replicated") == 1
    assert "stack import" not in printed()
    reported(b=stack(app={"volumes": ["data:/d"]}, top=VOLUMES))
    assert "A deploy starts named volumes empty. `howbectl stack import` copies" in printed()


def test_volume_move_takes_each_offered_command_and_has_no_objection():
    stacks = checked(
        a=mounting("/srv/apps/a:/d", "/srv/apps/a/b:/b", "/opt/a:/o:ro"), backup=mounting("/srv/apps:/s:ro")
    )
    workloads = [each for result in stacks.values() for each in result.conversion.objects]
    assert len(stacks["a"].survival.remedies) == 2
    for remedy in stacks["a"].survival.remedies:
        options = move_claim.make_context("move", shlex.split(remedy.command)[3:]).params
        adoption = folder_adoption.examine(options["claim"], stack="a", namespace="a", workloads=workloads)
        assert adoption.refusal(options["hide_from"]) == ""


@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"volumes": ["data:/d"]},
        {"volumes": ["/etc/localtime:/etc/localtime:ro"], "ports": ["127.0.0.1:81:80"]},
        {"volumes": ["/srv/a:/a"]},
        {"volumes": ["/srv/a.json:/a.json"]},
        {"deploy": {"replicas": 2}},
        placed("node.hostname == n1"),
        placed("node.hostname != n1"),
        placed("node.labels.disk == ssd"),
    ],
)
def test_the_verdict_agrees_with_the_clusters_plan_for_each_machine(keys):
    result = checked(a=stack(app=keys, top=VOLUMES))["a"]
    nodes = [server_node(number) for number in (1, 2, 3)]
    nodes[0].metadata.labels["disk"] = "ssd"
    default_class = replicated_class()
    for each in result.conversion.objects:
        if each.DESCRIPTOR.name == "PersistentVolumeClaim":
            each.spec.storage_class_name = default_class.metadata.name
    found = plan(nodes, default_class, namespace_of(Stack("a", "a")), *result.conversion.objects)
    assert {pod.fate for pod in found.change.pods} == {"Starts"}
    outages = [each for loss in found.losses for each in loss.findings if each.severity == "Outage"]
    assert (not outages) == (result.survival.verdict == "survives")


def test_a_reader_of_another_stacks_logs_is_not_told_to_move_them():
    stacks = reported(shop=mounting("/srv/shop:/data"), guard=mounting("/srv/shop/logs:/logs:ro"))
    (tie,) = stacks["guard"]["survival"]["ties"]
    assert "it reads /srv/shop/logs, which stack shop may change" in tie["cause"]
    assert "volume move" not in tie["advice"]


def test_the_settings_of_a_monitor_can_be_moved():
    survival = survival_of({"image": "netdata/netdata", "volumes": ["/srv/watch/config:/etc/netdata:ro"]})
    assert survival["verdict"] == "after-commands"


def test_a_written_file_becomes_a_volume_while_its_stack_is_stopped():
    assert commands(reported(a=mounting("/srv/acme.json:/acme.json"))["a"]) == [
        "howbectl stack stop a",
        "howbectl stack deploy -c a/compose.yaml --copy-files /srv/acme.json a",
    ]


def test_a_written_file_that_another_stack_reads_ties_both():
    stacks = reported(a=mounting("/srv/acme.json:/acme.json"), b=mounting("/srv/acme.json:/acme.json:ro"))
    assert verdicts(stacks) == {"a": "tied", "b": "tied"}


def test_a_proxy_with_routes_in_its_database_survives_with_a_warning_about_addresses():
    survival = survival_of({"image": "jc21/nginx-proxy-manager"})
    assert survival["verdict"] == "survives"
    assert "a route to the IP address of a machine fails" in survival["caveats"][0]
