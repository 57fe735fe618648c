"""A whole installation of the last release is upgraded while clients write to it, and new machines restore
the backup that the release has made. The neighbour is its backup target, OpenID Connect provider, webhook and
Git server.
"""

from __future__ import annotations

import json
import sys
import time
from contextlib import ExitStack

import pytest
import yaml

from cluster.git_server import GitServer
from cluster.lab.bare import postgres
from cluster.lab.bare.commits import CommitRecorder
from cluster.lab.bare.four_machines import join_commands, provide_version
from cluster.lab.bare.volume_cluster import CLIENT, volume_cluster, volume_machines
from cluster.lab.bare.wheels import HOSTS_WHEELS
from cluster.lab.machines import pipe_through, run_here
from h9s._pb.config_pb2 import ConfigMap
from h9s.api.manifests.codec import load_manifests
from h9s.api.stacks.stack_history import history_name, history_of
from tests.backup_programs import conda_program
from tests.backup_targets import PASSWORD, quick_target
from tests.id_tokens import Issuer
from tests.lab.machines.support import print_journals
from tests.lab.machines.upgrades import NEW_VERSION
from tests.lab.manifests import FAILING_JOB
from tests.lab.volumes.support import TIMEOUT, WAIT_LIMIT, eventually
from tests.releases import LAST_RELEASE, unpack_release

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

#: The new machines need the subnet of the old ones, so both get a number that other tests do not reach.
LABORATORY = 40
#: The stacks, and where each publishes its database.
PORTS = {"shop": 5432, "wiki": 5433}
COMPOSE = """
services:
  db:
    image: postgres
    pull_policy: never
    restart: unless-stopped
    environment: {{POSTGRES_PASSWORD: "${{DB_PASSWORD}}", TZ: UTC}}
    stop_signal: SIGINT
    ports: ["{port}:5432"]
    volumes: ["db:/var/lib/postgresql/data"]
  web:
    image: busybox
    pull_policy: never
    restart: unless-stopped
    stop_grace_period: 1s
    command: httpd -f -h ${{PAGES}}
    volumes: ["pages:/www"]
    labels:
      traefik.enable: "true"
      traefik.http.routers.{stack}.rule: Host(`{stack}.test`)
      traefik.http.services.{stack}.loadbalancer.server.port: "80"
volumes: {{db: , pages: }}
"""
ENV = f"DB_PASSWORD={postgres.PASSWORD}\nPAGES=/www\n"
#: The stack that a sync deploys. It has variables in an environment, a command and a config.
SYNCED = "blog"
SYNCED_COMPOSE = """
services:
  web:
    image: busybox
    pull_policy: never
    restart: unless-stopped
    stop_grace_period: 1s
    command: httpd -f -h ${PAGES}
    environment: {TOKEN: "${TOKEN}"}
    configs: [{source: page, target: /www/index.html}]
    labels:
      traefik.enable: "true"
      traefik.http.routers.blog.rule: Host(`blog.test`)
      traefik.http.services.blog.loadbalancer.server.port: "80"
configs:
  page: {content: "${TITLE}"}
"""
SYNCED_ENV = f"PAGES=/www\nTITLE={SYNCED}\nTOKEN=made-up\n"
STACKS = (*PORTS, SYNCED)
CLASSES = """
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: usual}
value: 10
globalDefault: true
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: own, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}
spec: {controller: h9s.io/ingress}
"""
NEIGHBOUR = """
import http.server, json, ssl, sys, threading
address, folder = sys.argv[1:]
class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self, status, document):
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
    def do_GET(self):
        self.answer(200, json.load(open(f"{folder}/provider.json"))[self.path.endswith("/keys")])
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])), flush=True)
        self.answer(*((400, {"error": "invalid_grant"}) if self.path == "/token" else (200, {})))
hook, provider = (http.server.ThreadingHTTPServer((address, port), Handler) for port in (8080, 8443))
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(f"{folder}/crt", f"{folder}/key")
provider.socket = context.wrap_socket(provider.socket, server_side=True)
threading.Thread(target=hook.serve_forever).start()
provider.serve_forever()
"""


class Site:
    """What is outside the cluster, and outlasts it."""

    def __init__(self, folder):
        self.folder, self.target = folder, quick_target(folder / "target")

    def start(self, cluster):
        self.cluster, neighbour, folder = cluster, cluster.lab.neighbour, self.folder
        self.address, self.vip = cluster.lab.topology.neighbour_address, cluster.lab.topology.free_address
        self.url = f"rest:http://{self.address}:8000/"
        if not (folder / "crt").exists():
            self.issuer = Issuer(f"https://{self.address}:8443")
            (folder / "provider.json").write_text(
                json.dumps([self.issuer.document(u) for u in ("", "/keys")])
            )
            openssl = f"openssl req -x509 -nodes -subj /CN=id -addext subjectAltName=IP:{self.address}"
            run_here([*openssl.split(), "-keyout", f"{folder}/key", "-out", f"{folder}/crt"])
            self.git = GitServer(folder / "git", self.address, 2222)
            self.git.commit({f"{SYNCED}/compose.yaml": SYNCED_COMPOSE, f"{SYNCED}/.env": SYNCED_ENV})
        neighbour.run(["mkdir", "-p", "/run/sshd"])
        rclone = [conda_program("rclone"), "serve", "restic", self.target, "--config="]
        for command in (
            [*rclone, f"--addr={self.address}:8000"],
            [sys.executable, "-c", NEIGHBOUR, self.address, folder],
            self.git.command,
        ):
            neighbour.start_process(list(map(str, command)), log=folder / "log", environment={})
        eventually(lambda: neighbour.run(["ss", "-ltn"]).count(self.address) == 4)

    def run(self, script, *, on=CLIENT, text=""):
        said = self.cluster.shell(on, f"exec 2>&1; {script}", text=text)
        print(f"{on}$ {script}\n{said}")
        assert "Traceback" not in said
        return said

    def sql(self, namespace, query, *, on=CLIENT):
        psql = "$(echo /usr/lib/postgresql/*/bin)/psql -U postgres -At"
        command = f"howbectl exec -i -n {namespace} deployment/db -- sh -c '{psql} || true'"
        return self.cluster.shell(on, f"{command} 2>&1 || true", text=query).strip()

    def page(self, stack):
        return self.cluster.shell(CLIENT, f"curl -sm 5 -H 'Host: {stack}.test' {self.vip} || true").strip()

    def await_sql(self, namespace, query, wanted, *, on=CLIENT):
        eventually(lambda: self.sql(namespace, query, on=on) == wanted)

    def await_page(self, stack):
        eventually(lambda: self.page(stack) == stack)

    def await_resolver(self, stack):
        lookup = f"howbectl exec -n {stack} deployment/web -- nslookup -type=a web. 127.0.0.11 2>&1 || true"
        eventually(lambda: "Name:" in self.cluster.shell(CLIENT, lookup))

    def containers(self):
        return [
            self.cluster.shell(name, "docker ps -q --no-trunc --filter name=_db --filter name=_web")
            for name in self.cluster.guests
        ]

    def pods(self):
        """Return the uid of each stack's pod, and how often its containers have restarted."""
        command = "howbectl get pods -A -l h9s.io/service -o json"
        return {
            pod["metadata"]["uid"]: [each["restartCount"] for each in pod["status"]["containerStatuses"]]
            for pod in json.loads(self.cluster.shell(CLIENT, command))["items"]
        }

    def revisions(self, stack):
        command = f"howbectl get configmap -n {stack} {history_name(stack)} -o yaml"
        (record,) = load_manifests(self.cluster.shell(CLIENT, command))
        assert isinstance(record, ConfigMap)
        return history_of(record).revisions

    def deploy(self, stack):
        self.run(f"howbectl stack deploy -c /var/tmp/{stack}/compose.yaml {stack} {WAIT_LIMIT}")

    def wanted_settings(self):
        return {
            "network": {
                "nodePortRange": "30000-31000",
                "upstreamDNS": [self.address],
                "trustedNetworks": [f"{self.address}/32"],
            },
            "backupTargets": {
                "away": {"url": self.url, "schedule": "0 3 1 1 *", "keepDaily": 3, "trialDays": 0}
            },
            "oidc": {"issuer": self.issuer.url, "clientId": "h9s", "usernamePrefix": "staff:"},
            "notifications": {"webhook": "(hidden)", "after": "5m", "name": "production"},
            "rebalancing": {"after": "30m", "maxMoves": 2},
            "page": {"name": "cluster.test"},
            "acme": {"allowed": True},
            "acmeDNS": {"provider": "rfc2136", "domains": ["example.test"], "waitSeconds": 90},
            "storage": {"defaultClass": "replicated"},
            "replicatedClasses": {"replicated": {"resyncRate": "60Mi", "replaceAfter": "30m"}},
            "priority": {"defaultClass": "usual"},
            "ingress": {"defaultClass": "own"},
            "machineDefaults": {"vip": self.vip, "ingress": True},
        }

    def require_settings(self, server):
        """They are stored as they were set, and the provider's users can sign in."""
        found = yaml.safe_load(self.cluster.shell(server, "howbectl cluster settings"))
        assert part_of(found, self.wanted_settings()) == self.wanted_settings()
        review = '{"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}'
        url = f"https://{self.vip}:7404/apis/authentication.k8s.io/v1/selfsubjectreviews"
        curl = f"curl -sk -H @- --json '{review}' {url}"
        said = self.run(curl, text=f"Authorization: Bearer {self.issuer.sign(time.time())}")
        assert "staff:alice@example.com" in said


def part_of(found, wanted):
    if not (isinstance(wanted, dict) and isinstance(found, dict)):
        return found
    return {key: part_of(found.get(key), value) for key, value in wanted.items()}


def set_up(site):
    """Everything with the commands of the release."""
    network = json.dumps({"spec": site.wanted_settings()["network"]})
    site.run(f"howbectl patch clusternetwork cluster --type merge -p '{network}'")
    site.run(
        f"howbectl backup target add away {site.url} --password-file /dev/stdin --schedule '0 3 1 1 *'"
        " --keep-daily 3 --trial-days 0",
        text=PASSWORD,
    )
    site.run(
        f"howbectl oidc set --issuer {site.issuer.url} --client-id h9s --username-prefix staff:"
        " --ca /dev/stdin",
        text=(site.folder / "crt").read_text(),
    )
    site.run(f"howbectl notify --webhook http://{site.address}:8080/ --after 5m --name production --save")
    site.run("howbectl rebalance --auto 30m --max-moves 2; howbectl web --set-name cluster.test")
    site.run("howbectl label namespace h9s-system h9s.io/acme=true --overwrite")
    entries = {"provider": "rfc2136", "server": site.address, "key_name": "h9s", "key_secret": "c2VjcmV0"}
    entries |= {"domains": "example.test", "wait_seconds": "90"}
    literals = " ".join(f"--from-literal {key}={value}" for key, value in entries.items())
    site.run(f"howbectl -n h9s-system create secret generic h9s-acme-dns {literals}")
    site.run("howbectl annotate storageclass replicated h9s.io/resync-rate=60Mi h9s.io/replace-after=30m")
    site.run("howbectl apply -f -", text=CLASSES)
    for stack, port in PORTS.items():
        site.run(f"mkdir /var/tmp/{stack}; cat >/var/tmp/{stack}/.env", text=ENV)
        site.run(f"cat >/var/tmp/{stack}/compose.yaml", text=COMPOSE.format(stack=stack, port=port))
        site.deploy(stack)
        site.run(f"howbectl exec -n {stack} deployment/web -- sh -c 'echo {stack} >/www/index.html; sync'")
    for stack in PORTS:
        site.await_sql(stack, "select 1", "1")
        assert "1000" in site.sql(stack, "create table orders as select generate_series(1, 1000) as id")
        site.await_page(stack)
    add_sync(site)
    await_replicated(site)


def add_sync(site):
    for name in ("deploy-key", "known-hosts"):
        site.run(f"umask 077; cat >/var/tmp/{name}", text=(site.git.folder / name).read_text())
    keys = "--key-file /var/tmp/deploy-key --known-hosts /var/tmp/known-hosts"
    site.run(f"howbectl sync add home {site.git.url} {keys} --create-service-account --interval 20s --yes")
    site.await_page(SYNCED)


def await_replicated(site, *, on=CLIENT, count=4):
    phases = "howbectl get replicatedvolumes -o 'jsonpath={.items[*].status.phase}'"
    eventually(lambda: site.cluster.shell(on, phases).split() == ["Replicated"] * count)


def upgrade_under_load(site):
    cluster, lab = site.cluster, site.cluster.lab
    recorders = [
        CommitRecorder(lab.neighbour, (site.vip, port), postgres.PostgresSession) for port in PORTS.values()
    ]

    def await_writes():
        for each in recorders:
            each.await_commits(5, timeout=TIMEOUT)

    wheel = provide_version(lab.layout.wheels_dir, NEW_VERSION)
    # Guests do not see the laboratory's folder of packages, which stands in for an index.
    packages = pipe_through(["tar", "--create", f"--directory={lab.layout.wheels_dir}", "."])
    for name in cluster.guests:
        pipe_through(lab.command(name, ["tar", "--extract", f"--directory={HOSTS_WHEELS}"]), packages)

    with ExitStack() as scope:
        for each in recorders:
            scope.enter_context(each.recording(0.2))
        await_writes()
        site.run("howbectl backup create before")
        before, begin = site.containers(), time.monotonic()
        assert len("".join(before).split()) >= 2 * len(PORTS)
        pods = site.pods()
        assert len(pods) == 2 * len(PORTS) + 1
        upgrade = ("h9s", "upgrade", "--all", "--yes", wheel)
        print(lab.run(cluster.guests[0], *upgrade, timeout=4 * TIMEOUT))
        await_writes()
        pause = max(each.longest_pause(begin) for each in recorders)
        print(f"the upgrade took {time.monotonic() - begin:.0f} s; writes paused for {pause:.1f} s at most")
        versions = "howbectl get nodes -o 'jsonpath={.items[*].status.nodeInfo.kubeletVersion}'"
        assert site.run(versions).split() == [f"v{NEW_VERSION}"] * len(lab.topology.hosts)
        assert (site.containers(), site.pods()) == (before, pods)
        assert [site.page(stack) for stack in STACKS] == list(STACKS)
        # A run leaves a folder alone that no commit has changed.
        site.run("howbectl sync now home")
        assert (site.containers(), site.pods()) == (before, pods)
        give_stacks_their_first_revisions(site)
        await_writes()
        site.require_settings(cluster.guests[0])
        site.run("howbectl create -f -", text=FAILING_JOB)
        eventually(lambda: "after-reboot" in (site.folder / "log").read_text())

        # The copies that the release has made still fail over.
        await_replicated(site)
        node = site.run(
            "howbectl get pods -n shop -l h9s.io/service=db -o 'jsonpath={.items[0].spec.nodeName}'"
        ).strip()
        cluster.cut_power(node)
        await_writes()
        cluster.power_on(node)
        await_replicated(site)
        await_writes()
    assert [each.missing_rows() for each in recorders] == [[], []]


def give_stacks_their_first_revisions(site):
    for stack in PORTS:
        site.deploy(stack)
    site.run(f"howbectl sync now home --redeploy {SYNCED}")
    for stack in STACKS:
        (revision,) = site.revisions(stack)
        assert (revision.number, revision.git.sync) == (1, "home" if stack == SYNCED else "")
        # This deploy replaces each pod once, for Docker's resolver.
        assert all(each.like_docker for each in revision.services.values())
        site.await_resolver(stack)
        site.await_page(stack)


def go_on_working(site):
    for stack in PORTS:
        site.deploy(stack)
    site.await_sql("shop", "delete from orders", "DELETE 1000")
    site.run("howbectl backup verify before; howbectl backup restore before -n shop --replace --yes")
    site.await_sql("shop", "select count(*) from orders", "1000")
    assert [each.number for each in site.revisions("shop")] == [1]


def restore_on_new_machines(site):
    first, second = site.cluster.guests
    site.cluster.lab.start_hosts([first, second])
    site.run("cat >/root/pw", on=first, text=PASSWORD)
    restore = f"h9s server --install --restore {site.url} --password-file /root/pw --wait-for-nodes 2"
    site.run(join_commands(site.run(restore, on=first))[1], on=second)
    site.run("howbectl backup restore before --lost", on=first)
    for stack in PORTS:
        site.await_sql(stack, "select count(*) from orders", "1000", on=first)
        site.await_page(stack)
    await_replicated(site, on=first)
    site.require_settings(first)


def test_the_last_release_is_upgraded_under_load_and_its_backup_is_restored(tmp_path):
    (source := tmp_path / "release").mkdir()
    unpack_release(LAST_RELEASE.commit, source)
    site = Site(tmp_path)
    for machines, steps in (
        (
            volume_cluster(3, guests_are_servers=True, public=True, source=source, first_number=LABORATORY),
            (set_up, upgrade_under_load, go_on_working),
        ),
        (volume_machines(2, first_number=LABORATORY), (restore_on_new_machines,)),
    ):
        with machines as cluster:
            site.start(cluster)
            try:
                for step in steps:
                    step(site)
            except BaseException:
                print_journals(cluster.lab)
                raise
        eventually(lambda: not site.cluster.lab.layout.state_dir.exists())
