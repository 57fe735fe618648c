"""All machines are lost, and three others bring everything back from S3. The neighbour has the targets."""

from __future__ import annotations

import hmac
import json
import secrets
import shutil
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

from cluster.git_server import GitServer
from cluster.images.published import own_name
from cluster.images.self_hosted import POSTGRES
from cluster.lab.machines import MachineError, pipe_through, run_here
from h9s.machine_parts.images.engine import ensure_images, open_engine
from tests.backup_programs import conda_program, system_program
from tests.backup_targets import PASSWORD, plain_restic
from tests.kubernetes import tools
from tests.lab.machines import notes
from tests.lab.machines.extensions import use_custom_kind_with_a_pods_token
from tests.lab.machines.support import installed_laboratory, print_journals
from tests.lab.manifests import FAILING_JOB
from tests.waiting import TIMEOUT_SECONDS, block_until, expiring

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

#: A server with two workers, and three servers.
OLD, NEW = ("h1", "h2", "h3"), ("h4", "h5", "h6")
DATABASE = own_name("self-hosted/postgres:1")
PROGRAMS = "PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)"
COMPOSE = f"""
services:
  db:
    image: {DATABASE}
    environment: {{POSTGRES_PASSWORD: laboratory}}
    volumes: ["data:/var/lib/postgresql/data"]
    stop_signal: SIGINT
    healthcheck: {{test: pg_isready, interval: 2s, start_period: 5m}}
    deploy: {{labels: {{edition: "${{EDITION:-first}}"}}}}
volumes: {{data: }}
"""
#: Each transaction of pgbench adds the same amount to all four.
SUMS = """select (select sum(abalance) from pgbench_accounts), (select sum(bbalance) from pgbench_branches),
(select sum(tbalance) from pgbench_tellers), (select sum(delta) from pgbench_history)"""
#: No claim holds this pod back, or ties it to a node.
PHOTOS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: photos}
spec:
  selector: {matchLabels: {app: photos}}
  template:
    metadata: {labels: {app: photos}, annotations: {h9s.io/backup-volumes: photos}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: photos
        image: busybox
        imagePullPolicy: Never
        command: [sh, -c, 'echo found `ls /photos`; touch /photos/started; exec sleep 10000']
        volumeMounts: [{name: photos, mountPath: /photos}]
      volumes: [{name: photos, hostPath: {path: /srv/photos, type: DirectoryOrCreate}}]
"""
DIARY = """
services:
  diary:
    image: busybox
    pull_policy: never
    stop_grace_period: 0s
    command: [sh, -c, 'ls /diary; exec sleep 1d']
    volumes: ["/srv/diary:/diary"]
"""
#: These make new pods by themselves.
METERS = PHOTOS.replace("Deployment", "DaemonSet").replace("photos", "meters")
THUMBNAILS = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: thumbnails}
spec:
  schedule: "@yearly"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: a, image: busybox}]
          volumes: [{name: photos, hostPath: {path: /srv/photos}}]
"""
SYNCED = "{apiVersion: v1, kind: ConfigMap, metadata: {name: synced}, data: {time: %s}}"
BACKUP = "{apiVersion: h9s.io/v1, kind: ClusterBackup, metadata: {name: %s}, spec: {targetName: away, %s}}"
WEBHOOK = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])), flush=True)
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer((sys.argv[1], 8080), Handler).serve_forever()
"""


class Site:
    """The hosts, the targets, and an administrator at the host `server`."""

    def __init__(self, lab, folder):
        self.lab, self.folder, self.server = lab, folder, OLD[0]
        self.address = lab.topology.neighbour_address
        self.s3, self.bucket = f"s3:https://{self.address}:9000/h9s", folder / "s3/h9s"
        self.sftp = f"sftp:root@{self.address}:{folder}/sftp"
        self.s3_key = secrets.token_hex(20)
        self.argument_lists = set()
        self.git = GitServer(folder / "git", self.address, 2222)

    def start_targets(self):
        folder, neighbour = self.folder, self.lab.neighbour
        self.bucket.mkdir(parents=True)
        for key in ("host", "user"):
            run_here(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / key)])
        (folder / "sshd_config").write_text(
            f"ListenAddress {self.address}\nHostKey {folder}/host\nAuthorizedKeysFile {folder}/user.pub\n"
            "AuthenticationMethods publickey\nStrictModes no\nDisableForwarding yes\n"
            "Subsystem sftp internal-sftp\nForceCommand internal-sftp\n"
        )
        neighbour.run(["mkdir", "/run/sshd"])
        rclone = [conda_program("rclone"), "serve", "s3", self.bucket.parent, "--config="]
        rclone += [f"--cert={folder}/s3.crt", f"--key={folder}/s3.key"]
        openssl = f"openssl req -x509 -nodes -subj /CN=s3 -addext subjectAltName=IP:{self.address}".split()
        run_here([*openssl, "-keyout", f"{folder}/s3.key", "-out", f"{folder}/s3.crt"])
        for command in (
            [system_program("sshd"), "-De", "-f", folder / "sshd_config"],
            self.git.command,
            [*rclone, f"--addr={self.address}:9000", f"--auth-key=h9s,{self.s3_key}"],
        ):
            environment = {"AWS_EC2_METADATA_DISABLED": "true"}
            neighbour.start_process(list(map(str, command)), log=folder / "log", environment=environment)
        block_until(lambda: neighbour.run(["ss", "-ltn"]).count(self.address) == 3)

    def sit_at(self, host):
        """Bring what is kept outside the cluster."""
        self.server = host
        release = "        env: [{name: REVISION, value: '{{ .Release.Revision }}'}]\n        command:"
        for name, text in {
            "pw": PASSWORD,
            "ca": (self.folder / "s3.crt").read_text(),
            "known": f"{self.address} {(self.folder / 'host.pub').read_text()}",
            "keys": f"AWS_ACCESS_KEY_ID=h9s\nAWS_SECRET_ACCESS_KEY={self.s3_key}\n",
            "compose.yaml": COMPOSE,
            "chart/Chart.yaml": "{apiVersion: v2, name: notes, version: 1.0.0}",
            "chart/templates/all.yaml": notes.MANIFESTS.replace("        command:", release),
        }.items():
            self.run(f"mkdir -p chart/templates; cat >{name}", text=text)
        shutil.copy(tools.helm(), self.lab.machine(host).path("/usr/local/bin"))

    def run(self, script, *, on=None, text=""):
        script = f"cd /root; {script}"
        return self.lab.run(on or self.server, "sh", "-ec", script, text=text, timeout=3 * TIMEOUT_SECONDS)

    def show(self, script):
        begin = time.monotonic()
        said = self.run(f"exec 2>&1; {script}")
        print(f"$ {script}  # {time.monotonic() - begin:.1f} s\n{said}")
        assert "Traceback" not in said
        return said

    def get(self, what):
        return json.loads(self.run(f"howbectl get {what} -o json"))

    def join(self, introduction, role, options):
        """`options`: by host."""
        (command,) = (line for line in introduction.splitlines() if f"| h9s {role} " in line)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: self.run(f"{command} {options[host]}", on=host), options))

    def in_database(self, script, namespace="bank"):
        return self.run(
            f"howbectl -n {namespace} exec -i service/db -- sh -e", text=f"{PROGRAMS}\n{script}\n"
        )

    def await_database(self, namespace="bank"):
        self.run(f"howbectl -n {namespace} rollout status deployment/db --timeout={TIMEOUT_SECONDS:.0f}s")

    def transactions(self, namespace="bank"):
        return int(self.in_database("psql -Atc 'select count(*) from pgbench_history'", namespace))

    def require_sound_database(self, transactions, namespace="bank"):
        assert (
            self.in_database("pg_amcheck --install-missing --heapallindexed --parent-check", namespace) == ""
        )
        sums = self.in_database(f"PGPASSWORD=laboratory psql -h db -Atc '{SUMS}'", namespace)
        assert len(set(map(int, sums.split("|")))) == 1
        assert self.transactions(namespace) in transactions

    def await_backup(self, name):
        def ended():
            status = self.get(f"clusterbackup {name}").get("status", {})
            return status.get("phase") not in (None, "Running") and status

        return block_until(ended, seconds=3 * TIMEOUT_SECONDS)

    def snapshots(self):
        return set(self.bucket.glob("*/snapshots/*"))

    @contextmanager
    def noting_arguments(self):
        is_over = threading.Event()

        def note():
            while not is_over.wait(expiring(0.3)):
                for host in (*OLD, *NEW):
                    # Processes and hosts end at any moment.
                    with suppress(OSError, MachineError):
                        for file in self.lab.machine(host).path("/proc").glob("[0-9]*/cmdline"):
                            self.argument_lists.add(file.read_text(errors="replace"))

        with ThreadPoolExecutor(1) as pool:
            noting = pool.submit(note)
            try:
                yield
            finally:
                is_over.set()
                noting.result()

    def require_secrets_kept(self, hosts):
        """Servers have them only encrypted."""
        hidden = [PASSWORD, self.s3_key, (self.folder / "user").read_text().splitlines()[4]]
        for target in (self.bucket, self.folder / "sftp"):
            key = json.loads(plain_restic(target / "cluster", "cat", "masterkey", "--no-lock"))["encrypt"]
            hidden += [key, hmac.digest(key.encode(), b"h9s volumes", "sha256").hex()]
        lines = list(self.argument_lists)
        assert any("sftp.command" in line for line in lines)
        for host in hosts:
            lines += self.run(
                "journalctl --all --output=export | tr -cd '[:print:]\\n'", on=host
            ).splitlines()
            search = "grep -rlFf - -D skip /etc /root /tmp /dev/shm /run/h9s /var/lib/h9s /var/cache /var/log"
            found = self.run(f"{search} /var/tmp || test $? = 1", on=host, text="\n".join(hidden))
            assert set(found.split()) == ({"/root/pw", "/root/keys"} if host == hosts[0] else set())
        assert [line for line in lines if any(each in line for each in hidden)] == []


@pytest.fixture
def site(tmp_path, request):
    failed = request.session.testsfailed
    with installed_laboratory(hosts=6) as lab:
        site = Site(lab, tmp_path)
        site.start_targets()
        with site.noting_arguments():
            yield site
        if request.session.testsfailed > failed:
            print_journals(lab)


def found_cluster(site):
    site.sit_at(OLD[0])
    site.join(site.run("h9s server --install"), "agent", dict.fromkeys(OLD[1:], ""))
    ensure_images({DATABASE: POSTGRES})
    with open_engine() as engine:
        archive = b"".join(engine.api.get_image(DATABASE))
    pipe_through(site.lab.command(site.server, ["howbectl", "image", "load", "-"]), archive)
    site.run(notes.LOAD_IMAGE)
    site.show(f"howbectl cordon {site.server}; howbectl stack deploy bank -c compose.yaml")
    site.run("howbectl apply -f -; howbectl rollout status deployment/photos", text=PHOTOS)
    site.run("howbectl apply -f -; howbectl rollout status daemonset/meters", text=f"{METERS}---{THUMBNAILS}")
    site.run(f"helm install notes ./chart {notes.WRITE}")
    use_custom_kind_with_a_pods_token(site.lab, server=site.server, workload="deployment/notes")
    site.in_database("pgbench --initialize --scale=3")


def back_up_under_load(site):
    """Returns the numbers of transactions that each backup may have."""
    site.run("cat >id", text=(site.folder / "user").read_text())
    add = "howbectl backup target add --password-file pw --trial-days 0 --schedule never"
    assert "--ca-file" in site.show(f"! {add} away {site.s3} --env-file keys")
    assert "warning" not in site.show(f"{add} away {site.s3} --env-file keys --ca-file ca").lower()
    assert (
        "warning" not in site.show(f"{add} nas {site.sftp} --ssh-key id --known-hosts known; rm id").lower()
    )
    site.git.commit({"a.yaml": SYNCED % "before"})
    for name in ("deploy-key", "known-hosts"):
        site.run(f"cat >{name}", text=(site.git.folder / name).read_text())
    site.show(
        f"howbectl sync add home {site.git.url} --key-file deploy-key --known-hosts known-hosts"
        " --create-service-account -y"
    )
    # Retention counts only scheduled ones.
    site.run("howbectl create -f -", text=BACKUP % ("nightly", "scheduled: true"))
    assert site.await_backup("nightly")["phase"] == "Complete"
    site.in_database("pgbench --client=4 --rate=200 --time=3000 </dev/null >/tmp/pgbench 2>&1 &")
    transactions = {}
    for name, target in (("sunday", "nas"), ("monday", "away")):
        before = block_until(site.transactions)
        assert "host path /srv/starts" in site.show(f"howbectl backup create {name} --target {target}")
        transactions[name] = range(before + 1, site.transactions())
    site.in_database("killall pgbench")
    site.show("howbectl backup verify monday")
    site.require_secrets_kept(OLD)
    return transactions


def rebuild(site, old_name):
    lab = site.lab
    for host in OLD:
        lab.lose_power(host)
    site.sit_at(NEW[0])
    assert not any(
        site.run(f"docker images -q {DATABASE}; docker images -q {notes.IMAGE}", on=host) for host in NEW
    )
    restore = f"h9s server --install --restore {site.s3} --env-file keys --ca-file ca --password-file"
    before = lab.new_files(site.server)
    assert "the password is wrong" in site.show(f"echo guess >/tmp/wrong; ! {restore} /tmp/wrong")
    assert lab.new_files(site.server) == before

    site.git.commit({"a.yaml": SYNCED % "after"})
    begin = time.monotonic()
    said = site.show(f"{restore} pw")
    block_until(lambda: "WaitingForRestore" in site.run("howbectl describe cronjob thumbnails"))
    assert "paused until the restored cluster has its volumes" in site.run("howbectl sync ls 2>&1")
    assert site.get("configmap synced")["data"] == {"time": "before"}
    site.join(said, "server", {NEW[1]: f"--node-name {old_name}", NEW[2]: ""})
    assert "`howbectl backup restore monday --lost`" in said
    site.show("howbectl backup restore monday --lost")
    assert [notes.await_answer(lab, host) for host in NEW] == [notes.WHOLE] * 3
    site.await_database()
    assert block_until(lambda: site.run("howbectl logs deployment/photos || true")) == "found started\n"
    print(f"from the restore command until everything answered: {time.monotonic() - begin:.1f} s")
    assert "".join(site.run(f"cat {notes.STARTS} || true", on=host) for host in NEW) == notes.WHOLE
    assert "h9s.io/restore" not in site.get("cronjob thumbnails")["metadata"].get("annotations", {})
    site.run("howbectl rollout status daemonset/meters")
    assert lab.address(OLD[0]) not in site.run("howbectl cluster status")
    block_until(lambda: site.get("configmap synced")["data"] == {"time": "after"})
    block_until(lambda: site.run("howbectl logs -l app=meters").count("found started") == len(NEW))


def go_on_working(site):
    assert site.show("howbectl backup restore monday --lost").count("has files, and was left as it is") == 5
    assert site.get("size small")["value"] == 1
    site.show("helm upgrade notes ./chart --wait; howbectl rollout status deployment/notes")
    block_until(lambda: len(site.get("pods -l app=notes")["items"]) == 1)
    assert site.run("howbectl exec deployment/notes -- sh -c 'echo $REVISION'") == "2\n"
    assert notes.await_answer(site.lab, site.server) == notes.WHOLE
    again = site.show("howbectl stack deploy bank -c compose.yaml")
    assert {line.split()[-1] for line in again.splitlines()} == {"unchanged", "up"}
    assert "configured" in site.show("EDITION=second howbectl stack deploy bank -c compose.yaml")


def leave_old_backups_alone(site, old):
    site.run("howbectl backup target set away --keep-daily 1 --keep-weekly 0 --keep-monthly 0")
    for name in ("early", "late"):
        site.run("howbectl create -f -", text=BACKUP % (name, "scheduled: true"))
        assert site.await_backup(name)["phase"] == "Complete"
    block_until(lambda: "early" not in site.run("howbectl get clusterbackups"))
    assert "another cluster has made monday" in site.show("! howbectl backup rm monday --force")
    site.show("howbectl backup rm late --force")
    block_until(lambda: "unswept" not in site.get("backuptarget away")["status"])
    assert site.snapshots() == old
    site.show("howbectl backup verify monday; howbectl backup ls")


def lose_coordinator(site):
    holder = site.get("lease backups -n h9s-system")["spec"]["holderIdentity"]
    victim = next((host for host in NEW if holder.startswith(host)), NEW[1])
    site.server = next(host for host in NEW if host != victim)
    site.in_database("head -c 8000000 /dev/urandom >$PGDATA/large")
    site.run("howbectl exec deployment/notes -- sh -c 'head -c 8000000 /dev/urandom >/www/claim/large'")
    site.run("howbectl backup target set away --upload-limit 500Ki")
    site.run("howbectl create -f -", text=BACKUP % ("interrupted", ""))
    block_until(lambda: any(site.bucket.glob("volumes/locks/*")))
    site.lab.lose_power(victim)
    begin = time.monotonic()
    status = site.await_backup("interrupted")
    print(f"from the power cut until the backup ended: {time.monotonic() - begin:.1f} s")
    assert "it was begun again" in site.show("howbectl backup describe interrupted")
    assert status["phase"] in ("Complete", "Partial")
    site.lab.start_host(victim)
    site.run(f"howbectl wait --for=condition=Ready nodes --all --timeout={TIMEOUT_SECONDS:.0f}s")
    site.await_database()
    site.show("howbectl backup create next --target away")
    # Removing needs the repository for itself, so the locks of the lost jobs must go.
    site.show("howbectl backup rm interrupted")
    block_until(lambda: "unswept" not in site.get("backuptarget away")["status"])
    site.show("howbectl backup verify next")
    assert not any(site.run("docker ps --quiet --filter status=paused", on=host) for host in NEW)


def test_everything_comes_back_on_other_machines(site):
    found_cluster(site)
    transactions = back_up_under_load(site)
    old = site.snapshots()
    rebuild(site, site.get("pods -l app=notes")["items"][0]["spec"]["nodeName"])
    site.require_sound_database(transactions["monday"])
    go_on_working(site)
    site.show("howbectl backup restore sunday --stack bank --as copy")
    site.await_database("copy")
    site.require_sound_database(transactions["sunday"], "copy")
    leave_old_backups_alone(site, old)
    lose_coordinator(site)
    site.require_sound_database(transactions["monday"])
    site.require_secrets_kept(NEW)


def test_one_server_comes_back_from_sftp_and_notifies_after_a_reboot(tmp_path):
    with installed_laboratory(hosts=2) as lab:
        site, posts = Site(lab, tmp_path), tmp_path / "posts"
        site.start_targets()
        lab.neighbour.start_process([sys.executable, "-c", WEBHOOK, site.address], log=posts, environment={})
        for host in ("h2", "h1"):
            site.sit_at(host)
            site.run("cat >id", text=(tmp_path / "user").read_text())
        target = f"{site.sftp} --password-file pw --ssh-key id --known-hosts known"
        vip = lab.topology.free_address
        site.run(f"h9s server --install --vip {vip} --ingress; howbectl label node h1 disk=ssd")
        site.run("howbectl create ingress web --rule=/=nothing:80")
        site.run("howbectl apply -f -; howbectl rollout status deployment/photos", text=PHOTOS)
        site.run("mkdir /srv/diary; touch /srv/diary/monday; howbectl stack deploy -c - diary", text=DIARY)
        site.show(f"echo http://{site.address}:8080 >hook; howbectl notify --webhook-file hook --save")
        site.show(f"howbectl backup target add nas {target}; howbectl backup create monday")
        lab.lose_power("h1")

        site.server = "h2"
        site.show(f"h9s server --install --restore {target}; howbectl backup restore monday --lost")
        assert site.get("node h2")["metadata"]["labels"]["disk"] == "ssd"
        block_until(lambda: vip in site.run("howbectl get ingress"))
        block_until(lambda: " 503 " in site.run(f"curl --silent --include --max-time 5 http://{vip} || true"))
        assert block_until(lambda: site.run("howbectl logs deployment/photos || true")) == "found started\n"
        diary = "howbectl logs -n diary deployment/diary 2>/dev/null || true"
        assert block_until(lambda: site.run(diary)) == "monday\n"
        site.run("howbectl delete pods -n diary --all; howbectl rollout status -n diary deployment/diary")
        assert block_until(lambda: site.run(diary)) == "monday\n"
        lab.lose_power("h2")
        lab.start_host("h2")
        block_until(lambda: site.run("howbectl apply -f - || true", text=FAILING_JOB))
        block_until(lambda: "after-reboot" in posts.read_text())
