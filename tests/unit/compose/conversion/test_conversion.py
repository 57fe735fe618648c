"""What a Compose file becomes."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import pytest

from h9s.compose import builds
from h9s.compose.conversion.placement import REQUIRED
from h9s.kubelet.containers.environment import expand
from tests.unit.compose.projects import Converted, read, web, write

AS_IN_COMPOSE = {
    "h9s.io/restart": "on-failure",
    "h9s.io/health-check": "image",
    "h9s.io/reach-unready": "true",
    "h9s.io/like-docker": "true",
}


def test_a_plain_service_gets_nothing_that_docker_would_not_give_it():
    found = Converted(web())
    assert ([each["kind"] for each in found.manifests], found.warnings) == (["Service", "Deployment"], [])
    spec = found.template()["spec"]
    assert (spec["enableServiceLinks"], spec["automountServiceAccountToken"]) == (False, False)
    assert (spec["terminationGracePeriodSeconds"], found.container["imagePullPolicy"]) == (10, "IfNotPresent")


def test_a_service_answers_on_all_ports_under_all_of_its_names():
    found = Converted(
        "services:\n  My_db: {image: a, container_name: pg, networks: {default: {aliases: [db.internal]}}}\n"
        "  web: {image: a, links: ['My_db:store']}"
    )
    assert found.one("Service", "my-db")["metadata"]["annotations"] == {
        "h9s.io/all-ports": "true",
        "h9s.io/aliases": "db.internal,my_db,pg,shop_my_db,store",
    }
    assert found.template()["metadata"]["annotations"] == AS_IN_COMPOSE | {
        "h9s.io/depends-on": "My_db=service_started"
    }


def test_ports_are_published_no_further_than_asked():
    found = Converted(
        web("ports: ['80:8080', '53:53/udp', '127.0.0.1:9:90', '70', {target: 1, published: 2, mode: host}]")
    )
    everywhere = found.one("Service", "web-published")["spec"]
    assert everywhere["type"] == "LoadBalancer"
    ports = [(port["port"], port["targetPort"], port["protocol"]) for port in everywhere["ports"]]
    assert ports == [(80, 8080, "TCP"), (53, 53, "UDP")]
    assert [port["port"] for port in found.one("Service", "web-node-ports")["spec"]["ports"]] == [70]
    assert [(p.get("hostIP"), p["hostPort"]) for p in found.container["ports"]] == [
        ("127.0.0.1", 9),
        (None, 2),
    ]


def test_networks_isolate():
    found = Converted(
        web(
            "networks: [front, back]",
            "ports: ['80:8080']",
            top="  db: {image: a, networks: [back]}\n  alone: {image: a, network_mode: none}\n"
            "networks: {front: , back: {internal: true}}",
        )
    )
    back = {"podSelector": {"matchLabels": {"h9s.io/stack": "shop", "network.h9s.io/back": "true"}}}
    db, front, alone = (found.one("NetworkPolicy", name)["spec"] for name in ("db", "web", "alone"))
    assert (db["ingress"], db["egress"]) == ([{"from": [back]}], [{"to": [back]}])
    assert (front["policyTypes"], front["ingress"][1]) == (
        ["Ingress"],
        {"ports": [{"port": 8080, "protocol": "TCP"}]},
    )
    assert (alone["policyTypes"], alone.keys() & {"ingress", "egress"}) == (["Ingress", "Egress"], set())
    assert back["podSelector"]["matchLabels"].items() <= found.template()["metadata"]["labels"].items()


@pytest.mark.parametrize("text", ["$(A)", "$$", "$$(A) $A $", "a$$$(A)"])
def test_dollars_reach_the_container_as_they_are(text):
    written = text.replace("$", "$$")
    container = Converted(web(f"command: ['{written}']", f"environment: {{B: '{written}'}}")).container
    assert {expand(each, {"A": "wrong"}) for each in (*container["args"], container["env"][0]["value"])} == {
        text
    }


def test_an_empty_entrypoint_makes_the_command_the_program():
    container = Converted(web("entrypoint: ''", "command: sh -c x")).container
    assert (container["command"], container.get("args")) == (["sh", "-c", "x"], None)


def test_users_by_number_and_by_name():
    assert Converted(web("user: '7:8'")).container["securityContext"] == {"runAsUser": 7, "runAsGroup": 8}
    assert Converted(web("user: www:8")).template()["metadata"]["annotations"] == AS_IN_COMPOSE | {
        "h9s.io/user": "www:8"
    }


@pytest.mark.parametrize("changed", ["a.env", "config", "secret", "site/a/index.html"])
def test_a_changed_file_changes_the_pods(changed):
    write({"a.env": "A=hunter2", "config": "A=1", "secret": "A=1", "site/a/index.html": "A=1"})
    text = web(
        *("env_file: a.env", "configs: [c]", "secrets: [s]", "volumes: ['./site:/site:ro']"),
        top="configs: {c: {file: config}}\nsecrets: {s: {file: secret}}",
    )
    before = Converted(text)
    assert (Converted(text).manifests, before.warnings) == (before.manifests, [])
    assert "hunter2" not in str(before.manifests)
    assert before.volume_at("/run/secrets/s")["secret"]["items"][0]["mode"] == 0o444
    write({changed: "A=2"})
    assert Converted(text).template() != before.template()


def test_environment_overrides_env_file():
    write({"a.env": "A=file\nB=file"})
    found = Converted(web("env_file: a.env", "environment: [A=own]"))
    assert found.container["env"] == [{"name": "A", "value": "own"}]
    assert found.all("Secret")[0]["data"] == {"B": base64.b64encode(b"file").decode()}


@pytest.mark.parametrize(
    ("user", "mode", "count"), [("1000", 0o600, 1), ("1000", 0o644, 0), ("0:0", 0o600, 0)]
)
def test_a_copy_that_the_user_cannot_read_is_named(user, mode, count):
    write({"key": "a"})
    Path("key").chmod(mode)
    warnings = Converted(web(f"user: '{user}'", "volumes: ['./key:/key:ro']")).warnings
    assert ["key: its copy belongs to root" in each for each in warnings] == [True] * count


def test_a_service_with_a_volume_never_runs_twice_on_it():
    found = Converted(web("volumes: ['data:/a', 'data:/b:nocopy', /c]", top="volumes: {data: }"))
    assert found.one("Deployment")["spec"]["strategy"] == {"type": "Recreate"}
    assert all("tolerationSeconds" not in each for each in found.template()["spec"]["tolerations"])
    assert found.template()["metadata"]["annotations"] == AS_IN_COMPOSE | {"h9s.io/fill-from-image": "/a\n/c"}
    assert found.volume_at("/a") == found.volume_at("/b")


def excludes(new: Any, old: Any) -> bool:
    """Whether a pod of the first template waits until one of the second has left the machine."""
    terms = new["spec"].get("affinity", {}).get("podAntiAffinity", {}).get(REQUIRED, ())
    return any(t["labelSelector"]["matchLabels"].items() <= old["metadata"]["labels"].items() for t in terms)


@pytest.mark.parametrize("volume", ["data", "outer", "./empty", "/srv/db"])
def test_a_pod_waits_until_the_one_before_it_has_left_its_data(volume):
    def template(name: str, more: str = "") -> Any:
        service = f"{name}: {{image: a, volumes: ['{volume}:/v'], {more}}}"
        found = Converted(f"services: {{{service}}}\nvolumes: {{data: , outer: {{external: true}}}}")
        return (found.all("Deployment") or found.all("Job"))[0]["spec"]["template"]

    old = template("db")
    assert all(excludes(new, old) for new in (old, template("renamed"), template("db", "restart: no")))
    several = template("db", "scale: 2")
    assert not any(excludes(new, several) for new in (old, several))


def test_services_that_share_a_volume_in_the_file_run_together():
    found = Converted(web("volumes: ['a:/a']", top="  other: {image: a, volumes: ['a:/a']}\nvolumes: {a: }"))
    one, other = found.template(), found.template("other")
    assert (excludes(one, one), excludes(one, other), excludes(other, one)) == (True, False, False)


@pytest.mark.parametrize(
    ("volume", "deploy", "strategy", "warning"),
    [
        ("a:/v", "{update_config: {order: start-first}}", "Recreate", "the old pod stops first"),
        ("a:/v:ro", "{update_config: {order: start-first}}", "RollingUpdate", ""),
        ("a:/v", "{replicas: 2}", "RollingUpdate", "a: all replicas run on one machine"),
        ("/srv/db:/v", "{}", "Recreate", ""),
        ("/srv/db:/v", "{replicas: 2}", "RollingUpdate", "/srv/db: each machine has its own"),
        ("/srv/db:/v", "{placement: {constraints: [node.hostname == a]}}", "Recreate", ""),
        ("/etc/localtime:/v", "{}", "RollingUpdate", ""),
    ],
)
def test_what_endangers_data_is_named(volume, deploy, strategy, warning):
    found = Converted(web(f"volumes: ['{volume}']", f"deploy: {deploy}", top="volumes: {a: }"))
    assert found.one("Deployment")["spec"]["strategy"]["type"] == strategy
    assert [warning in each for each in found.warnings] == ([True] if warning else [])


def test_a_folder_of_the_home_is_the_same_volume_for_everybody(monkeypatch):
    for home in ("ann", "users/bob"):
        monkeypatch.setenv("HOME", str(Path(home).absolute()))
        found = Converted(web("volumes: ['~/db:/v']"))
        assert found.volume_at("/v")["persistentVolumeClaim"] == {"claimName": "home-db"}


def test_services_whose_volumes_must_meet_stay_on_one_machine():
    found = Converted(
        web(
            "volumes: ['a:/a', 'b:/b']",
            top="".join(f"  {n}: {{image: a, volumes: ['{n}:/v']}}\n" for n in "abc")
            + "volumes: {a: , b: , c: }",
        )
    )
    affinities = [found.template(n)["spec"]["affinity"].get("podAffinity") for n in ("web", "a", "b", "c")]
    assert affinities[0] == affinities[1] == affinities[2] != affinities[3] is None


def test_an_nfs_volume_moves_with_its_pod():
    options = "{type: nfs, o: 'addr=192.0.2.1,nfsvers=4.1', device: ':/export'}"
    found = Converted(web("volumes: ['data:/a']", top=f"volumes: {{data: {{driver_opts: {options}}}}}"))
    spec = found.one("PersistentVolume", "shop.data")["spec"]
    assert (spec["nfs"], spec["mountOptions"]) == (
        {"server": "192.0.2.1", "path": "/export"},
        ["nfsvers=4.1"],
    )
    claim = found.one("PersistentVolumeClaim", "data")["spec"]
    assert (claim["volumeName"], claim["storageClassName"]) == ("shop.data", "")
    assert "tolerations" not in found.template()["spec"]


def test_a_health_check_kills_nothing_without_the_keys_of_swarm():
    found = Converted(web("healthcheck: {test: a, interval: 5s, start_period: 1m}"))
    container = found.container
    assert found.warnings == []
    assert "livenessProbe" not in container
    assert container["startupProbe"]["failureThreshold"] == 2**31 - 1
    assert container["readinessProbe"]["periodSeconds"] == 5


@pytest.mark.parametrize(
    ("line", "annotation", "wanted"),
    [
        ("healthcheck: {interval: 1m, retries: 2}", "health-check", "image,interval=60,retries=2"),
        ("healthcheck: {disable: true}", "health-check", None),
        ("healthcheck: {test: [NONE]}", "health-check", None),
        ("deploy: {replicas: 1}", "health-check", "image,restart=1"),
        ("deploy: {replicas: 1}", "reach-unready", None),
        ("deploy: {replicas: 1}", "restart", None),
        ("restart: always", "restart", None),
        ("restart: on-failure", "restart", "on-failure"),
    ],
)
def test_what_the_node_is_told_about_health_and_ending(line, annotation, wanted):
    assert Converted(web(line)).template()["metadata"]["annotations"].get(f"h9s.io/{annotation}") == wanted


def test_a_health_check_is_patient_at_the_start():
    container = Converted(
        web(
            "healthcheck: {test: a || b, interval: 10s, retries: 2, start_period: 1m}",
            "deploy: {replicas: 1}",
        )
    ).container
    start, later = container["startupProbe"], container["livenessProbe"]
    assert start["exec"] == later["exec"] == {"command": ["/bin/sh", "-c", "a || b"]}
    assert start["periodSeconds"] * (start["failureThreshold"] - 1) == 80
    assert (later["periodSeconds"], later["failureThreshold"]) == (10, 2)


@pytest.mark.parametrize(
    ("lines", "kind", "mode"),
    [
        (["deploy: {mode: global}"], "DaemonSet", "global"),
        (["deploy: {mode: replicated-job}"], "Job", "replicated-job"),
        (["restart: no"], "Job", "one-off"),
        (["restart: no", "ports: ['80:80']"], "Deployment", "replicated"),
        (["restart: on-failure"], "Deployment", "replicated"),
    ],
)
def test_kinds_of_workloads(lines, kind, mode):
    assert Converted(web(*lines)).all(kind)[0]["metadata"]["annotations"]["h9s.io/mode"] == mode


def test_a_service_whose_end_is_awaited_runs_once_for_each_version():
    def job(image: str):
        depends = "depends_on: {migrate: {condition: service_completed_successfully}}"
        return Converted(web(depends, top=f"  migrate: {{image: {image}}}")).all("Job")[0]

    assert job("a")["spec"]["backoffLimit"] == 0
    assert job("a")["metadata"]["name"] == job("a")["metadata"]["name"] != job("b")["metadata"]["name"]


def test_deploy():
    found = Converted(
        web(
            "deploy:",
            "  replicas: 3",
            "  update_config: {parallelism: 2, delay: 10s, order: start-first}",
            "  placement: {constraints: [node.role != manager, node.labels.disk==ssd]}",
            "  resources:",
            "    limits: {cpus: '0.5', memory: 1.5G}",
            "    reservations: {memory: 20M, devices: [{capabilities: [gpu], count: 2}]}",
        )
    )
    spec = found.one("Deployment")["spec"]
    assert (spec["replicas"], spec["minReadySeconds"], found.warnings) == (3, 10, [])
    assert spec["strategy"]["rollingUpdate"] == {"maxSurge": 2, "maxUnavailable": 0}
    assert found.container["resources"] == {
        "limits": {"cpu": "500m", "memory": "1536Mi", "nvidia.com/gpu": "2"},
        "requests": {"cpu": "0", "memory": "20Mi"},
    }
    assert found.template()["metadata"]["annotations"]["h9s.io/share-gpus"] == "true"
    required = found.template()["spec"]["affinity"]["nodeAffinity"][
        "requiredDuringSchedulingIgnoredDuringExecution"
    ]
    assert required["nodeSelectorTerms"][0]["matchExpressions"] == [
        {"key": "h9s.io/server", "operator": "DoesNotExist"},
        {"key": "disk", "operator": "In", "values": ["ssd"]},
    ]


def test_builds():
    project = read("services: {my_app: {build: {context: app, args: [A=1, UNSET], no_cache: true}}}")
    (build,) = builds(project, stack="shop")
    assert (build.image, build.context) == ("shop-my-app:latest", str(Path("app").absolute()))
    assert (build.args, build.options) == ({"A": "1"}, ("--no-cache",))
