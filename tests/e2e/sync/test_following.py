"""What commits do to a cluster."""

from __future__ import annotations

import json

from cluster.slowness import scaled
from tests.builders.stacks import traefik_stack
from tests.e2e.sync.conftest import config_map, stack
from tests.waiting import block_until

CLAIM = "{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"
WITH_VOLUME = stack({"volumes": {"data": {}}}, volumes=["data:/mnt"])


def commit_three_folders(site):
    return site.commit(
        {
            "shop/compose.yaml": stack(),
            "apps/wiki/docker-compose.yml": stack(),
            "plain/a.yaml": config_map("a"),
        }
    )


def test_a_sync_that_the_user_declines_creates_nothing(site):
    commit_three_folders(site)
    said = site.add(account="", stdin="y\nn\n")
    assert "become root on every machine" in said
    assert "deployment.apps/web created" in said
    assert not site.names("syncs,secrets,serviceaccounts,clusterrolebindings -A -l h9s.io/sync") + site.names(
        "syncs"
    )
    assert "shop" not in site.names("namespaces")


def test_a_good_commit_a_broken_one_and_its_revert(site):
    first = commit_three_folders(site)
    site.add()
    check_every_folder_is_at_the_commit(site, first)
    broken = site.push(
        {"shop/compose.yaml": "services: [", "apps/wiki/docker-compose.yml": stack(command=["false"])}, code=1
    )
    check_only_the_broken_folders_fail(site, first)
    check_why_and_history_name_the_commit(site, broken)
    check_a_revert_and_the_removal_of_the_sync_restart_no_healthy_pod(site)


def check_every_folder_is_at_the_commit(site, first):
    site.await_states()
    assert {path: it["commit"][:10] for path, it in site.folders().items()} == dict.fromkeys(
        ("shop", "apps/wiki", "plain"), first
    )


def check_only_the_broken_folders_fail(site, first):
    site.await_states(**{"shop": "Failed", "apps/wiki": "Unhealthy"})
    assert "shop/compose.yaml:" in site.folders()["shop"]["message"]
    assert site.folders()["plain"]["commit"][:10] == site.folders()["shop"]["deployedCommit"][:10] == first


def check_why_and_history_name_the_commit(site, broken):
    assert f"commit {broken} is not deployed from shop" in site.run("why").lower()
    assert f"from commit {broken} of sync {site.name}" in site.run("why stack/wiki")
    assert f"sync/{site.name}@{broken}" in site.run("history -n wiki deploy/web")


def check_a_revert_and_the_removal_of_the_sync_restart_no_healthy_pod(site):
    pods = site.names("pods -n shop")
    site.server.git("revert", "--no-edit", "HEAD")
    site.sync("now")
    site.await_states()
    site.sync("rm")
    assert site.names("pods -n shop") == pods


def test_stacks_that_run_are_taken_over_without_a_restart(site, monkeypatch):
    names = ("same", "ahead", "local")
    site.commit(
        {
            "same/compose.yaml": stack(volumes=["./a.conf:/mnt/a.conf:ro"]),
            "same/a.conf": "a",
            "ahead/compose.yaml": stack(),
            "local/compose.yaml": stack(environment={"A": "$LOCAL"}),
            "apart/compose.yaml": stack(),
        }
    )
    monkeypatch.setenv("LOCAL", "not in Git")
    for name in (*names, "apart"):
        site.run(
            f"stack deploy -c {site.server.tree}/{name}/compose.yaml -n {name.replace('apart', 'elsewhere')}"
        )
    pods = [site.names(f"pods -n {name}") for name in names]
    site.commit({"ahead/compose.yaml": stack(environment={"A": "1"})})
    said = site.add(code=1)
    assert "same: it is already running, and nothing changes" in said
    assert "ahead: a deploy would restart web" in said
    assert "Warning: the running stack would get no value for LOCAL" in said
    assert "is in namespace elsewhere" in said
    site.push({"local/README": "", ".h9s.yaml": "folders: {apart: {namespace: elsewhere}}"}, code=1)
    assert "no value for LOCAL" in site.folders()["local"]["message"]
    site.await_states(ahead="Differs", local="Failed")
    assert [site.names(f"pods -n {name}") for name in names] == pods

    site.commit({"local/.env": "LOCAL=2"})
    site.sync("now", "--redeploy ahead/")
    site.await_states()
    assert [site.inside(name, "echo $A") for name in names] == ["\n", "1\n", "2\n"]


def test_a_takeover_changes_no_config_map_that_would_restart_pods(site):
    def manifests(name, follows, value):
        container = {"name": "a", "image": "busybox", "command": ["sleep", "1000"]}
        pod = {"containers": [container | {"envFrom": [{"configMapRef": {"name": name}}]}]}
        deployment = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": name, "annotations": {"h9s.io/rollout-on-change": follows}},
            "spec": {
                "selector": {"matchLabels": {"app": name}},
                "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
            },
        }
        return f"{config_map(name, a=value)}---\n{json.dumps(deployment)}"

    for name, follows in (("rolling", "true"), ("steady", "false")):
        site.run("apply -f -", stdin=manifests(name, follows, "1"))
        site.commit({f"{name}/a.yaml": manifests(name, follows, "2")})
    assert "rolling: a deploy would restart rolling" in site.add()
    assert [site.get(f"configmap {name}")["data"]["a"] for name in ("rolling", "steady")] == ["1", "2"]
    site.run("delete deployments rolling steady --wait=false")


def test_a_change_by_hand_is_shown_and_stays_until_a_commit_changes_the_folder(site):
    site.commit(
        {
            "hand/compose.yaml": stack(env_file="../common.env"),
            "common.env": "A=1",
            "notes/a.yaml": config_map("notes", a="1"),
        }
    )
    site.add()
    revision = site.get("configmap notes")["metadata"]["resourceVersion"]
    site.push({"notes/a.yaml": config_map("notes", a="2")})
    site.run("rollout restart -n hand deploy/web")
    site.await_states()
    site.run("scale -n hand deploy/web --replicas 0")
    site.run(f"undo configmap/notes --to-revision {revision}")
    site.push({"README.md": "other"})
    site.await_states(hand="Changed", notes="Changed")
    assert site.folders()["hand"]["message"] == "deployment/web was changed by admin/admin"
    site.push({"common.env": "A=2"})
    site.await_states(notes="Changed")
    assert site.inside("hand", "echo $A") == "2\n"
    assert site.get("configmap notes")["data"] == {"a": "1"}


def test_polls_follow_retry_and_write_nothing_without_news(site):
    site.commit(
        {
            "a/a.yaml": config_map("a, namespace: later"),
            "b/b.yaml": "apiVersion: v1\nkind: Namespace\nmetadata: {name: later}",
            "c/c.yaml": config_map("c, namespace: by-hand"),
            "d/compose.yaml": "{",
        }
    )
    site.add("--interval 10s", code=1)
    assert site.folders()["a"]["state"] == "Synced"
    site.run("create namespace by-hand")
    site.await_states(d="Failed")
    log, before = site.server.folder / "sshd.log", site.get(f"sync {site.name}")
    logins = log.read_text().count("Accepted")
    block_until(lambda: log.read_text().count("Accepted") >= logins + 2, seconds=scaled(60))
    assert site.get(f"sync {site.name}") == before
    site.commit({"d": None})
    site.await_states()
    site.sync("pause")
    site.commit({"e/e.yaml": config_map("e")})
    assert "is paused" in site.sync("now", code=1)
    assert site.run("get syncs --no-headers").split()[3:7] == ["True", "3", "0", "<none>"]
    assert "e: deployed" in site.sync("resume")


def test_stacks_wait_for_their_proxy(site):
    routed = stack(expose=[80], labels={"traefik.http.routers.a.rule": "Host(`a.test`)"})
    site.commit(
        {
            "app/compose.yaml": routed,
            "other/compose.yaml": stack(),
            "proxy/compose.yaml": "services: {traefik: {image: traefik",
            ".h9s.yaml": "folders:\n  proxy: {docker-socket: cluster}",
        }
    )
    site.add(code=1)
    site.await_states(app="Failed", proxy="Failed")
    assert site.folders()["app"]["message"] == "it is waiting for the proxy in proxy"
    site.push({"proxy/compose.yaml": json.dumps({"services": traefik_stack(ports=())})})
    assert site.names("deployments,ingresses -n app") == ["web"]


def test_pruning_is_optional_and_takes_no_claim_or_namespace(site):
    commit_stacks_and_manifests_with_data(site)
    site.add()
    site.push({"db": None, "bare": None, "m": None, "two/compose.yaml": stack()})
    check_nothing_is_pruned_by_default(site)
    check_pruning_removes_and_reports_what_left_the_repository(site)
    check_claims_and_namespaces_stay(site)
    check_a_stack_that_is_deployed_by_hand_is_not_pruned_again(site)


def commit_stacks_and_manifests_with_data(site):
    data = (
        f"apiVersion: v1\nkind: Namespace\nmetadata: {{name: kept}}\n---\napiVersion: v1\nkind:"
        f" PersistentVolumeClaim\nmetadata: {{name: kept}}\nspec: {CLAIM}\n"
    )
    two = json.loads(stack({"volumes": {"data": {}}}))
    two["services"]["db"] = json.loads(WITH_VOLUME)["services"]["web"]
    site.commit(
        {
            "db/compose.yaml": WITH_VOLUME,
            "bare/compose.yaml": stack(),
            "two/compose.yaml": json.dumps(two),
            "m/data.yaml": data,
            "m/gone.yaml": config_map("gone"),
        }
    )


def check_nothing_is_pruned_by_default(site):
    site.await_states(db="Orphaned", bare="Orphaned", m="Orphaned")
    assert "service db; pruning is off" in site.folders()["two"]["message"]
    assert len(site.names("deployments -A -l 'h9s.io/stack in (db,bare,two)'")) == 4


def check_pruning_removes_and_reports_what_left_the_repository(site):
    said = site.sync("set", "--prune")
    for what in (
        "stack/db in namespace db",
        "service db of stack two",
        "configmap/gone in namespace default",
    ):
        assert f"{what} was pruned" in said
    block_until(
        lambda: "stack/db in namespace db" in site.run(f"describe sync {site.name}").partition("Events")[2]
    )
    site.await_states(db="Orphaned", m="Orphaned")
    assert len(site.names("deployments -A -l 'h9s.io/stack in (db,bare,two)'")) == 1
    assert "gone" not in site.names("configmaps")


def check_claims_and_namespaces_stay(site):
    assert {"db", "bare", "kept"} <= {*site.names("namespaces")}
    assert [site.names(f"pvc -n {it}") for it in ("db", "two", "default")] == [["data"], ["data"], ["kept"]]


def check_a_stack_that_is_deployed_by_hand_is_not_pruned_again(site):
    site.run("stack deploy -d -c - db", stdin=WITH_VOLUME)
    site.sync("now")
    assert site.names("deployments -n db") == ["web"]


def test_pruning_reverts_no_change_by_hand_and_an_old_request_is_not_repeated(site):
    two = json.loads(stack())
    two["services"]["old"] = two["services"]["web"]
    site.commit({"held/compose.yaml": json.dumps(two)})
    site.add()
    site.commit({"held/compose.yaml": stack()})
    site.sync("now", "--redeploy held")
    request = site.get(f"sync {site.name}")["spec"]["request"]
    site.run("scale -n held deploy/web --replicas 0")
    site.sync("set", "--prune")
    assert "would revert a manual change" in site.folders()["held"]["message"]
    site.run_without_request(request=request)
    assert site.get("-n held deploy/web")["spec"]["replicas"] == 0
    assert site.names("deployments -n held") == ["old", "web"]
    site.sync("now", "--redeploy held")
    assert site.names("deployments -n held") == ["web"]


def test_a_renamed_folder_keeps_its_stack_and_data(site):
    site.commit({"notes/compose.yaml": WITH_VOLUME, "tv/compose.yaml": stack(image="busybox:1")})
    site.add("--prune")
    site.inside("notes", "echo kept >/mnt/a")
    uid = site.get("-n tv deploy/web")["metadata"]["uid"]
    site.push({"tv": None, "tele/compose.yaml": stack()[:-1]}, code=1)
    assert "it may have moved to tele" in site.folders()["tv"]["message"]
    assert site.get("-n tv deploy/web")["metadata"]["uid"] == uid

    site.push({"tele": None, "notes": None, "notebook/compose.yaml": WITH_VOLUME}, code=1)
    site.await_states(notes="Orphaned", notebook="Failed")
    assert "give the folder `name: notes`" in site.folders()["notebook"]["message"]
    site.push({".h9s.yaml": "folders: {notebook: {name: notes}}"})
    site.await_states()
    assert site.inside("notes", "cat /mnt/a") == "kept\n"

    site.commit({".h9s.yaml": "folders: {notebook: {name: fresh}}"})
    assert "new volumes" in site.sync("now")
    site.commit({".h9s.yaml": "folders: {notebook: {name: notes}}"})
    assert "new volumes" not in site.sync("now")
    assert site.inside("notes", "cat /mnt/a") == "kept\n"

    site.push({"notebook": None, ".h9s.yaml": None, "other/a.yaml": config_map("other")})
    site.await_states(notebook="Orphaned")
    for name in ("notes", "fresh"):
        site.run(f"stack rm --volumes {name}")
    site.await_states()


def test_a_takeover_does_not_lose_a_mounted_file_that_git_ignores(site):
    site.commit({"ro/compose.yaml": stack(volumes=["./conf:/mnt:ro"]), "ro/conf/a": "1"})
    (site.server.tree / "ro/conf/private.key").write_text("key")
    site.run(f"stack deploy -c {site.server.tree}/ro/compose.yaml")
    (site.server.tree / "ro/conf/private.key").unlink()
    assert "has /mnt/private.key, which is missing from the repository" in site.add()
    site.push({"ro/conf/a": "2"}, code=1)
    assert site.inside("ro", "cat /mnt/private.key") == "key"
    site.sync("now", "--redeploy ro")
    assert site.inside("ro", "ls /mnt") == "a\n"


def test_manifests_are_not_pruned_when_a_compose_file_joins_them(site):
    site.commit({"both/a.yaml": config_map("joined")})
    site.add("--prune")
    site.push({"both/compose.yaml": stack()}, code=1)
    assert "now it has a Compose file too" in site.folders()["both"]["message"]
    assert "joined" in site.names("configmaps")


def test_what_moves_or_is_ignored_is_not_pruned(site):
    site.commit(
        {
            "moved/compose.yaml": stack(),
            "a/a.yaml": config_map("moving"),
            "off/inner/compose.yaml": stack(),
            "c/c.yaml": config_map("spoiled"),
        }
    )
    site.add("--prune")

    def uids():
        lines = ("-n moved deploy/web", "-n inner deploy/web", "configmap/moving", "configmap/spoiled")
        return [site.get(it)["metadata"]["uid"] for it in lines]

    before = uids()
    site.push(
        {
            "moved": None,
            "apps/moved/compose.yaml": "{",
            "a": None,
            "b/a.yaml": config_map("moving") + "{",
            "c/c.yaml": "data: {}",
            ".h9s.yaml": "folders: {'off': {ignore: true}}",
        },
        code=1,
    )
    assert uids() == before
    site.push(
        {
            "apps/moved/compose.yaml": stack(environment={"A": "1"}),
            "b/a.yaml": config_map("moving"),
            "c/c.yaml": config_map("spoiled"),
            ".h9s.yaml": None,
        }
    )
    site.await_states()
    assert uids() == before


def test_an_empty_unreachable_or_rewritten_repository_removes_nothing(site):
    files = {f"{name}/a.yaml": config_map(f"kept-{name}") for name in "abcd"}
    site.commit(files)
    site.add("--prune")

    check_a_removed_folder_is_pruned_after_many_commits(site)
    check_an_unreachable_repository_is_reported(site)
    check_an_empty_commit_stops_pruning_until_the_files_return(site, files)
    check_a_rewritten_branch_stops_pruning(site)
    check_a_confirmation_holds_only_for_the_rewrite_that_was_seen(site)


def check_a_removed_folder_is_pruned_after_many_commits(site):
    for _ in range(12):
        site.commit({})
    site.push({"d": None})
    assert kept_folders(site) == "abc"


def check_an_unreachable_repository_is_reported(site):
    away = site.server.tree.rename(site.server.folder / "away")
    assert "does not appear to be a git repository" in site.sync("now", code=1)
    away.rename(site.server.tree)


def check_an_empty_commit_stops_pruning_until_the_files_return(site, files):
    site.push(dict.fromkeys("abc"), code=1)
    assert "has no Compose file and no manifest" in site.sync("ls")
    site.push({"a/a.yaml": files["a/a.yaml"]})
    assert kept_folders(site) == "abc"
    site.push(files)
    assert "nothing is pruned" not in site.sync("ls")


def check_a_rewritten_branch_stops_pruning(site):
    site.push({"b": None}, "--amend")
    site.push({"README.md": ""})
    assert kept_folders(site) == "abcd"
    assert "the branch was rewritten" in site.run(f"why sync/{site.name}")


def check_a_confirmation_holds_only_for_the_rewrite_that_was_seen(site):
    # The user has not seen this one.
    site.commit({"README.md": "again"}, "--amend")
    assert "the branch was rewritten" in site.sync("now", "--confirm-prune")
    assert kept_folders(site) == "abcd"
    site.sync("now", "--confirm-prune")
    assert kept_folders(site) == "acd"


def kept_folders(site):
    return "".join(name[5:] for name in site.names("configmaps") if name.startswith("kept-"))


def test_a_writable_mount_is_overwritten_only_if_the_options_say_so(site):
    site.commit(
        {
            "conf/compose.yaml": stack(volumes=["./etc:/mnt"]),
            "conf/etc/a": "1",
            ".h9s.yaml": "folders: {conf: {owner: '7:8'}}",
        }
    )
    site.add()
    assert site.inside("conf", "echo data >/mnt/own; stat -c %u:%g /mnt/a") == "7:8\n"
    site.commit({"conf/etc/a": "2"})
    assert "list it under `overwrite`" in site.sync("now")
    assert site.inside("conf", "cat /mnt/a") == "1"
    site.push({".h9s.yaml": "folders: {conf: {overwrite: etc}}"})
    block_until(lambda: site.inside("conf", "cat /mnt/a /mnt/own") == "2data\n", seconds=scaled(60))

    def transfers():
        about = {each["involvedObject"]["name"] for each in site.get("events -n conf")["items"]}
        return sum(name.startswith("transfer-") for name in about)

    # A file cannot replace a folder.
    site.inside("conf", "mkdir -p /mnt/b/inner")
    commit = site.push({"conf/etc/b": "3"}, code=1)
    assert "has not reached its volume" in site.folders()["conf"]["message"]
    assert site.folders()["conf"]["deployedCommit"].startswith(commit)
    block_until(lambda: transfers() >= 3)
    site.run_without_request(timeoutSeconds=61)
    assert transfers() == 3
    block_until(lambda: site.inside("conf", "rm -r /mnt/b; echo done") == "done\n", seconds=scaled(60))
    site.sync("now")
    block_until(lambda: site.inside("conf", "cat /mnt/b") == "3", seconds=scaled(60))


def test_what_is_no_stack_of_its_own_is_not_deployed(site):
    site.commit(
        {
            "p/whole/compose.yaml": "include: [part/compose.yaml]\nservices: [",
            "p/whole/part/compose.yaml": stack(),
            "p/chart/Chart.yaml": "apiVersion: v2",
            "p/chart/templates/a.yaml": config_map("templated"),
            "p/swarm/named.yml": "services: {web: {image: busybox, command: sleep 1000}}",
            "p/swarm/unnamed.yml": "services: {web: {image: busybox}}",
            "p/x/named/compose.yaml": stack(),
            "p/built/compose.yaml": "services: {web: {build: .}}",
            "p/typo/below/compose.yaml": stack(),
            "p/renovate.json": '{"extends": []}',
            "p/.h9s.yaml": "folders:\r\n  swarm/named.yml:\r\n  typo: {profiles: a}\r\n  none: {}\r\n".encode(
                "utf-16"
            ),
            "beside/compose.yaml": stack(),
        }
    )
    said = site.add("--path p --branch main", code=1)
    for text in (
        "deploys stack/named too",
        "does not build images",
        "did you mean 'profile'",
        "matches none",
        "does not run Helm",
    ):
        assert text in said
    site.push(
        {"p/whole/compose.yaml": "include: [part/compose.yaml]", "p/x": None, "p/built": None, "p/typo": None}
    )
    site.push({"p/whole/compose.yaml": stack()})
    site.await_states(**dict.fromkeys(("whole/part", "chart", "swarm"), "Skipped"))
    assert {"whole", "named", "part", "unnamed", "beside", "below"} & {*site.names("namespaces")} == {
        "whole",
        "named",
    }


def test_a_stack_keeps_running_while_its_options_are_lost_or_wrong(site):
    site.commit({"placed/compose.yaml": stack(), ".h9s.yaml": "folders: {placed: {namespace: place}}"})
    site.add("--prune")
    uid = site.get("-n place deploy/web")["metadata"]["uid"]
    site.push({".h9s.yaml": None, ".h9s.yml": "folders: {}"}, code=1)
    assert "rename it to .h9s.yaml" in site.sync("ls")
    site.push({".h9s.yml": None}, code=1)
    site.push({"placed": None, "apps/placed/compose.yaml": stack()}, code=1)
    site.push(
        {"apps": None, "new/compose.yaml": stack(), ".h9s.yaml": "folders: {new: {nam: placed}}"}, code=1
    )
    site.push({".h9s.yaml": "folders: {new: {name: placed, namespace: place}}"})
    site.await_states()
    assert [it["metadata"]["uid"] for it in site.get("deployments -A -l h9s.io/stack=placed")["items"]] == [
        uid
    ]


def test_a_new_mode_is_deployed_also_after_the_term_was_deleted_or_replaced(site):
    site.commit({"mode/compose.yaml": stack(volumes=["./run:/mnt/run:ro", "/mnt"]), "mode/run": "echo ran"})
    site.add()
    site.run("delete lease -n h9s-system syncs-term")
    (site.server.tree / "mode/run").chmod(0o755)
    site.push({})
    assert site.inside("mode", "/mnt/run") == "ran\n"
    site.run("delete lease -n h9s-system syncs-term")
    lease = "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: syncs-term}}"
    site.run("create -n h9s-system -f -", stdin=lease)
    commit = site.push({"mode/README": ""})
    assert site.folders()["mode"]["deployedCommit"].startswith(commit)


def test_a_folder_that_waits_holds_up_no_other_and_is_not_cut_off_by_sync_now(site):
    site.commit({"quick/compose.yaml": stack()})
    site.add()
    waiting = stack(volumes=["./data:/mnt"], deploy={"placement": {"constraints": ["node.labels.disk==big"]}})
    commit = site.commit({"late/compose.yaml": waiting, "late/data/a": "1", "quick/README": ""})
    site.sync("now", "-d")
    site.await_states(late="Pending")
    assert site.folders()["quick"]["commit"].startswith(commit)
    (transfer,) = site.names("pods -n late")
    site.sync("now", "-d")
    site.run("label node n1 disk=big")
    site.sync("now")
    assert site.inside("late", "cat /mnt/a") == "1"
    about = {each["involvedObject"]["name"] for each in site.get("events -n late")["items"]}
    assert [name for name in about if name.startswith("transfer-")] == [transfer]
    block_until(lambda: f"{commit} is deployed: late and quick" in site.run(f"describe sync {site.name}"))


def test_a_service_that_owns_a_claim_is_not_pruned_with_the_next_deploy(site):
    two = json.loads(stack())
    two["services"]["db"] = two["services"]["web"]
    site.commit({"owning/compose.yaml": json.dumps(two)})
    site.add("--prune")
    uid = site.get("-n owning deploy/db")["metadata"]["uid"]
    owner = f"{{apiVersion: apps/v1, kind: Deployment, name: db, uid: {uid}}}"
    metadata = f"{{name: owned, ownerReferences: [{owner}]}}"
    claim = f"apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {metadata}\nspec: {CLAIM}\n"
    site.run("create -n owning -f -", stdin=claim)
    site.push({"owning/compose.yaml": stack(environment=["NEW=1"])})
    assert "owns persistentvolumeclaim/owned" in site.folders()["owning"]["message"]
    assert site.names("deployments -n owning") == ["db", "web"]
