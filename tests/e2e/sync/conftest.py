"""A cluster of plain processes, and for each test a repository with a sync of its own."""

from __future__ import annotations

import itertools
import json
import os
import shlex
import shutil
import tempfile
from pathlib import Path

import pytest
from click.testing import CliRunner

import h9s
from cluster.git_server import serving_on_loopback
from cluster.slowness import scaled
from h9s.cli.root import howbectl
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import take_down
from tests.age_keys import AgeKey, sops_program
from tests.backup_programs import system_program
from tests.e2e.conftest import start
from tests.waiting import block_until

#: Every value that must stay hidden begins with it.
HIDDEN = "made-up-secret"
_NUMBERS = itertools.count()


def stack(top=None, **keys):
    service = {
        "image": "busybox",
        "command": ["sleep", "1000"],
        "stop_grace_period": "0s",
        "restart": "always",
    }
    return json.dumps({"services": {"web": service | keys}} | (top or {}), indent=1)


def config_map(name, **data):
    return f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {json.dumps(data)}\n"


class Site:
    def __init__(self, cluster, programs, server):
        self.cluster, self.programs, self.server = cluster, programs, server
        self.name, self.commit = f"s{next(_NUMBERS)}", server.commit
        self.key = AgeKey(server.folder / "age-key")

    def run(self, line, code=0, stdin=None):
        arguments = ["--config", str(self.cluster.layout.admin_config), *shlex.split(line)]
        result = CliRunner().invoke(howbectl, arguments, input=stdin, catch_exceptions=False)
        assert code in (None, result.exit_code), result.output
        assert HIDDEN not in result.output or line.startswith("exec")
        return result.output

    def sync(self, verb, options="", code=0, stdin=None):
        return self.run(f"sync {verb} {self.name} {options}", code, stdin)

    def add(self, options="", code=0, account="--create-service-account --yes", stdin=None):
        keys = f"{self.server.key_options} --age-key-file {self.key.path}"
        return self.sync("add", f"{self.server.url} {keys} --interval 1h {account} {options}", code, stdin)

    def push(self, files, *options, code=0):
        commit = self.commit(files, *options)
        self.sync("now", code=code)
        return commit

    def run_without_request(self, **spec):
        """Any change of the spec begins a run, as a poll does."""
        self.run(f"patch sync {self.name} --type merge -p '{json.dumps({'spec': spec})}'")

        def has_run():
            sync = self.get(f"sync {self.name}")
            return sync["status"]["observedGeneration"] == sync["metadata"]["generation"]

        block_until(has_run, seconds=scaled(60))

    def get(self, line):
        return json.loads(self.run(f"get {line} -o json"))

    def names(self, line):
        return [
            it["metadata"]["name"]
            for it in self.get(line)["items"]
            if "deletionTimestamp" not in it["metadata"]
        ]

    def folders(self):
        return {each["path"]: each for each in json.loads(self.sync("ls", "-o json"))[0]["folders"]}

    def await_states(self, **states):
        def read():
            found = {path: each["state"] for path, each in self.folders().items()}
            return found == dict.fromkeys(found, "Synced") | states

        try:
            block_until(read, seconds=scaled(60))
        finally:
            print(self.sync("ls"))

    def inside(self, namespace, script):
        self.run(f"rollout status -n {namespace} deploy/web --timeout={scaled(60):.0f}s")
        return self.run(f"exec -n {namespace} deploy/web -- sh -c {shlex.quote(script)}", code=None)


@pytest.fixture(scope="session")
def syncing_cluster(tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("only root can give up its rights, and mount volumes for plain processes")
    system_program("sshd")
    state_dir = tmp_path_factory.mktemp("sync") / "state"
    with tempfile.TemporaryDirectory() as folder:
        (programs := Path(folder)).chmod(0o755)
        shutil.copy(sops_program(), programs)
        try:
            with pytest.MonkeyPatch.context() as patch:
                patch.setenv("PATH", folder, prepend=":")
                # As in root's home, the user nobody cannot enter the folder that h9s is in.
                (private := programs / "private").mkdir(0o700)
                shutil.copytree(Path(h9s.__file__).parent, private / "h9s")
                patch.setenv("PYTHONPATH", str(private))
                patch.chdir(private)
                patch.setenv("OF_THE_SERVER", HIDDEN)
                cluster = start(state_dir, runtime="process").cluster
            yield cluster, programs
            for log in cluster.layout.log_dir.iterdir():
                assert HIDDEN not in log.read_text()
            assert "Traceback" not in cluster.layout.log_file("backups").read_text()
        finally:
            take_down(Layout(state_dir))


@pytest.fixture
def site(syncing_cluster, tmp_path):
    with serving_on_loopback(tmp_path) as server:
        site = Site(syncing_cluster[0], syncing_cluster[1], server)
        yield site
        site.run("get all,configmaps,ingresses,events,syncs -A -o yaml")
        for name in site.names("syncs"):
            site.run(f"sync rm {name}")
        site.run("delete namespaces -l h9s.io/stack --wait=false")
        # The next test's stacks have the same services, and must not look like these under another name.
        site.run("delete deployments,pvc -A -l h9s.io/stack --wait=false --ignore-not-found")
