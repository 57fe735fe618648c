"""The revisions that deploys store. No controller runs, so nothing here waits for pods."""

from __future__ import annotations

import base64
import json
import os
import zlib
from pathlib import Path

import pytest

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.api.manifests.codec import from_dict
from h9s.api.stacks.stack_history import history_of
from h9s.client.client import Client
from tests.builders.stacks import USERS, traefik_stack
from tests.waiting import TIMEOUT_SECONDS

SHOP = """\
# The shop.
services:
  web:
    image: web:${TAG:-1}
  db:
    image: db:1
    environment: {PASSWORD: "${DB_PASSWORD}"}
    volumes: ["data:/data"]
volumes:
  data:
"""


class Shop:
    """A stack with a name of its own, whose files are in the current folder."""

    def __init__(self, howbectl, run, name):
        self.howbectl, self.run, self.name = howbectl, run, name

    def deploy(self, options="", *, text=None, env=None):
        """Return the lines about objects that have changed."""
        for name, content in (("compose.yaml", text), (".env", env)):
            if content is not None:
                Path(name).write_text(content)
        return self.changes(f"deploy {options}")

    def changes(self, command):
        lines = self.run(f"stack {command} -d {self.name}").splitlines()
        return [line for line in lines if not line.endswith(" unchanged")]

    def refusal(self, command):
        before = self.versions()
        result = self.howbectl(f"stack {command} -d {self.name}")
        assert result.exit_code == 1
        assert self.versions() == before
        return result.stderr

    def get(self, what):
        return json.loads(self.run(f"get {what} -n {self.name} -o json"))

    def versions(self):
        items = self.get("deployments,services,configmaps,secrets,pvc")["items"]
        return {
            (each["kind"], each["metadata"]["name"]): each["metadata"]["resourceVersion"] for each in items
        }

    def revisions(self):
        config_map = from_dict(self.get(f"configmap/{self.name}-stack-history"))
        assert isinstance(config_map, ConfigMap)
        return history_of(config_map).revisions

    def template(self, service):
        return self.get(f"deployment/{service}")["spec"]["template"]

    def container(self, service):
        return self.template(service)["spec"]["containers"][0]

    def password(self):
        reference = self.container("db")["env"][0]["valueFrom"]["secretKeyRef"]
        return base64.b64decode(self.get(f"secret/{reference['name']}")["data"][reference["key"]]).decode()


@pytest.fixture
def shop(howbectl, run):
    found = Shop(howbectl, run, f"shop-{os.urandom(4).hex()}")
    found.deploy(text=SHOP, env="DB_PASSWORD=first-password")
    return found


def test_each_change_is_a_revision_and_the_same_files_are_none(shop):
    before = shop.versions()
    assert shop.deploy() == []
    assert shop.deploy("--dry-run", text=SHOP.replace("db:1", "db:2")) != []
    assert shop.versions() == before
    assert shop.deploy(text=SHOP.replace("The shop", "Our shop")) == []
    assert shop.deploy(env="DB_PASSWORD=first-password\nTAG=2") == ["deployment.apps/web configured"]
    assert [(each.number, each.author, list(each.changes)) for each in shop.revisions()] == [
        (1, "admin", ["added db and web"]),
        (2, "admin", ["files: compose.yaml"]),
        (3, "admin", ["web: web:1 -> web:2", "variables: TAG"]),
    ]


def test_the_last_ten_revisions_are_kept_with_their_secrets(shop):
    for tag in range(2, 13):
        shop.deploy(env=f"DB_PASSWORD=first-password\nTAG={tag}")
    revisions = shop.revisions()
    assert [each.number for each in revisions] == list(range(3, 13))
    secrets = {each["metadata"]["name"] for each in shop.get("secrets -l h9s.io/history-of")["items"]}
    assert secrets == {name for each in revisions for name in each.content_secrets}
    assert "its history has 3, 4" in shop.refusal("rollback --to 2")


def test_a_deploy_without_the_env_file_is_refused(shop):
    Path(".env").unlink()
    for options in ("", "--dry-run"):
        said = shop.refusal(f"deploy {options}")
        assert "DB_PASSWORD" in said
        assert "--keep-variables" in said
        assert "first-password" not in said
    assert shop.deploy("--keep-variables", text=SHOP.replace("db:1", "db:2")) == [
        "deployment.apps/db configured"
    ]
    assert shop.password() == "first-password"
    Path(".env").write_text("DB_PASSWORD=")
    assert (
        "DB_PASSWORD, and this deploy makes it empty" in shop.howbectl(f"stack deploy -d {shop.name}").stderr
    )
    assert shop.container("db")["env"] == [{"name": "PASSWORD"}]


@pytest.mark.parametrize(
    "use", ["environment: [DB_PASSWORD]", "env_file: db.env", "command: run $DB_PASSWORD"]
)
def test_each_way_to_use_a_variable_counts(shop, use):
    Path("db.env").write_text("PASSWORD=${DB_PASSWORD}")
    shop.deploy(text=SHOP.replace('environment: {PASSWORD: "${DB_PASSWORD}"}', use))
    Path(".env").unlink()
    assert "--keep-variables" in shop.refusal("deploy")


def test_a_variable_that_is_no_longer_used_or_has_a_default_may_go(shop):
    shop.deploy(env="DB_PASSWORD=first-password\nTAG=2")
    Path("compose.yaml").write_text(SHOP.replace("${DB_PASSWORD}", "plain"))
    Path(".env").unlink()
    result = shop.howbectl(f"stack deploy -d {shop.name}")
    assert result.exit_code == 0
    assert "revision 2 has a value for TAG, and this deploy has none" in result.stderr


def test_the_variables_are_guarded_for_as_long_as_the_volumes_stay(shop):
    shop.run(f"stack rm -d {shop.name}")
    Path(".env").unlink()
    assert "--keep-variables" in shop.refusal("deploy")
    shop.changes("rollback --to 1")
    assert shop.password() == "first-password"
    shop.run(f"stack rm -d --volumes {shop.name}")
    assert shop.get("configmaps,secrets -l h9s.io/history-of")["items"] == []


def test_a_rollback_gives_the_pods_exactly_their_earlier_template(shop, tmp_path, monkeypatch):
    first = shop.template("db"), shop.template("web")
    more = SHOP.replace(
        "volumes:\n  data:", "  cache: {image: cache, volumes: [cache:/c]}\nvolumes:\n  cache:\n  data:"
    )
    for number in range(3):
        shop.deploy(text=more, env=f"DB_PASSWORD=password-{number}\nTAG=2")
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path / "elsewhere")
    assert "deployment.apps/cache pruned" in shop.changes("rollback --to 1")
    assert (shop.template("db"), shop.template("web"), shop.password()) == (*first, "first-password")
    assert {each["metadata"]["name"] for each in shop.get("pvc")["items"]} == {"data", "cache"}
    last = shop.revisions()[-1]
    assert (last.number, last.action, last.restored) == (5, "Rollback", 1)


def test_a_rollback_does_not_guess_if_nothing_was_up(shop):
    shop.deploy(env="DB_PASSWORD=other")
    assert "no earlier revision that was up" in shop.refusal("rollback")


def test_a_change_by_hand_stays_until_the_next_deploy(shop):
    before = shop.template("web")
    shop.run(f"set env -n {shop.name} deployment/web DEBUG=1")
    assert "deployment.apps/web was changed" in shop.refusal("redeploy")
    result = shop.howbectl(f"stack deploy -d {shop.name}")
    assert "what was changed since revision 1: deployment.apps/web" in result.stderr
    assert shop.template("web") == before
    assert shop.revisions()[-1].gap == ["deployment.apps/web was changed"]


@pytest.mark.parametrize(("autoscaled", "image"), [("db", "web:2"), ("web", "web:1")])
def test_a_rollback_takes_back_only_the_scaling_unless_an_autoscaler_did_it(shop, autoscaled, image):
    shop.deploy(env="DB_PASSWORD=first-password\nTAG=2")
    rewrite_history(shop, lambda revisions: [each.update(outcome="Up") for each in revisions])
    shop.run(f"autoscale -n {shop.name} deployment/{autoscaled} --max=5")
    shop.run(f"scale -n {shop.name} deployment/web --replicas=3")
    assert "deployment.apps/web was scaled" in shop.refusal("redeploy")
    rollback = shop.howbectl(f"stack rollback -d {shop.name}")
    assert "what was changed since revision 2: deployment.apps/web" in rollback.stderr
    assert shop.container("web")["image"] == image
    assert shop.get("deployment/web")["spec"]["replicas"] == 1


def test_a_restart_is_no_change_and_a_redeploy_starts_nothing_unasked(shop):
    shop.run(f"stack restart -d -y {shop.name}")
    assert shop.changes("redeploy") == []
    shop.run(f"stack stop -d -y {shop.name} web")
    assert "would start the stopped services" in shop.refusal("redeploy")
    assert shop.changes("redeploy --force") == ["deployment.apps/web configured"]
    assert shop.revisions()[-1].gap == []


def test_stored_files_write_nothing_outside_of_the_namespace(shop):
    nfs = "  data: {driver_opts: {type: nfs, o: addr=192.0.2.1, device: ':/export'}}"
    shop.run(f"stack rm -d --volumes {shop.name}")
    shop.name += "-nfs"
    (volume,) = (
        line.split()[0]
        for line in shop.deploy(text=SHOP.replace("  data:\n", nfs))
        if "persistentvolume/" in line
    )
    shop.run(f"delete {volume} --wait=false")
    shop.howbectl(f"patch {volume} --type merge -p", '{"metadata": {"finalizers": null}}')
    assert "outside of the stack's namespace" in shop.refusal("redeploy")


def test_the_name_of_a_file_is_no_name_of_a_stack(howbectl):
    Path("compose.yaml").write_text(SHOP)
    result = howbectl("stack deploy compose.yaml")
    assert result.exit_code != 0
    assert "use -c compose.yaml" in result.stderr
    assert "compose-yaml" not in howbectl("get namespaces").stdout


def test_a_folder_of_the_same_name_does_not_replace_another_stack(howbectl, run):
    def deploy(parent, image, name=""):
        Path(parent, "namesake").mkdir(parents=True, exist_ok=True)
        Path(parent, "namesake/compose.yaml").write_text(f"services: {{db: {{image: '{image}'}}}}")
        return howbectl(f"stack deploy -d -c {parent}/namesake/compose.yaml {name}")

    assert deploy("one", "postgres:16").exit_code == 0
    assert "there is a stack namesake already" in deploy("other", "mysql:8").stderr
    assert "postgres:16" in run("stack services namesake")
    assert deploy("checkout", "postgres:17").exit_code == 0
    assert deploy("checkout", "pgvector:17").exit_code == 0
    assert deploy("other", "mysql:8", "namesake").exit_code == 0


def test_deploys_at_the_same_time_each_get_a_revision(shop, start):
    for tag in "234":
        Path(f"{tag}.env").write_text(f"TAG={tag}\nDB_PASSWORD=password-{tag}")
    processes = [start(f"stack deploy -d --env-file {tag}.env {shop.name}") for tag in "234"]
    for process in processes:
        _, errors = process.communicate(timeout=TIMEOUT_SECONDS)
        assert process.returncode == 0, errors
    revisions = shop.revisions()
    assert [(each.number, list(each.gap)) for each in revisions] == [(1, []), (2, []), (3, []), (4, [])]
    image = shop.container("web")["image"]
    assert (revisions[-1].services["web"].image, shop.password()) == (image, f"password-{image[-1]}")


def large(shop_text):
    """Return the file with secrets that no single transaction can hold, and that cannot be compressed."""
    for name in "abc":
        Path(name).write_bytes(os.urandom(900_000))
    text = shop_text.replace("  db:\n", "    secrets: [a, b, c]\n  db:\n")
    return text + "secrets: {a: {file: a}, b: {file: b}, c: {file: c}}"


@pytest.mark.parametrize("is_large", [False, True], ids=["small", "large"])
def test_a_deploy_that_is_killed_at_any_write_leaves_the_old_revision_or_the_new_one(
    shop, monkeypatch, is_large
):
    real_commit = Client.commit

    class Killed(BaseException):
        """Passes every handler of errors, as the end of the process would."""

    def state():
        last = shop.revisions()[-1]
        # A redeploy reads the stored files, and refuses a stack that differs from them.
        assert shop.changes("redeploy") == []
        return last.number, shop.container("web")["image"], shop.password()

    old, new = state(), (2, "web:2", "second-password")
    Path("compose.yaml").write_text(large(SHOP) if is_large else SHOP)
    Path(".env").write_text("TAG=2\nDB_PASSWORD=second-password")
    allowed = 0
    while (found := state()) != new:
        assert found == old
        left = allowed

        async def commit(client, operations, *, dry_run=False, **options):
            nonlocal left
            if not dry_run and (left := left - 1) < 0:
                raise Killed
            return await real_commit(client, operations, dry_run=dry_run, **options)

        with monkeypatch.context() as patched:
            patched.setattr(Client, "commit", commit)
            try:
                shop.run(f"stack deploy -d {shop.name}")
            except Killed:
                allowed += 1
    assert allowed >= (3 if is_large else 1)
    secrets = {each["metadata"]["name"] for each in shop.get("secrets -l h9s.io/history-of")["items"]}
    assert secrets == {name for each in shop.revisions() for name in each.content_secrets}


def test_the_history_of_the_largest_stack_fits(howbectl, run):
    stack = Shop(howbectl, run, "largest")
    services = {
        f"service-with-a-long-name-{n}": {"image": f"registry.test/team/app-{n}:$TAG"} for n in range(500)
    }
    for tag in range(2):
        stack.deploy(text=json.dumps({"services": services}), env=f"TAG={tag}")
    assert [len(each.services) for each in stack.revisions()] == [500, 500]
    assert stack.changes("redeploy") == []


def stored_content(shop):
    (name,) = shop.revisions()[-1].content_secrets
    compressed = base64.b64decode(shop.get(f"secret/{name}")["data"]["content-v1"])
    return RevisionContent.FromString(zlib.decompress(compressed))


def test_the_env_file_of_an_included_project_is_guarded_and_stored_in_part(howbectl, run):
    Path("db").mkdir()
    Path("db/compose.yaml").write_text(SHOP)
    Path("db/.env").write_text("DB_PASSWORD='fir$t \\ word'\nOF_ANOTHER_STACK=unrelated")
    shop = Shop(howbectl, run, "includes")
    shop.deploy(text="include: [db/compose.yaml]")
    assert "unrelated" not in str(stored_content(shop))
    assert shop.changes("redeploy") == []
    Path("db/.env").unlink()
    assert "DB_PASSWORD" in shop.refusal("deploy")
    assert shop.deploy("--keep-variables") == []
    assert shop.password() == "fir$t \\ word"


def test_a_service_of_another_profile_keeps_its_variable_and_leaves_with_a_rollback(shop):
    text = SHOP.replace("  db:\n", "  debug: {image: a, profiles: [debug], command: run $KEY}\n  db:\n")
    shop.deploy(text=text, env="DB_PASSWORD=first-password\nKEY=k")
    shop.deploy("--profile debug")
    Path(".env").write_text("DB_PASSWORD=first-password")
    assert "KEY" in shop.refusal("deploy")
    assert "deployment.apps/debug pruned" in shop.changes("rollback --to 2")


def test_stacks_in_one_namespace_can_have_secrets_of_the_same_name(run):
    for stack in ("one", "other"):
        text = f"services: {{{stack}: {{image: a, secrets: [key]}}}}\nsecrets: {{key: {{file: key}}}}"
        Path("key").write_text(stack)
        run(f"stack deploy -d -c - -n together {stack}", stdin=text)
    assert len(run("get secrets -n together -l h9s.io/stack -o name").split()) == 2


def test_a_deleted_secret_comes_back_under_its_name(shop):
    before = shop.template("db")
    shop.run(f"delete secret -n {shop.name} db-variables-r1")
    assert shop.deploy() == ["secret/db-variables-r1 created"]
    assert shop.template("db") == before


def test_a_deploy_resumes_what_was_paused_by_hand(shop):
    shop.run(f"rollout pause -n {shop.name} deployment/web")
    assert shop.deploy() == ["deployment.apps/web configured"]
    assert "paused" not in shop.get("deployment/web")["spec"]


def rewrite_history(shop, change):
    config_map = shop.get(f"configmap/{shop.name}-stack-history")
    history = json.loads(config_map["data"]["history-v1.json"])
    change(history["revisions"])
    config_map["data"]["history-v1.json"] = json.dumps(history)
    shop.run("replace -f -", stdin=json.dumps(config_map))


def test_a_rollback_passes_over_revisions_that_repeat_the_current_one(shop):
    shop.deploy(env="DB_PASSWORD=first-password\nTAG=2")
    shop.run(f"stack stop -d -y {shop.name}")
    shop.deploy()
    rewrite_history(shop, lambda revisions: [each.update(outcome="Up") for each in revisions])
    shop.changes("rollback")
    assert shop.container("web")["image"] == "web:1"


def test_the_history_alone_cannot_choose_an_image_or_break_a_deploy(shop):
    rewrite_history(shop, lambda revisions: revisions[0]["services"]["db"].update(image="other:1"))
    assert shop.changes("redeploy") == []
    rewrite_history(shop, lambda revisions: revisions[-1].update(number=2**31 - 1))
    result = shop.howbectl(f"stack deploy -d {shop.name}")
    assert (result.exit_code, "is damaged" in result.stderr) == (0, True)


def test_a_redeploy_keeps_the_digest_that_a_rollback_has_given_a_task(shop):
    shop.deploy(text=SHOP.replace("  db:\n", "  task: {image: 'task:1', restart: 'no'}\n  db:\n"))
    shop.deploy("--pull")
    digest = "sha256:" + "a" * 64
    rewrite_history(shop, lambda revisions: revisions[1]["services"]["task"].update(digest=digest))
    shop.changes("rollback --to 2")
    (job,) = shop.get("jobs")["items"]
    assert job["spec"]["template"]["spec"]["containers"][0]["image"] == f"task:1@{digest}"
    assert shop.changes("redeploy") == []


@pytest.mark.parametrize("label", ["traefik.http.routers.web.middlewares", USERS])
def test_a_redeploy_does_not_write_back_labels_that_were_changed_without_a_revision(howbectl, run, label):
    def text(value):
        labels = {"traefik.http.routers.web.rule": "Host(`a.test`)", label: value}
        return json.dumps({"services": {"web": {"image": "a", "deploy": {"replicas": 1, "labels": labels}}}})

    shop = Shop(howbectl, run, f"labels-{len(label)}")
    shop.deploy("--routing proxy", text=text("old"))
    printed = run(f"stack deploy --print --routing proxy -c - {shop.name}", stdin=text("new"))
    run("apply -f -", stdin=printed)
    assert "--force" in shop.refusal("redeploy")
    assert shop.changes("redeploy --force") != []


def test_a_redeploy_gives_entry_points_no_protection(howbectl, run):
    shop = Shop(howbectl, run, "edge")
    shop.deploy(text=json.dumps({"services": traefik_stack("office")}))
    run("delete configmap -n edge edge-stack-options")
    assert "protection of the entry points" in shop.refusal("redeploy --force")
