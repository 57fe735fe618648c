"""`howbectl stack history|config|diff`, and what `why` says of revisions. No controller runs."""

from __future__ import annotations

import json
import os
import shlex
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.stack_history_pb2 import RevisionContent, StackHistory, StoredFile
from h9s.cli.session import Session
from h9s.client.client import Client
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.verdict import Subject
from h9s.stacks.history import storage
from h9s.stacks.members import Stack
from h9s.stacks.standing import of_stack_with_history
from tests.integration.cli.conftest import Howbectl, Run
from tests.integration.cli.support import deploy, make_user

WEB = "# The shop.\nservices:\n  web:\n    image: web:1\n"
WITH_PASSWORD = WEB + "    environment: {PASSWORD: '${PASSWORD}'}\n"
ESCAPE = "\x1b[2J"


def write(files: dict[str, str | bytes]) -> None:
    for name, content in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(content if isinstance(content, bytes) else content.encode())


def deploy_with_data(run: Run, arguments: str) -> None:
    """Deploy a stack that has data folders. Its claims are created first, because no pod could fill them."""
    run("apply -f -", stdin=run(f"stack deploy --print {arguments}"))
    run(f"stack deploy -d --timeout 5s {arguments}")


def set_rollout(namespace: str, *, is_done: bool) -> None:
    """Report the rollouts as finished or as stuck, in place of the controller."""

    async def work(client: Client) -> None:
        for each in (await client.list(Deployment, namespace)).items:
            status, ready = each.status, each.spec.replicas if is_done else 0
            status.observed_generation = each.metadata.generation
            status.replicas = status.updated_replicas = status.ready_replicas = status.available_replicas = (
                ready
            )
            del status.conditions[:]
            reason = "NewReplicaSetAvailable" if is_done else "ProgressDeadlineExceeded"
            status.conditions.add(type="Progressing", status=str(is_done), reason=reason)
            await client.update_status(each)

    Session().run(work)


def rewrite(name: str, change: Callable[[StackHistory, RevisionContent], None]) -> None:
    """Change a stack's record and the content of its last revision, as any editor can."""

    async def work(client: Client) -> None:
        stack = Stack(name, name)
        history = await storage.read_history(client, stack)
        content = await storage.read_content(client, stack, history.revision())
        change(history.record, content)
        secrets = storage.content_secrets(stack, 1, content, client.rng.randbytes(4).hex())
        history.revision().content_secrets[:] = [each.metadata.name for each in secrets]
        await client.commit(storage.write_operations(history, history.record, secrets, ()))

    Session().run(work)


def rows(run: Run, stack: str) -> list[tuple[str, str, str]]:
    """Return the revision, UP and the changes of each row."""
    titles, *lines = run(f"stack history {stack}").splitlines()
    up, changes = titles.index("UP"), titles.index("CHANGES")
    return [(line.split()[0], line[up:changes].strip(), line[changes:]) for line in lines]


def deploy_export(howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, command: str) -> list[str]:
    """Run the command that --output-dir has printed, and return the lines about changed objects."""
    _, folder, _, _, *arguments = shlex.split(command)
    monkeypatch.chdir(folder)
    monkeypatch.setenv("PWD", os.getcwd())
    result = howbectl(shlex.join([*arguments, "-d", "--timeout", "5s"]))
    assert result.exit_code == 0, result.stderr
    return [line for line in result.lines if not line.endswith(" unchanged")]


def test_the_history_has_revisions_rollbacks_and_gaps(run: Run) -> None:
    deploy(run, "story", WEB)
    set_rollout("story", is_done=True)
    deploy(run, "story", WEB.replace("web:1", "web:2"))
    run("stack rollback -d story")
    set_rollout("story", is_done=True)
    run("set image deployment/web web=web:9 -n story")
    assert rows(run, "story") == [
        ("1", "yes", "added web"),
        ("2", "no", "web: web:1 -> web:2; files: compose.yaml"),
        ("3", "unknown", "rollback to 1: web: web:2 -> web:1; files: compose.yaml"),
        ("-", "-", "without a revision: deployment.apps/web was changed"),
    ]
    run("stack redeploy -d --force story")
    set_rollout("story", is_done=True)
    assert rows(run, "story")[3:] == [
        ("-", "-", "without a revision: deployment.apps/web was changed"),
        ("4", "yes", "redeploy: web: web:9 -> web:1"),
    ]
    document = json.loads(run("stack history story -o json"))
    assert {"options", "ties", "warnings"} < document.keys()
    assert [each["up"] for each in document["revisions"]] == [True, False, None, True]
    assert "restored: 1" in run("stack history story -o yaml")
    assert json.loads(run("stack ls -n story -o json"))[0]["revision"] == "4"


def test_the_history_outlives_a_removal_that_keeps_volumes(run: Run) -> None:
    text = WEB + "    volumes: ['data:/data']\nvolumes: {data: }\n"
    deploy(run, "gone", text)
    run("stack rm gone")
    removal = ("-", "-", "without a revision: the stack was removed")
    assert rows(run, "gone")[1:] == [removal]
    assert run("stack config gone") == text
    assert "`howbectl stack rollback gone --to 1`" in run("why stack/gone")
    run("stack rollback -d gone --to 1")
    assert rows(run, "gone")[1] == removal


def test_a_viewer_sees_the_history_and_no_files(howbectl: Howbectl, run: Run) -> None:
    vic = make_user(run, "vic", "--clusterrole=view")
    write({"compose.yaml": WITH_PASSWORD, ".env": "PASSWORD=hunter2"})
    run("stack deploy -d blog -n vic")
    shown = howbectl(f"stack history blog -o yaml {vic}")
    assert (shown.exit_code, shown.stderr) == (0, "")
    assert "hunter2" not in shown.stdout
    assert "did you mean `blog -n vic`?" in howbectl(f"stack history blgo {vic}").stderr
    assert "stored in Secrets" in howbectl(f"stack config blog {vic}").stderr
    assert howbectl(f"stack diff blog {vic}").exit_code == 2
    run("create role secrets --verb=get --resource=secrets -n vic")
    run("create rolebinding secrets --role=secrets --user=vic -n vic")
    assert run(f"stack diff blog {vic}") == ""


def test_who_may_not_read_everything_gets_the_rest(howbectl: Howbectl, run: Run) -> None:
    una = make_user(run, "una")
    deploy(run, "una", WEB)
    run(
        "create role some --verb=get,list --resource=deployments,statefulsets,daemonsets,jobs,services -n una"
    )
    run("create rolebinding some --role=some --user=una -n una")
    assert "revision" not in run(f"why stack/una {una}")
    assert run(f"stack ls -n una {una}").split()[-1] == "<none>"
    run("create role maps --verb=list --resource=configmaps -n una")
    run("create rolebinding maps --role=maps --user=una -n una")
    shown = howbectl(f"stack history una {una}")
    assert len(shown.lines) == 2
    assert "since revision 1 is not shown" in shown.stderr
    assert "was deleted" not in run(f"why stack/una {una}")


def test_a_missing_history_is_explained(howbectl: Howbectl, run: Run) -> None:
    run("apply -f -", stdin=run("stack deploy --print -c - applied", stdin=WEB))
    deploy(run, "elsewhere -n far", WEB)
    assert "has no history yet" in howbectl("stack history applied").stderr
    assert "name its namespace with -n: far" in howbectl("stack config elsewhere").stderr
    assert "did you mean `elsewhere -n far`?" in howbectl("stack history elswhere").stderr
    assert "its history has 1" in howbectl("stack config elsewhere -n far --revision 7").stderr


def test_a_damaged_history_hinders_neither_ls_nor_why(howbectl: Howbectl, run: Run) -> None:
    deploy(run, "torn", WEB)

    async def damage(client: Client) -> None:
        config_map = await client.get(ConfigMap, "torn-stack-history", "torn")
        config_map.data["history-v1.json"] = "{"
        await client.update(config_map)

    Session().run(damage)
    assert "is damaged" in howbectl("stack history torn").stderr
    assert run("stack ls -n torn").split()[-1] == "<none>"
    run("why stack/torn")


def test_config_prints_files_as_written_and_values_only_on_request(howbectl: Howbectl, run: Run) -> None:
    write({"compose.yaml": WITH_PASSWORD.rstrip(), ".env": "PASSWORD=hunter2\nOTHER=1"})
    run("stack deploy -d shown")
    one = howbectl("stack config shown")
    assert one.stdout == WITH_PASSWORD.rstrip()
    assert "PASSWORD: --variables" in one.stderr
    assert run("stack config shown --variables") == "PASSWORD=hunter2\n"

    more = "    env_file: app.env\n    volumes: ['./conf:/conf:ro', './data:/data']\n"
    write({"compose.yaml": WEB + more, "app.env": "KEY=hunter3", "conf/logo": b"\0\1", "data/db": "rows"})
    deploy_with_data(run, "shown")
    several = howbectl("stack config shown")
    assert several.stdout.startswith(f"==> compose.yaml <==\n{WEB}")
    assert "==> conf/logo <==\n(a binary file of 2 bytes)" in several.stdout
    assert "hunter3" not in several.stdout
    assert "not stored: data" in several.stderr
    assert run("stack config shown --file ./conf/logo") == "\0\1"
    assert "it has compose.yaml, app.env and conf/logo" in howbectl("stack config shown --file x").stderr
    assert run("stack config shown --revision 1") == WITH_PASSWORD.rstrip()


def test_files_of_variables_and_secrets_are_shown_only_on_request(howbectl: Howbectl, run: Run) -> None:
    more = (
        "    env_file: env/db\n    secrets: [key]\nsecrets: {key: {file: key.txt}}\ninclude: [other.yaml]\n"
    )
    other = {"include": [{"path": "job/compose.yaml", "env_file": "job/values"}]}
    job = {"services": {"job": {"image": "job:1", "environment": ["C=$C"]}}}
    write({"compose.yaml": WEB + more, "other.yaml": json.dumps(other), "job/compose.yaml": json.dumps(job)})
    write({"env/db": "A=hunter1", "key.txt": "hunter2", "job/values": "C=hunter3"})
    run("stack deploy -d hidden")
    write({"env/db": "A=hunter4", "key.txt": "hunter5", "job/values": "C=hunter6"})

    config, diff = run("stack config hidden"), howbectl("stack diff hidden").stdout
    assert "hunter" not in config + diff
    assert (config.count("may have passwords"), diff.count("differ: --show-values")) == (3, 3)
    assert run("stack config hidden --file key.txt") == "hunter2"
    assert {"+A=hunter4", "+hunter5"} < set(howbectl("stack diff hidden --show-values").lines)


@pytest.mark.parametrize("command", ["diff", "deploy -d"])
def test_a_required_variable_is_kept_if_the_stack_is_named(howbectl: Howbectl, run: Run, command) -> None:
    write({"compose.yaml": "name: required\n" + WITH_PASSWORD.replace("D}'", "D:?}'"), ".env": "PASSWORD=a"})
    run("stack deploy -d")
    Path(".env").unlink()
    assert "give the stack's name" in howbectl(f"stack {command} --keep-variables").stderr
    run(f"stack {command} --keep-variables required")


def test_variables_are_read_back_exactly(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    values = [
        "",
        " a ",
        "a #b",
        "it's",
        '"',
        "$A ${B} $$",
        "'$A",
        "a\\",
        "\\n",
        "\\$'",
        "a\r\nb\t",
        ESCAPE,
        "ü\x85",
    ]
    names = [f"V{index}" for index in range(len(values))]
    write({"compose.yaml": f"{WEB}    environment: {names}\n"})
    with monkeypatch.context() as shell:
        for name, value in zip(names, values, strict=True):
            shell.setenv(name, value)
        run("stack deploy -d odd")
    printed = run("stack config odd --variables")
    assert printed.count("\n") == len(values)
    assert "\x1b" not in printed
    write({".env": printed})
    assert run("stack diff odd") == ""


def test_a_deploy_from_the_output_folder_changes_nothing(
    howbectl: Howbectl, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    mounts = (
        "['./run.sh:/run.sh:ro', '../shared:/shared:ro', './data:/data', './app.db:/app.db', './new:/new']"
    )
    write(
        {
            "a/shop/base.yaml": f"{WITH_PASSWORD}    volumes: {mounts}\n",
            "a/shop/live.yaml": "services: {debug: {image: 'shell:1', profiles: [debug]}}",
            "a/shop/.env": "PASSWORD='a $b'",
            "a/shop/run.sh": "#!/bin/sh",
            "a/shared/x.conf": "x",
        }
    )
    Path("a/shop/run.sh").chmod(0o755)
    write({"a/shop/data/db": "rows", "a/shop/app.db": "rows"})
    run("create namespace other")
    deploy_with_data(run, "-c a/shop/base.yaml -c a/shop/live.yaml --profile debug again -n other")
    written = howbectl("stack config again -n other --output-dir out")
    arguments = "-c base.yaml -c live.yaml --profile debug again -n other"
    assert written.stdout == f"cd out/shop && howbectl stack deploy {arguments}\n"
    assert "not stored: app.db, data" in written.stderr
    assert stat.S_IMODE(Path("out/shop/.env").stat().st_mode) == 0o600
    assert "not an empty folder" in howbectl("stack config again -n other --output-dir out").stderr
    assert deploy_export(howbectl, monkeypatch, written.stdout) == []
    assert len(rows(run, "again -n other")) == 1
    assert run(f"stack diff {arguments}") == ""


@pytest.mark.parametrize(
    ("name", "more"),
    [
        ("own-env", "    env_file: .env\n"),
        ("project-name", "    labels: {project: '${COMPOSE_PROJECT_NAME}'}\n"),
        ("shell-folder", "    volumes: ['${PWD}/conf:/conf:ro']\n"),
    ],
)
def test_the_output_folder_keeps_what_came_from_the_surroundings(
    howbectl: Howbectl, run: Run, monkeypatch: pytest.MonkeyPatch, name: str, more: str
) -> None:
    write(
        {"p/compose.yaml": f"name: {name}\n{WITH_PASSWORD}{more}", "p/.env": "PASSWORD=file", "conf/a": "a"}
    )
    with monkeypatch.context() as shell:
        shell.setenv("PASSWORD", "shell")
        shell.setenv("PWD", os.getcwd())
        run("stack deploy -d -c p/compose.yaml")
    assert deploy_export(howbectl, monkeypatch, run(f"stack config {name} --output-dir out")) == []


def test_a_forged_revision_stays_in_its_folder_and_off_the_terminal(howbectl: Howbectl, run: Run) -> None:
    deploy(run, "forged", WEB)

    def forge(record: StackHistory, content: RevisionContent) -> None:
        revision = record.revisions[-1]
        revision.author, revision.time = f"{ESCAPE}\n9", 10**11
        revision.changes.append(f"{ESCAPE}\n9")
        for path in ("../" * 40 + "up", f"{os.getcwd()}/absolute", f"a/../../{ESCAPE}"):
            content.files[path].CopyFrom(StoredFile(content=ESCAPE.encode(), mode=0o4755))

    rewrite("forged", forge)
    assert len(rows(run, "forged")) == 1
    for line in ("history", "config", "config --output-dir deep/out", "diff -c -"):
        result = howbectl(f"stack {line} forged", stdin=WEB)
        assert result.stdout
        assert "\x1b" not in result.stdout + result.stderr
    assert "\x1b" not in run("why stack/forged")
    files = [each for each in Path().rglob("*") if each.is_file()]
    assert len(files) == 4
    assert all(each.is_relative_to("deep/out") and not each.stat().st_mode & stat.S_ISUID for each in files)

    rewrite("forged", lambda _, content: content.files["compose.yaml/x"].CopyFrom(StoredFile()))
    assert "both a file and a folder" in howbectl("stack config forged --output-dir second").stderr
    rewrite("forged", lambda record, _: setattr(record.revisions[-1], "time", 2**62))
    assert "is damaged" in howbectl("stack history forged").stderr
    assert not Path("second").exists()


def test_diff_compares_files_and_variables(howbectl: Howbectl, run: Run) -> None:
    text = f"name: compared\n{WITH_PASSWORD}"
    write({"compose.yaml": text, ".env": "PASSWORD=hunter2"})
    run("stack deploy -d")
    assert run("stack diff") == ""
    assert run("stack diff -c -", stdin=text) == ""
    write({"compose.yaml": text.replace("web:1", "web:2"), ".env": "PASSWORD=hunter3"})
    changed = howbectl("stack diff")
    assert changed.exit_code == 1
    assert {"+++ here/compose.yaml", "+    image: web:2", "+PASSWORD (new value)"} < set(changed.lines)
    assert "hunter" not in changed.stdout + changed.stderr
    assert "+PASSWORD=hunter3" in howbectl("stack diff --show-values").lines

    run("stack deploy -d --routing ingress")
    assert howbectl("stack diff --revision 1").stdout == changed.stdout
    between = howbectl("stack diff compared --revision 1 --revision 2")
    assert {"-web: web:1", "+web: web:2", "+--routing ingress"} < set(between.lines)
    assert howbectl("stack diff --from 1 --to 2") == between

    Path(".env").unlink()
    assert "-PASSWORD" in howbectl("stack diff").lines
    assert run("stack diff --keep-variables") == ""
    run("scale deployment/web --replicas=3 -n compared")
    scaled = howbectl("stack diff --keep-variables")
    assert (scaled.exit_code, scaled.stdout) == (1, "")
    assert "since revision 2: deployment.apps/web was scaled" in scaled.stderr


@pytest.mark.parametrize("line", ["", "nothing", "compose.yaml", "x --to 2", "x --from 1 --to 2 -c a.yaml"])
def test_an_error_of_diff_is_not_taken_for_a_difference(howbectl: Howbectl, line: str) -> None:
    assert howbectl(f"stack diff {line}").exit_code == 2


def test_a_stack_from_git_compares_with_a_checkout(howbectl: Howbectl, run: Run) -> None:
    text = WITH_PASSWORD + "    volumes: ['./a.conf:/a.conf:ro']\n"
    write({"compose.yaml": text, ".env": "PASSWORD=hunter2", "a.conf": "a"})
    run("stack deploy -d synced")

    def as_from_sync(record: StackHistory, content: RevisionContent) -> None:
        record.revisions[-1].git.sync, record.revisions[-1].git.commit = "home", "abcdef01" * 5
        content.directory = "/run/checkout/synced"
        content.variables["PASSWORD"].encrypted = True

    rewrite("synced", as_from_sync)
    write({".env": "PASSWORD=ENC[AES256_GCM,data:eA==,iv:eA==,tag:eA==,type:str]"})
    Path("a.conf").chmod(0o664)
    same = howbectl("stack diff synced")
    assert (same.exit_code, same.stderr) == (0, "Only the sync can compare PASSWORD.\n")
    assert "sync home, commit abcdef0" in run("stack history synced")


def test_why_shows_a_change_by_hand_and_raises_no_alarm(run: Run) -> None:
    def why(subject: str = "stack/hand") -> dict[str, str]:
        set_rollout("hand", is_done=True)
        document: dict[str, str] = json.loads(run(f"why {subject} -n hand -o json"))
        return document

    deploy(run, "hand", WEB)
    level = why()["level"]
    for control in ("stop", "start", "restart"):
        run(f"stack {control} -d hand")
        assert why()["evidence"][-1].startswith("stack hand is at revision 1, from ")
    earlier = Session().run(lambda client: client.cluster_status()).revision

    run("scale deployment/web --replicas=3 -n hand")
    for subject in ("stack/hand", "deployment/web"):
        assert why(subject)["evidence"][-1] == "since revision 1, deployment.apps/web was scaled"
        assert "stays until the next deploy" in why(subject)["nextStep"]
    assert why()["level"] == level
    assert "`howbectl stack rollback hand --to 1`" in why()["nextStep"]
    stack = Subject("Stack", "hand", "hand")
    past = Session().run(lambda client: Reader(client, revision=earlier).ask(of_stack_with_history, stack))
    assert past.evidence[-1].startswith("stack hand is at revision 1")

    run("stack rollback -d hand --to 1")
    assert json.loads(run("get deployment web -n hand -o json"))["spec"]["replicas"] == 1
    run("autoscale deployment web --max=5 -n hand")
    run("scale deployment/web --replicas=3 -n hand")
    assert "scaled" not in str(why())
    assert rows(run, "hand")[-1][0] == "2"


def test_a_revision_that_does_not_come_up_names_the_rollback(howbectl: Howbectl, run: Run) -> None:
    assert "rollback" not in howbectl("stack deploy --timeout 0.1s -c - stuck", stdin=WEB).stderr
    set_rollout("stuck", is_done=True)
    failed = howbectl("stack deploy --timeout 0.1s -c - stuck", stdin=WEB.replace("web:1", "web:2"))
    advice = "`howbectl stack rollback stuck` returns to revision 1"
    assert advice in failed.stderr
    set_rollout("stuck", is_done=False)
    assert advice in run("why stack/stuck")
