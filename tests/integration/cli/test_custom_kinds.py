"""howbectl with custom kinds, against a real apiserver."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cli.conftest import Howbectl, Run
from tests.integration.cli.support import DEFINITION, widget


@pytest.fixture
def widgets(run: Run) -> Iterator[None]:
    run("apply -f -", stdin=DEFINITION + widget() + widget("b", "color: blue, count: 3"))
    yield
    run("delete widgets --all")


def read(run: Run, what: str = "wd a") -> Any:
    return json.loads(run(f"get {what} -o json"))


def renamed(text: str, name: str) -> str:
    """The manifests for a kind of another group."""
    return text.replace("example.com", f"{name}.org").replace("idget", "idget" + name).replace("[wd]", "[]")


def test_a_definition_and_its_objects_are_applied_together_in_any_order(howbectl: Howbectl, run: Run) -> None:
    Path("1.yaml").write_text(renamed(widget(), "x"))
    Path("2.yaml").write_text(renamed(DEFINITION, "x"))
    assert run("apply -f 1.yaml,2.yaml --dry-run=server").startswith(
        "widgetx.x.org/a created (server dry run)"
    )
    assert howbectl("get widgetxs").exit_code == 1
    assert run("apply -f 1.yaml,2.yaml").split()[1::2] == ["created", "created"]
    assert run("apply -f 1.yaml,2.yaml").split()[1::2] == ["unchanged", "unchanged"]
    assert run("delete -f 1.yaml,2.yaml --wait=false").count("deleted") == 2


def test_an_invalid_definition_or_an_unknown_version_writes_nothing(howbectl: Howbectl) -> None:
    text = renamed(DEFINITION + widget(), "y")
    refused = howbectl("create -f -", stdin=text.replace("type: array", "type: row"))
    assert "row" in refused.stderr
    refused = howbectl("create -f -", stdin=text.replace("y.org/v1", "y.org/v7"))
    assert "'y.org/v7' has no kind Widgety: use 'y.org/v1' or 'y.org/v1beta1'" in refused.stderr
    assert howbectl("get crd widgetys.y.org").exit_code == 1


def test_an_invalid_object_keeps_its_definition_from_being_written(howbectl: Howbectl) -> None:
    refused = howbectl("create -f -", stdin=renamed(DEFINITION + widget(spec="count: 1"), "z"))
    assert "spec.color: Required value" in refused.stderr
    assert howbectl("get crd widgetzs.z.org").exit_code == 1


def test_a_dry_run_of_several_transactions_keeps_the_definition(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("h9s.client.objects.commits._MAX_OPERATIONS", 1)
    assert (
        run("create --dry-run=server -f -", stdin=renamed(DEFINITION + widget(), "w")).count("created") == 2
    )


@pytest.mark.usefixtures("widgets")
def test_unknown_fields_are_warned_of(howbectl: Howbectl) -> None:
    created = howbectl("create -f -", stdin=widget("c", "color: red, size: 3"))
    assert created.stderr == 'Warning: widget.example.com/c: unknown field "spec.size"\n'


@pytest.mark.usefixtures("widgets")
def test_get_knows_names_columns_versions_and_selectors(howbectl: Howbectl, run: Run) -> None:
    assert run("get wd").split() == ["NAME", "COLOR", "a", "red", "b", "blue"]
    assert run("get Widget.example.com b -o wide --no-headers").split() == ["b", "blue", "3"]
    assert run("get widgets --field-selector spec.color=blue -o name") == "widget.example.com/b\n"
    assert run("get wd a -o jsonpath={.spec.count}") == "1"
    for category in ("all", "toys"):
        assert "widget.example.com/a" in run(f"get {category} -o name")
    old = howbectl("get widgets.v1beta1.example.com a -o jsonpath={.apiVersion}")
    assert old.stdout == "example.com/v1beta1"
    assert old.stderr.count("deprecated") == 1
    assert "did you mean 'widgets'" in howbectl("get widgetss").stderr
    assert run("api-resources --api-group example.com --no-headers -o wide").split() == [
        *("widgets", "wd", "example.com/v1", "true", "Widget", "all,toys")
    ]


@pytest.mark.usefixtures("widgets")
def test_apply_merges_by_the_schema_and_prunes(howbectl: Howbectl, run: Run) -> None:
    run("apply --field-manager=other -f -", stdin=widget(spec="parts: [{name: theirs}]"))
    mine = widget(spec="color: green, parts: [{name: mine}]", version="v1beta1")
    assert "+  color: green" in howbectl("diff -f -", stdin=mine).stdout
    assert run("apply -f - --prune --all", stdin=mine).splitlines() == [
        "widget.example.com/a configured",
        "widget.example.com/b pruned",
    ]
    assert {part["name"] for part in read(run)["spec"]["parts"]} == {"mine", "theirs"}
    assert run("apply -f -", stdin=mine) == "widget.example.com/a unchanged\n"
    assert howbectl("diff -f -", stdin=mine).exit_code == 0


@pytest.mark.usefixtures("widgets")
def test_commands_that_change_objects(howbectl: Howbectl, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    run("label wd a tier=front")
    assert "apiVersion: example.com/v1" in run("autoscale wd/a --max=3 --dry-run=server -o yaml")
    run("annotate widgets.v1beta1.example.com/a note=x")
    run("scale wd/a --current-replicas=1 --replicas=4")
    run("patch wd a -p", "spec: {color: pink}")
    assert "--type=merge" in howbectl("patch wd a -p", "spec: {parts: []}").stderr
    monkeypatch.setenv("KUBE_EDITOR", "sed -i s/pink/grey/")
    run("edit wd/a")
    found = read(run)
    assert found["spec"] == {"color": "grey", "count": 4}
    assert (found["metadata"]["labels"], found["metadata"]["annotations"]) == (
        {"tier": "front"},
        {"note": "x"},
    )
    assert "less than or equal to 10" in howbectl("scale wd/a --replicas=11").stderr
    assert "Required value" in howbectl("replace --force -f -", stdin=widget(spec="count: 2")).stderr
    run("replace -f -", stdin=widget(spec="color: white"))
    assert read(run)["spec"] == {"color": "white", "count": 1}
    assert read(run)["metadata"]["uid"] == found["metadata"]["uid"]


@pytest.mark.usefixtures("widgets")
def test_wait_and_watch(howbectl: Howbectl, run: Run, start: Callable[..., subprocess.Popen[str]]) -> None:
    with start("get wd -w --no-headers") as watch:
        try:
            assert watch.stdout is not None
            assert [watch.stdout.readline().split()[0] for _ in "ab"] == ["a", "b"]
            assert "timed out" in howbectl("wait wd/a --for=condition=Ready --timeout=50ms").stderr
            run(
                "patch wd a --subresource=status --type=merge -p",
                "status: {conditions: [7, {type: Ready, status: 'True'}]}",
            )
            assert watch.stdout.readline().split() == ["a", "red"]
        finally:
            watch.kill()
    assert run("wait wd/a --for=condition=Ready") == "widget.example.com/a condition met\n"
    run("wait crd/widgets.example.com --for=condition=Established")


def test_a_selector_sees_a_default_that_came_later(
    run: Run, start: Callable[..., subprocess.Popen[str]]
) -> None:
    without = DEFINITION.replace("required: [color]", "required: []")
    run("apply -f -", stdin=renamed(without + widget("a", "") + widget("b", "color: blue"), "d"))
    run("apply -f -", stdin=renamed(without.replace("description: What", "default: red, title: What"), "d"))
    with start("get widgetds -w --no-headers --field-selector spec.color=red") as watch:
        try:
            assert watch.stdout is not None
            assert watch.stdout.readline().split() == ["a", "red"]
            for name, color in (("b", "pink"), ("a", "green"), ("a", "blue"), ("b", "red")):
                run(f"patch widgetd {name} -p", f"spec: {{color: {color}}}")
            assert [watch.stdout.readline().split() for _ in "ab"] == [["a", "green"], ["b", "red"]]
        finally:
            watch.kill()
    assert run("delete widgetds --field-selector spec.color!=red -o name") == "widgetd.d.org/a\n"


@pytest.mark.usefixtures("widgets")
def test_the_past(run: Run) -> None:
    revision = read(run)["metadata"]["resourceVersion"]
    run("patch wd a -p", "spec: {color: pink}")
    run("patch wd a --subresource=status -p", "status: {count: 5}")
    assert "spec.color: red -> pink" in run("history wd a")
    assert "~ widget.example.com/a in default" in run(f"diff --from {revision}")
    assert read(run, f"wd a --at-revision {revision}")["spec"]["color"] == "red"
    assert "status" not in run(f"undo wd a --to-revision {revision}")
    assert (read(run)["spec"]["color"], read(run)["status"]) == ("red", {"count": 5})
    run("delete wd a")
    assert "created again" in run(f"undo wd a --to-revision {revision}")


@pytest.mark.usefixtures("widgets")
def test_describe_and_explain(howbectl: Howbectl, run: Run) -> None:
    run("patch wd a -p", json.dumps({"spec": {"color": "\x1b[2Jred"}}))
    assert "Color: \\x1b[2Jred" in " ".join(run("describe wd a").split())
    assert "\\x1b[2Jred" in run("get wd a")
    assert "v1beta1 true false true status,scale" in " ".join(run("describe crd widgets.example.com").split())
    spec = " ".join(run("explain widgets.example.com.spec").split())
    assert "color <string> required What it looks like. count <integer> parts <[]object>" in spec
    count = run("explain wd.spec.count --api-version example.com/v1beta1").split()
    assert count[3:] == [
        "example.com/v1beta1",
        "FIELD:",
        "spec.count",
        "<integer>",
        "DEFAULT:",
        "1",
        "MAXIMUM:",
        "10",
    ]
    assert "labels" in run("explain wd.metadata")
    assert "did you mean 'color'" in howbectl("explain wd.spec.colour").stderr


@pytest.mark.usefixtures("widgets")
@pytest.mark.parametrize(
    ("words", "expected"), [("get widgets.e", "widgets.example.com"), ("get wd/b", "wd/b")]
)
def test_completion(howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, words: str, expected: str) -> None:
    for name, value in (
        ("_HOWBECTL_COMPLETE", "bash_complete"),
        ("COMP_WORDS", f"howbectl {words}"),
        ("COMP_CWORD", "2"),
    ):
        monkeypatch.setenv(name, value)
    assert howbectl("").lines == [f"plain,{expected}"]
