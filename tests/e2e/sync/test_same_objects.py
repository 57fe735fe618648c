"""The twelve stacks of an installation are the same, whether howbectl, the page or a sync deploys them."""

from __future__ import annotations

import asyncio
import copy
import os
import shutil
from contextlib import AsyncExitStack
from functools import partial

import pytest
from google.protobuf.json_format import MessageToDict

from cluster.git_server import serving_on_loopback
from cluster.slowness import scaled
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Namespace
from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.manifests.codec import to_dict
from h9s.api.stacks.stack_history import HISTORY_LABEL
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.syncs import ORIGIN
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.layout import CONTROLLER_MANAGER, SCHEDULER
from h9s.stacks.history.storage import read_content, read_history
from h9s.stacks.members import MEMBER_KINDS, Stack
from tests.backup_programs import system_program
from tests.conftest import ROOT
from tests.e2e.gateways import admin_session, gateway_urls
from tests.e2e.support import ForkedHowbectl, client_of, until

#: A stack comes after those whose networks and middlewares it uses.
STACKS = (
    *("proxy", "auth", "database"),
    *("admin", "docs", "media", "monitoring", "notes", "scans", "shop", "whoami", "wiki"),
)
PASSWORD = "pa$$ word"
ENV_FILES = {
    "proxy/.env": "OFFICE=192.0.2.1\nMACHINES=192.0.2.0/24\n",
    "database/.env": f"PASSWORD='{PASSWORD}'\nUNUSED=1\n",
    "wiki/.env": f"PASSWORD='{PASSWORD}'\n",
    "scans/.env": f"NAS=nas.test\nPASSWORD='{PASSWORD}'\n",
    "shop/.env": "VERSION=2\n",
}

# The same options, as each of the three ways takes them.
FLAGS = {
    "proxy": ["--docker-socket=cluster"],
    "monitoring": ["--docker-socket=cluster"],
    "database": ["--share-networks=clients"],
}
FIELDS = {
    "proxy": {"dockerSocket": "cluster"},
    "monitoring": {"dockerSocket": "cluster"},
    "database": {"sharedNetworks": "clients"},
}
OPTIONS_FILE = """
folders:
  proxy: {docker-socket: cluster}
  monitoring: {docker-socket: cluster}
  database: {share-networks: clients}
"""


class Installation:
    """A cluster, and the three ways to deploy the stacks in the working tree of `server` to it."""

    def __init__(self, cluster, client, https, server):
        self.cluster, self.client, self.https, self.server = cluster, client, https, server
        self.howbectl = ForkedHowbectl(cluster)

    async def deploy_by_howbectl(self):
        for name in STACKS:
            # In this order, an override comes after its Compose file.
            files = sorted((self.server.tree / name).glob("*compose*"), reverse=True)
            await self.run("stack", "deploy", "-d", *(f"--file={it}" for it in files), *FLAGS.get(name, ()))

    async def deploy_by_page(self):
        url = f"{gateway_urls(self.cluster.layout)[0]}/apis/h9s.io/v1/submissions"
        for name in STACKS:
            folder = self.server.tree / name
            paths = [str(each.relative_to(folder)) for each in folder.rglob("*") if each.is_file()]
            files = [{"path": it, "text": (folder / it).read_text()} for it in (*paths, "../common.yaml")]
            stack: dict[str, object] = {"name": name, "files": files}
            if last := (await read_history(self.client, Stack(name, name))).latest:
                stack |= {"edit": True, "ifRevision": last.number}
            else:
                stack |= {"ifNew": True, "options": FIELDS.get(name, {})}
            async with self.https.post(url, json={"spec": {"text": "", "stack": stack}}) as answer:
                assert answer.status == 201, await answer.text()

    async def deploy_by_sync(self):
        options = f"{self.server.key_options} --create-service-account --interval=1h --yes"
        await self.run("sync", "add", "home", self.server.url, *options.split())
        (sync,) = await self.howbectl.json("sync", "ls")
        # A sync also ends well if it leaves a running stack alone because a deploy would restart it.
        deployed = {each["path"] for each in sync["folders"] if each.get("deployedCommit")}
        assert deployed == set(STACKS), sync

    async def redeploy(self):
        said = await self.run("stack", "redeploy", "--all", "-d")
        assert all(name in said for name in STACKS), said

    async def run(self, *arguments):
        return await self.howbectl.ok(*arguments, timeout=scaled(180))

    async def objects(self):
        """Return the stacks' namespaces and their objects, apart from the histories."""
        found = {}
        for kind in (Namespace, *MEMBER_KINDS):
            for each in (await self.client.list(kind, label_selector=f"!{HISTORY_LABEL}")).items:
                namespace = each.metadata.namespace or each.metadata.name
                if namespace in STACKS:
                    found[f"{namespace}/{kind.__name__}/{each.metadata.name}"] = to_dict(each)
        return found

    async def revisions(self):
        """Return the numbers of each stack's revisions."""
        histories = [await read_history(self.client, Stack(name, name)) for name in STACKS]
        return {it.stack.name: [each.number for each in it.record.revisions] for it in histories}

    async def stored(self):
        """Return what each stack's last revision stores, apart from who has deployed it, when and whence."""
        found = {}
        for name in STACKS:
            history = await read_history(self.client, Stack(name, name))
            revision = history.revision()
            content = MessageToDict(await read_content(self.client, history.stack, revision))
            del content["directory"], content["home"]
            found[name] = {
                "content": content,
                "options": MessageToDict(revision.options),
                "services": MessageToDict(revision)["services"],
                "ties": dict(history.record.ties),
            }
        return found


@pytest.fixture
def server(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("only root can give up its rights")
    system_program("sshd")
    with serving_on_loopback(tmp_path / "git") as server:
        shutil.copytree(ROOT / "tests/lab/installation/stacks", server.tree, dirs_exist_ok=True)
        files = {".h9s.yaml": OPTIONS_FILE, **ENV_FILES}
        for name in ("database/docker-compose.yml", "wiki/compose.yaml"):
            files[name] = (server.tree / name).read_text().replace("made-up", '"${PASSWORD}"')
        scans = "scans/compose.yaml"
        files[scans] = (server.tree / scans).read_text().replace("made-up", "${PASSWORD}")
        server.commit(files)
        # A mounted file keeps its mode. Git and the page give it this one, whatever the umask is here.
        for name in server.git("ls-files").splitlines():
            (server.tree / name).chmod(0o644)
        yield server


@pytest.fixture
async def installations(server, tmp_path):
    """Three new clusters."""
    async with AsyncExitStack() as running:
        found = []
        for number in range(3):
            folder = tmp_path / f"cluster-{number}"
            started = await running.enter_async_context(temporary_cluster(folder, workers=1, gateways=True))
            cluster = started.cluster
            client = await running.enter_async_context(client_of(cluster))
            # The controller manager creates the default class, which new claims get.
            await until(partial(missing_storage_class, client), "the default storage class")
            # No pod runs from here on, and only deploys write to the stacks' objects.
            cluster.stop(SCHEDULER, CONTROLLER_MANAGER)
            https = await running.enter_async_context(admin_session(cluster.layout, folder))
            found.append(Installation(cluster, client, https, server))
        yield found


async def missing_storage_class(client):
    found, _ = await client.look_up(StorageClass, "local-path")
    return "" if found else "local-path"


async def test_howbectl_the_page_and_a_sync_give_the_same_stacks(installations):
    by_howbectl, by_page, by_sync = installations
    await asyncio.gather(by_howbectl.deploy_by_howbectl(), by_page.deploy_by_page(), by_sync.deploy_by_sync())
    await check_the_passwords_have_arrived(by_howbectl)
    await check_the_stacks_are_the_same(by_howbectl, by_page)
    await check_the_stacks_are_the_same(by_howbectl, by_sync)
    await asyncio.gather(*(check_nothing_is_written(each, each.redeploy) for each in installations))
    await asyncio.gather(
        check_nothing_is_written(by_howbectl, by_howbectl.deploy_by_page),
        check_only_the_origin_changes(by_page, by_page.deploy_by_sync),
        check_only_the_origin_changes(by_sync, by_sync.deploy_by_howbectl),
    )


async def check_the_passwords_have_arrived(installation):
    secrets = (await installation.client.list(Secret, label_selector=STACK_LABEL)).items
    with_password = {each.metadata.namespace for each in secrets if PASSWORD.encode() in each.data.values()}
    assert with_password == {"database", "wiki", "scans"}


async def check_the_stacks_are_the_same(one, other):
    expected = without_origin(without_cluster_choices(await one.objects()))
    assert without_origin(without_cluster_choices(await other.objects())) == expected
    assert await other.stored() == await one.stored()


async def check_nothing_is_written(installation, deploy):
    objects, revisions = await installation.objects(), await installation.revisions()
    await deploy()
    assert await installation.objects() == objects
    assert await installation.revisions() == revisions


async def check_only_the_origin_changes(installation, deploy):
    """A stack that moves into Git or out of it gets a revision, and its workloads say where they are from."""
    objects, stored = await installation.objects(), await installation.stored()
    await deploy()
    expected = without_origin(without_write_times(objects))
    assert without_origin(without_write_times(await installation.objects())) == expected
    assert await installation.stored() == stored
    assert await installation.revisions() == {name: [1, 2] for name in STACKS}


def without_write_times(objects):
    objects = copy.deepcopy(objects)
    for each in objects.values():
        del each["metadata"]["resourceVersion"]
        for entry in each["metadata"].get("managedFields", ()):
            del entry["time"]
    return objects


def without_cluster_choices(objects):
    objects = without_write_times(objects)
    for each in objects.values():
        del each["metadata"]["uid"], each["metadata"]["creationTimestamp"]
        if each["kind"] == "Service" and each["spec"]["clusterIP"] != "None":
            del each["spec"]["clusterIP"], each["spec"]["clusterIPs"]
    return objects


def without_origin(objects):
    """Leave out the annotation that names the commit."""
    objects = copy.deepcopy(objects)
    for each in objects.values():
        if each["metadata"].get("annotations", {}).pop(ORIGIN, None):
            (applied,) = each["metadata"]["managedFields"]
            del applied["fieldsV1"]["f:metadata"]["f:annotations"][f"f:{ORIGIN}"]
    return objects
