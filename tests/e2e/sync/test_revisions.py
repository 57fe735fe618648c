"""A stack from Git has revisions, and people can roll it back or deploy it again."""

from __future__ import annotations

import base64
import json
import zlib

from tests.e2e.sync.conftest import HIDDEN, stack


def version(number, **keys):
    return stack(environment={"A": str(number)}, **keys)


def deployed_version(site, name):
    (container,) = site.get(f"-n {name} deploy/web")["spec"]["template"]["spec"]["containers"]
    return int(next(each["value"] for each in container["env"] if each["name"] == "A"))


def test_a_rollback_stays_until_a_commit_changes_the_folder(site):
    site.commit({"back/compose.yaml": version(1)})
    site.add()
    site.push({"back/compose.yaml": version(2)})
    said = site.run("stack rollback back --to 1 -d")
    assert f"sync {site.name} deploys this stack from Git" in said
    assert "the sync leaves the stack alone" in said
    site.run("stack redeploy back -d")
    site.push({"beside/compose.yaml": stack()})
    folder = site.folders()["back"]
    assert (folder["state"], deployed_version(site, "back")) == ("RolledBack", 1)
    assert "rolled back to revision 1 by admin, and stays so until a commit" in folder["message"]
    assert "was changed" not in folder["message"]

    site.sync("now", "--redeploy back")
    assert deployed_version(site, "back") == 2
    site.run("stack redeploy back -d")
    site.await_states()
    site.run("stack rollback back --to 1 -d")
    site.push({"back/compose.yaml": version(3)})
    assert deployed_version(site, "back") == 3
    site.await_states()


def test_a_failed_commit_is_retried_unless_a_rollback_came_after_it(site):
    site.commit({"retry/compose.yaml": version(1)})
    site.add()
    site.push({"retry/compose.yaml": version(2)})
    # The deploy fails for as long as this Service is in its way.
    in_the_way = "create service clusterip extra -n retry --tcp=80"
    with_extra = json.loads(version(3))
    with_extra["services"]["extra"] = with_extra["services"]["web"] | {"expose": [80]}
    site.run(in_the_way)
    site.push({"retry/compose.yaml": json.dumps(with_extra)}, code=1)
    site.run("stack rollback retry --to 1 -d")
    assert "stays deployed" not in site.folders()["retry"]["message"]
    site.run("delete service extra -n retry")
    assert "the stack was rolled back to revision 1" in site.sync("now")
    assert (site.folders()["retry"]["state"], deployed_version(site, "retry")) == ("RolledBack", 1)

    site.run(in_the_way)
    site.push({"retry/README": ""}, code=1)
    site.run("delete service extra -n retry")
    site.run_without_request(timeoutSeconds=61)
    assert deployed_version(site, "retry") == 3


def test_pruning_undoes_no_rollback_that_came_after_the_commit(site):
    two = json.loads(version(1))
    two["services"]["old"] = two["services"]["web"]
    site.commit({"fewer/compose.yaml": json.dumps(two)})
    for number in (1, 2):
        site.commit({f"{name}/compose.yaml": version(number) for name in ("after", "before")})
        if number == 1:
            site.add()
    site.sync("now")
    site.run("stack rollback before --to 1 -d")
    site.push({"fewer/compose.yaml": version(1), "after": None, "before": None})
    for name in ("fewer", "after"):
        site.run(f"stack rollback {name} --to 1 -d")
    said = site.sync("set", "--prune")
    assert "stack/before in namespace before was pruned" in said
    assert "would undo a rollback" in site.folders()["fewer"]["message"]
    assert "the stack was rolled back to revision 1" in site.folders()["after"]["message"]
    assert [site.names(f"deployments -n {it}") for it in ("fewer", "after")] == [["old", "web"], ["web"]]


def test_a_stack_with_encrypted_files_is_rolled_back_without_the_key(site):
    encrypt = site.key.encrypt
    service = stack(
        {"secrets": {"key": {"file": "key.bin"}}},
        command=["sh", "-c", "exec sleep 1000", "--password=${PASSWORD}"],
        environment=["URL=db://${PASSWORD}@db", "PLAIN"],
        env_file="more.env",
        secrets=[{"source": "key", "target": "/srv/key"}],
        volumes=["./conf:/mnt:ro", "/srv"],
    )

    def files(number):
        return {
            "shared.env": encrypt(f"PASSWORD={HIDDEN}{number}\nUNUSED=of-another-stack\n"),
            "locked/more.env": encrypt(f"MORE={HIDDEN}{number}\n"),
            "locked/key.bin": encrypt(f"{HIDDEN}{number}\n", "binary"),
            "locked/conf/a.yaml": encrypt(f"a: {HIDDEN}{number}\n", "yaml"),
        }

    options = "folders: {locked: {env-file: [../shared.env, ../plain.env], owner: '7:8'}}"
    plain = "PLAIN=used\nOTHER=of-another-stack\n"
    site.commit({"locked/compose.yaml": service, ".h9s.yaml": options, "plain.env": plain, **files(1)})
    site.add()
    first = objects_of(site, "locked")
    assert "is already as revision 1 describes it" in site.run("stack redeploy locked -d")
    site.push(files(2))
    assert objects_of(site, "locked") != first

    # `site.run` also checks that no output has a decrypted value.
    site.run("stack rollback locked --to 1 -d")
    after = objects_of(site, "locked")
    assert {name: after.get(name) for name in first} == first
    assert site.inside("locked", "printenv URL MORE; cat /srv/key /mnt/a.yaml").splitlines() == [
        *(f"db://{HIDDEN}1@db", f"{HIDDEN}1", f"{HIDDEN}1", f"a: {HIDDEN}1")
    ]
    assert '"restored": 1' in site.get("-n locked configmap locked-stack-history")["data"]["history-v1.json"]
    assert site.folders()["locked"]["state"] == "RolledBack"
    stored = all_secret_data(site, "locked")
    assert b"PASSWORD" in stored
    assert not [each for each in (b"of-another-stack", b"UNUSED", b"OTHER") if each in stored]


def objects_of(site, name):
    """Return what the stack's objects say, by their kinds and names."""
    items = site.get(f"deployments,services,secrets,configmaps -n {name} -l h9s.io/stack")["items"]
    return {(it["kind"], it["metadata"]["name"]): (it.get("spec"), it.get("data")) for it in items}


def all_secret_data(site, namespace):
    found = b""
    for secret in site.get(f"secrets -n {namespace}")["items"]:
        for value in secret["data"].values():
            data = base64.b64decode(value)
            found += zlib.decompress(data) if secret["type"] == "h9s.io/stack-revision" else data
    return found


def test_a_commit_loses_no_variable_with_or_without_a_revision(site):
    site.commit({"vars/compose.yaml": stack(environment=["A=$A", "PASSED"]), "vars/.env": "A=1\nPASSED=1"})
    site.add()
    site.push({"vars/.env": "A=1"}, code=1)
    message = site.folders()["vars"]["message"]
    assert "no value for PASSED: commit a value in .env" in message
    assert "--keep-variables" not in message
    # The revision shows that this one never had a value.
    site.push({"vars/compose.yaml": stack(environment=["A=$A", "NEW=$NEW"])})

    site.run("delete configmap -n vars vars-stack-history")
    site.push({"vars/.env": None}, code=1)
    assert "no value for A: commit a value in .env" in site.folders()["vars"]["message"]
