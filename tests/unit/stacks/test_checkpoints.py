"""What a checkpoint saves, which one a rollback restores, and who else uses the data."""

from __future__ import annotations

from pathlib import Path

import pytest

from h9s import compose
from h9s._pb.stack_history_pb2 import RevisionService, StackHistory, StackRevision, UpdatePolicy
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.data_users import other_users
from h9s.api.stacks.stack_history import DEPLOY, NOT_UP, ROLL_BACK, UP
from h9s.api.stacks.stack_labels import PROXY, ROUTING_LABEL, STACK_LABEL
from h9s.api.volumes import host_folders
from h9s.errors import InvalidError
from h9s.stacks.history.revisions import checkpoint_after, data_rollback_target
from h9s.stacks.updating.written_data import choose, written_data
from tests.builders.metadata import meta

SHOP = """
services:
  web:
    image: web:1
    volumes: [my_db:/db, cache:/cache, ./uploads:/uploads, /srv/wiki/pages:/wiki, nas:/nas, themes:/t:ro]
  agent:
    image: agent:1
    volumes: [/etc/localtime:/etc/localtime, /var/run/docker.sock:/var/run/docker.sock, /srv/anywhere:/a]
volumes:
  my_db:
  cache:
  themes:
  unused:
  nas: {driver_opts: {type: nfs, o: addr=192.0.2.1, device: ":/nas"}}
"""


def convert(folder: Path, text: str, stack: str = "shop") -> compose.Conversion:
    (folder / "uploads").mkdir(exist_ok=True)
    (folder / "compose.yaml").write_text(text)
    project = compose.read_project([str(folder / "compose.yaml")], environment={}, name=stack)
    return compose.convert(project, stack=stack, namespace=stack)


def choice_of(folder: Path, keys: str):
    conversion = convert(folder, f"x-h9s-update: {{{keys}}}{SHOP}")
    claims = [each for each in conversion.objects if isinstance(each, PersistentVolumeClaim)]
    tie = PersistentVolumeClaim(metadata=meta("host-srv-wiki", labels={STACK_LABEL: "shop"}))
    tie.metadata.annotations[host_folders.FOLDER] = "/srv/wiki"
    tie.spec.volume_name = "host-1"
    for claim in claims:
        claim.spec.volume_name = claim.spec.volume_name or "pvc-1"
    written = written_data(conversion.objects, {each.metadata.name: each for each in (*claims, tie)})
    choice = choose(written, conversion.update_policy)
    return {each.name.partition("uploads")[1] or each.name: each.policy for each in choice.claims}, choice


def test_by_default_the_written_volumes_are_saved_and_the_rest_is_named(tmp_path):
    claims, choice = choice_of(tmp_path, "")

    assert claims == {"cache": "IfCheap", "my-db": "IfCheap", "uploads": "IfCheap"}
    assert choice.left_out == [
        "host folder /srv/anywhere: it is not on one known machine",
        "host folder /srv/wiki: it is saved only if `x-h9s-update.checkpoint.include` names it",
        "network share nas: only its file server can take a snapshot of it",
    ]
    assert not choice.missing


def test_the_lists_name_volumes_and_mounts_as_the_file_does(tmp_path):
    lists = "require: [my_db, unused], include: [./uploads, /srv/wiki/pages], exclude: [cache, nas]"
    claims, choice = choice_of(tmp_path, f"checkpoint: {{{lists}}}")

    assert claims == {"my-db": "Require", "uploads": "Include", "host-srv-wiki": "Include"}
    assert choice.excluded == [
        "network share nas: the file excludes it",
        "volume cache: the file excludes it",
    ]


def test_what_is_needed_and_cannot_be_saved_is_missing(tmp_path):
    assert [
        each.partition(":")[0] for each in choice_of(tmp_path, "checkpoint: {require: [nas]}")[1].missing
    ] == ["network share nas"]
    assert len(choice_of(tmp_path, "on_failure: rollback-with-data")[1].missing) == 3
    excluded = "on_failure: rollback-with-data, checkpoint: {exclude: [nas, /srv/anywhere, /srv/wiki/pages]}"
    assert not choice_of(tmp_path, excluded)[1].missing


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("true", "expected a mapping with the keys rehearse"),
        ("{rehearsl: true}", "did you mean"),
        ("{rehearse: [a]}", "expected true or false"),
        ("{on_failure: rollback}", "must be one of keep-data, rollback-with-data"),
        ("{on_failure: rollback-with-data, checkpoint: false}", "needs a checkpoint"),
        ("{checkpoint: [cache]}", "expected true or false"),
        ("{checkpoint: {exclude: cache}}", "expected a list of names"),
        ("{checkpoint: {require: [mydb]}}", "mydb is neither a volume nor the source of a mount"),
        ("{checkpoint: {require: [./elsewhere]}}", "neither a volume"),
        ("{checkpoint: {require: [cache], exclude: [cache]}}", "is in another of these lists too"),
        ("{rehearsal: {skip: [mailer]}}", "there is no service mailer"),
        ("{rehearsal: {timeout: 10}}", "duration"),
    ],
)
def test_a_mistake_in_the_key_is_an_error_with_its_line(tmp_path, value, message):
    with pytest.raises(InvalidError) as raised:
        convert(tmp_path, f"x-h9s-update: {value}{SHOP}")
    assert message in raised.value.message
    assert "compose.yaml:1" in raised.value.message


def test_the_key_changes_no_object_and_is_never_ignored_in_silence(tmp_path):
    plain = convert(tmp_path, SHOP)
    assert convert(tmp_path, f"x-h9s-update: {{rehearse: true}}{SHOP}").objects == plain.objects

    misspelled = convert(tmp_path, f"x-h9s-updates: {{rehearse: true}}{SHOP}")
    assert any("x-h9s-update, at the top of the file" in each for each in misspelled.warnings)
    (tmp_path / "other.yaml").write_text("x-h9s-update: {rehearse: true}\nservices: {more: {image: more}}")
    including = convert(tmp_path, f"include: [other.yaml]{SHOP}")
    assert including.update_policy == UpdatePolicy()
    assert any("is ignored in an included file" in each for each in including.warnings)


def history(*revisions: StackRevision) -> StackHistory:
    for number, each in enumerate(revisions, 1):
        each.number = number
    return StackHistory(revisions=revisions)


def revision(image: str, outcome: str = UP, action: str = DEPLOY, **more) -> StackRevision:
    return StackRevision(
        services={"db": RevisionService(image=image)}, outcome=outcome, action=action, **more
    )


def restored_by_default(record: StackHistory) -> tuple[int, str]:
    target = data_rollback_target(record, ())
    assert target is not None
    return target.number, checkpoint_after(record, target)


def test_a_rollback_gets_the_data_from_before_the_first_of_several_bad_updates():
    record = history(
        revision("1"), revision("2", NOT_UP, checkpoint="a"), revision("3", NOT_UP, checkpoint="b")
    )
    assert restored_by_default(record) == (1, "a")


def test_an_update_that_the_cluster_has_recovered_from_is_passed_over():
    taken_back = revision("2", NOT_UP, checkpoint="a")
    later = revision("3", NOT_UP, checkpoint="b", follows_recovery=True)
    assert restored_by_default(history(revision("1"), taken_back, later)) == (1, "b")


def test_a_rollback_without_its_data_can_be_completed():
    rollback = revision("1", NOT_UP, ROLL_BACK, restored=1, checkpoint="b")
    assert restored_by_default(history(revision("1"), revision("2", checkpoint="a"), rollback)) == (1, "a")


def test_a_rollback_of_a_change_that_took_no_checkpoint_never_reaches_for_an_older_one():
    assert restored_by_default(
        history(revision("1"), revision("2", checkpoint="a"), revision("2", NOT_UP))
    ) == (
        2,
        "",
    )


def test_a_checkpoint_does_not_count_if_another_version_has_written_before_it():
    record = history(revision("1"), revision("2"), revision("3", checkpoint="b"))
    assert checkpoint_after(record, record.revisions[0]) == ""
    unchanged = history(revision("1"), revision("1"), revision("3", checkpoint="b"))
    assert checkpoint_after(unchanged, unchanged.revisions[0]) == "b"


DATABASE = """
services: {db: {image: db, volumes: [db:/db], networks: [backend, proxy], x-h9s-host: "db.test:80"}}
volumes: {db: }
networks: {backend: {external: true}, proxy: {external: true}}
"""


@pytest.mark.parametrize(
    ("service", "found"),
    [
        ("networks: [backend]", ["stack other shares the network backend with service db"]),
        ("networks: [proxy]", []),
        ("networks: [proxy], environment: [URL=postgres://u@db/x]", ["stack other names service db"]),
        ("environment: [HOST=db.shop]", ["stack other names service db"]),
        ("environment: [HOST=db, SITE=db.shop.example.org]", []),
    ],
)
def test_who_else_uses_the_data(tmp_path, service, found):
    networks = "networks: {backend: {external: true}, proxy: {external: true}}"
    other = convert(tmp_path, f"services: {{app: {{image: app, {service}}}}}\n{networks}", "other")
    edge = convert(tmp_path, f"services: {{edge: {{image: edge, networks: [proxy]}}}}\n{networks}", "edge")
    for each in edge.objects:
        each.metadata.labels[ROUTING_LABEL] = PROXY

    objects = [*convert(tmp_path, DATABASE).objects, *other.objects, *edge.objects]

    assert other_users("shop", "shop", ["db"], objects) == found


def test_a_service_without_routes_is_on_a_proxys_network_for_other_stacks(tmp_path):
    text = "services: {%s: {image: a, networks: [proxy]}}\nnetworks: {proxy: {external: true}}"
    edge = convert(tmp_path, text % "edge", "edge").objects
    for each in edge:
        each.metadata.labels[ROUTING_LABEL] = PROXY
    objects = [
        *convert(tmp_path, text % "db").objects,
        *convert(tmp_path, text % "app", "other").objects,
        *edge,
    ]

    assert other_users("shop", "shop", ["db"], objects) == [
        "stack other shares the network proxy with service db"
    ]
