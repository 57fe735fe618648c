"""To which node a deploy ties the services of a Compose file, by what the nodes have."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any, cast

import pytest

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.host_folders_pb2 import FindFoldersResponse
from h9s.api.managed_fields.steps import Action
from h9s.api.volumes import host_folders
from h9s.api.volumes.host_folders import EMPTY, FILLED, MISSING, ON_NETWORK, UNKNOWN
from h9s.compose import convert
from h9s.errors import RefusedError
from h9s.kubelet.server.host_folder_service import look_at
from h9s.placement import node_affinity
from h9s.stacks.host_folders import HostFolders
from h9s.stacks.members import Stack, Workload, service_of
from tests.unit.compose.projects import pasted

WRITER, READER = {"volumes": ["/srv/a:/v"]}, {"volumes": ["/srv/a/part:/v:ro"]}


def on(node, service):
    return service | {"deploy": {"placement": {"constraints": [f"node.hostname == {node}"]}}}


class Cluster:
    """Three nodes. `states`: by node, of all its paths or of each."""

    def __init__(self, **states):
        self.states = dict.fromkeys(("n1", "n2", "n3"), MISSING) | states
        self.claims, self.members, self.pods = {}, [], []
        #: The node of the named volumes, if they have one.
        self.volume_node = ""

    async def list(self, *_):
        return SimpleNamespace(items=list(self.claims.values()))

    async def find_folders(self, _, pods):
        found = FindFoldersResponse()
        for name, state in self.states.items():
            answer, node = found.nodes.add(node_name=name, takes_pods=True), Node()
            node.metadata.labels["kubernetes.io/hostname"] = name
            for pod in pods:
                if node_affinity.matches(pod.spec, node):
                    answer.allowed_services.append(service_of(pod))
                if self.volume_node in ("", name):
                    answer.reachable_services.append(service_of(pod))
                for path in host_folders.data_paths(pod.spec):
                    folder = answer.folders[path]
                    folder.state = state.get(path, MISSING) if isinstance(state, dict) else state
                    folder.identity, folder.problem = name * (folder.state in (EMPTY, FILLED)), "is not ready"
        return found

    def ran_before(self, services, **nodes):
        self.members = _converted(services)
        for each in (each for each in self.members if isinstance(each, Workload)):
            self.pods.append(Pod(metadata=each.spec.template.metadata))
            self.pods[-1].spec.node_name = nodes[service_of(each)]

    async def deploy(self, *, may_lose=False, **services):
        """The node of each folder."""
        folders = HostFolders(Stack("s", "s"), _converted(services), self.members, self.pods, ())
        self.ties = await folders.tie(cast("Any", self), may_lose=may_lose)
        self.members, self.warnings = folders.manifests, "\n".join(self.ties.warnings)
        for step in self.ties.steps:
            self.claims[step.message.metadata.name] = step.message
            if step.action is Action.PRUNE:
                del self.claims[step.message.metadata.name]
        return {host_folders.folder_of(each): host_folders.node_of(each) for each in self.claims.values()}

    def annotation(self, key):
        return self.claims["host-srv-a"].metadata.annotations.get(f"h9s.io/{key}")


def _converted(services):
    bound = {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/a/"}}
    model = {"services": {name: {"image": "a"} | keys for name, keys in services.items()}}
    project = pasted(json.dumps(model | {"volumes": {"named": None, "bound": bound}}), name="s")
    return convert(project, stack="s", namespace="s").objects


@pytest.mark.parametrize(
    "service",
    [
        {"volumes": ["/srv//a/:/v"]},
        {"volumes": ["/srv/b/../a:/v"]},
        {"volumes": ["${DATA:-/srv}/a:/v:rw,z"]},
        {"volumes": [{"type": "bind", "source": "/srv/a", "target": "/v"}]},
        {"volumes": ["bound:/v"]},
        {"volumes": ["/srv/a:/v:ro"]},
        WRITER | {"restart": "no"},
    ],
)
async def test_every_spelling_finds_the_machine(service):
    assert await Cluster(n1=EMPTY, n2=FILLED).deploy(app=service) == {"/srv/a": "n2"}


@pytest.mark.parametrize("other", [{"volumes_from": ["app:ro"]}, {"network_mode": "service:app"} | READER])
async def test_services_that_borrow_or_share_a_pod_are_not_apart(other):
    cluster = Cluster(n3=FILLED)
    assert await cluster.deploy(app=WRITER, other=other) == {"/srv/a": "n3"}
    assert not cluster.annotation("services-apart")


@pytest.mark.parametrize(
    ("states", "service", "result"),
    [
        ({}, WRITER, {"/srv/a": ""}),
        ({"n3": EMPTY}, WRITER, {"/srv/a": "n3"}),
        ({"n1": FILLED, "n2": FILLED}, WRITER, "has files on n1 and n2"),
        ({"n1": FILLED, "n2": FILLED}, on("n2", WRITER), {"/srv/a": "n2"}),
        ({"n1": UNKNOWN}, WRITER, "node n1 is not ready"),
        ({"n1": UNKNOWN, "n2": FILLED}, WRITER, "node n1 is not ready"),
        ({"n1": UNKNOWN}, on("n1", WRITER), {"/srv/a": "n1"}),
        ({"n1": FILLED, "n2": ON_NETWORK, "n3": UNKNOWN}, WRITER, {}),
        ({"n1": FILLED}, WRITER | {"deploy": {"replicas": 2}}, {}),
        ({"n1": FILLED}, WRITER | {"deploy": {"mode": "global"}}, {}),
        ({"n1": FILLED, "n2": FILLED}, READER, {}),
        ({"n1": FILLED}, {"volumes": ["/var/run/docker.sock:/s", "/:/host", "/var/log:/l", "/tmp:/t"]}, {}),
        ({"n1": {"/srv/a": FILLED}}, {"volumes": ["/srv/a:/a", "/b:/b"]}, {"/srv/a": "n1", "/b": "n1"}),
        (
            {"n1": {"/srv/a": FILLED}, "n2": {"/b": FILLED}},
            {"volumes": ["/srv/a:/a", "/b:/b"]},
            "is on several",
        ),
    ],
)
async def test_the_first_deploy(states, service, result):
    if isinstance(result, str):
        with pytest.raises(RefusedError, match=result):
            await Cluster(**states).deploy(app=service)
    else:
        assert await Cluster(**states).deploy(app=service) == result


async def test_what_is_written_decides_and_not_what_lies_around_it():
    cluster = Cluster(n1={"/srv": FILLED}, n2={"/srv": FILLED, "/srv/a": FILLED})
    assert await cluster.deploy(app=WRITER) == {"/srv/a": "n2"}
    assert await cluster.deploy(app=WRITER, saver={"volumes": ["/srv:/v:ro"]}) == {"/srv": "n2"}
    cluster.claims = {}
    assert await cluster.deploy(app=WRITER, saver={"volumes": ["/srv:/v:ro"]}) == {"/srv": "n2"}


@pytest.mark.parametrize("others", [{}, {"saver": READER}])
async def test_a_service_that_gets_replicas_is_told_once_that_it_leaves_its_files(others):
    cluster, several = Cluster(n2=FILLED), WRITER | {"deploy": {"replicas": 2}}
    await cluster.deploy(app=WRITER, **others)
    await cluster.deploy(app=several, **others)
    assert "lack the files that node n2 has in /srv/a" in cluster.warnings
    await cluster.deploy(app=several, **others)
    assert not cluster.warnings


async def test_what_a_service_does_not_get_is_said():
    cluster = Cluster(n1=FILLED)
    await cluster.deploy(app=on("n2", WRITER), web=READER | {"deploy": {"replicas": 2}})
    assert "stay on node n2, which gets this folder" in cluster.ties.notes[0]
    assert "has files on n1, where the placement does not let service app run" in cluster.warnings
    assert "service web has several pods" in cluster.warnings
    cluster = Cluster(n1=ON_NETWORK, n2=ON_NETWORK)
    await cluster.deploy(app=WRITER)
    assert "on a network file system, but not on n3" in cluster.warnings
    cluster.states = dict.fromkeys(cluster.states, UNKNOWN)
    assert await cluster.deploy(app=WRITER) == {}


async def test_the_folders_of_services_that_meet_at_localhost_are_on_one_machine():
    hub, broker = WRITER | {"network_mode": "host"}, {"volumes": ["/b:/b"], "ports": ["127.0.0.1:1883:1883"]}
    cluster = Cluster(n2={"/srv/a": FILLED})
    assert await cluster.deploy(hub=hub, broker=broker) == {"/srv/a": "n2", "/b": "n2"}
    cluster = Cluster(n1={"/b": FILLED}, n2={"/srv/a": FILLED})
    with pytest.raises(RefusedError, match="must be on one machine"):
        await cluster.deploy(hub=hub, broker=broker)
    assert await cluster.deploy(hub=on("n2", hub), broker=on("n1", broker)) == {"/srv/a": "n2", "/b": "n1"}


async def test_named_volumes_meet_the_folder():
    services = {"app": {"volumes": ["/srv/a:/a", "named:/n"]}, "other": {"volumes": ["named:/n"]}}
    cluster = Cluster(n2=FILLED)
    await cluster.deploy(**services)
    assert (cluster.ties.nodes, cluster.annotation("placed-with")) == ({"named": "n2"}, "other")
    cluster = Cluster()
    cluster.volume_node = "n3"
    assert await cluster.deploy(**services) == {"/srv/a": "n3"}
    cluster.claims, cluster.states["n1"] = {}, FILLED
    with pytest.raises(RefusedError, match="other volumes of its services are not"):
        await cluster.deploy(**services)


async def test_services_that_the_file_puts_on_two_machines_keep_a_folder_each():
    cluster = Cluster()
    assert await cluster.deploy(one=on("n1", WRITER), two=on("n2", WRITER)) == {"/srv/a": "n1"}
    assert (cluster.annotation("services-apart"), cluster.warnings) == ("two=n2", "")


async def test_a_warning_names_no_node_while_the_scheduler_has_yet_to_choose_it():
    cluster = Cluster()
    writer = WRITER | {"deploy": {"placement": {"constraints": ["node.hostname != n3"]}}}
    assert await cluster.deploy(app=writer, saver=on("n3", READER)) == {"/srv/a": ""}
    assert cluster.warnings == (
        "service saver stays on node n3, and sees another /srv/a than service app: to bring them together,"
        " choose the machine in deploy.placement.constraints, as with `node.hostname == NAME`"
    )


async def test_a_stack_that_ran_before_stays_where_it_runs_until_the_user_chooses():
    cluster = Cluster(n1=FILLED, n2=FILLED, n3=UNKNOWN)
    cluster.ran_before({"a": READER, "b": WRITER}, a="n3", b="n2")
    for _ in range(2):
        assert await cluster.deploy(a=READER, b=WRITER) == {"/srv/a": "n2"}
        assert (cluster.annotation("services-apart"), cluster.annotation("backup")) == ("a=n3", None)
        assert "service a stays on node n3" in cluster.warnings
    assert await cluster.deploy(a=on("n2", READER), b=WRITER) == {"/srv/a": "n2"}
    assert (cluster.annotation("services-apart"), cluster.warnings) == (None, "")


async def test_a_tie_moves_only_to_a_machine_with_files():
    cluster = Cluster(n1=FILLED)
    await cluster.deploy(app=WRITER, saver=READER)
    assert cluster.annotation("backup") == "true"
    with pytest.raises(RefusedError, match="would lose the files"):
        await cluster.deploy(app=on("n2", WRITER), saver=READER)
    cluster.states["n2"] = FILLED
    assert await cluster.deploy(app=on("n2", WRITER), saver=READER) == {"/srv/a": "n2"}
    assert not cluster.annotation("services-apart")
    cluster.states = {"n1": MISSING, "n3": MISSING}
    with pytest.raises(RefusedError, match="would lose the files"):
        await cluster.deploy(app=WRITER, saver=READER)
    assert await cluster.deploy(app=WRITER, saver=READER, may_lose=True) == {"/srv/a": "n1"}


@pytest.mark.parametrize(
    ("paths", "is_system"),
    [
        (
            "/ /etc /etc/localtime /etc/ssl/certs /var/log/app /var/lib/docker /lib/modules /usr/bin/docker",
            True,
        ),
        ("/run/udev /tmp /tmp/.X11-unix /home/me/.docker/run/docker.sock /var/lib/h9s-volumes/a/b", True),
        ("/srv /etc/letsencrypt /var/lib/mysql /var/lib/docker/volumes/a/_data /tmp/db /library", False),
        ("/run/media/disk /usr/share/nginx/html /usr/local/app /devices /var/logs /home/me", False),
    ],
)
def test_system_paths(paths, is_system):
    assert [each for each in paths.split() if host_folders.is_system_path(each) != is_system] == []


def test_no_two_folders_have_one_claim():
    paths = ["/a/b", "/a-b", "/a_b", "/A/b", "/a/b" + "c" * 80, "/a/b" + "c" * 81, "/\N{SNOWMAN}"]
    names = set(map(host_folders.claim_name, paths))
    assert len(names) == len(paths)
    assert max(map(len, names)) <= 63


def test_what_a_node_says_of_a_path(tmp_path):
    def state(name, **types):
        mounts = {"/": "ext4"} | {str(tmp_path / point): kind for point, kind in types.items()}
        return look_at(str(tmp_path / name), mounts).state

    (tmp_path / "a/lost+found/x").mkdir(parents=True)
    (tmp_path / "a/lost+found/x/file").touch()
    (tmp_path / "a/b/c").mkdir(parents=True)
    (tmp_path / "link").symlink_to("a/b")
    (tmp_path / "loop").symlink_to("loop")
    assert [state("a"), state("other"), state("loop")] == [EMPTY, MISSING, UNKNOWN]
    (tmp_path / "a/b/c/.file").touch()
    assert [state("a"), state("link"), state("a/b/c/.file"), state("a", a="fuse.mergerfs")] == [FILLED] * 4
    assert [state("a/new", a="nfs4"), state("link", a="cifs"), state("ab", a="nfs")] == [
        ON_NETWORK,
        ON_NETWORK,
        MISSING,
    ]


async def test_a_tie_follows_files_that_were_carried_away_while_nothing_ran():
    cluster = Cluster(n1=FILLED)
    await cluster.deploy(app=WRITER)
    cluster.states |= {"n1": EMPTY, "n2": FILLED}
    cluster.ran_before({"app": WRITER}, app="n1")
    assert await cluster.deploy(app=WRITER) == {"/srv/a": "n1"}
    assert "has files on n2, which its services on n1 do not see" in cluster.warnings
    cluster.members, cluster.pods = [], []
    assert await cluster.deploy(app=WRITER) == {"/srv/a": "n2"}


async def test_a_tie_ends_when_its_own_machine_has_the_folder_from_the_network_or_a_label_says_so():
    cluster = Cluster(n1=FILLED)
    await cluster.deploy(app=WRITER)
    cluster.states["n2"] = ON_NETWORK
    assert await cluster.deploy(app=WRITER) == {"/srv/a": "n1"}
    cluster.states["n1"] = ON_NETWORK
    assert await cluster.deploy(app=WRITER) == {}
    labelled = WRITER | {"deploy": {"labels": {host_folders.SHARED: "/srv"}}}
    assert await Cluster(n1=FILLED, n2=FILLED).deploy(app=labelled) == {}


async def test_a_second_stack_of_the_namespace_with_the_same_path_can_still_be_deployed():
    cluster = Cluster(n1=FILLED)
    await cluster.deploy(app=WRITER)
    cluster.claims["host-srv-a"].metadata.labels["h9s.io/stack"], cluster.members = "first", []
    with pytest.raises(RefusedError, match="stack first has its claim"):
        await cluster.deploy(app=WRITER)
    await cluster.deploy(app=on("n1", WRITER))
    assert (cluster.ties.steps, cluster.ties.notes, cluster.warnings) == ([], [], "")
    assert "/b" in await cluster.deploy(app={"volumes": ["/srv/a:/a:ro", "/b:/b"]})
    assert "stack first has its claim" in cluster.warnings
    cluster.ran_before({"app": WRITER}, app="n2")
    assert (await cluster.deploy(app=WRITER))["/srv/a"] == "n1"
    assert "stack first has its claim" in cluster.warnings
