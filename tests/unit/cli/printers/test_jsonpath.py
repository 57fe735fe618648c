"""-o jsonpath and -o custom-columns."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path as File

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.cli.printers.formats import parse_format
from h9s.cli.printers.templates import CustomColumns
from h9s.errors import UsageError
from h9s.presentation.jsonpath import Path, Template
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

DOCUMENT = {
    "kind": "List",
    "n": 3,
    "on": True,
    "labels": {"app.kubernetes.io/name": "web"},
    "items": [
        {"name": "a", "ip": "1.1", "load": 5, "ready": True},
        {"name": "b", "ip": "1.2", "load": 20, "ready": False},
        {"name": "c", "load": 1},
    ],
}


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("{.kind}", "List"),
        ("kind: {.kind}, {.n} {.on}\\n", "kind: List, 3 true\\n"),
        ("{$.kind}{@.n}", "List3"),
        ("{.labels['app.kubernetes.io/name']}", "web"),
        (r"{.labels.app\.kubernetes\.io/name}", "web"),
        ("{.items[0].name}{.items[-1].name}{.items[7].name}", "ac"),
        ("{.items[0:2].name}", "a b"),
        ("{.items[*].name}", "a b c"),
        ("{..ip}", "1.1 1.2"),
        ('{.items[?(@.name=="b")].ip}', "1.2"),
        ("{.items[?(@.name!='b')].name}", "a c"),
        ("{.items[?(@.load > 4)].name}", "a b"),
        ("{.items[?(@.ready==true)].name}", "a"),
        ("{.items[?(@.ip)].name}", "a b"),
        ('{range .items[*]}{.name}{"\\t"}{.ip}{"\\n"}{end}', "a\t1.1\nb\t1.2\nc\t\n"),
        ("{range .items[*]}{.name} of {$.kind};{end}", "a of List;b of List;c of List;"),
        ("{.labels}", '{"app.kubernetes.io/name":"web"}'),
        ("{.nothing.at.all}", ""),
    ],
)
def test_templates_are_rendered(template: str, text: str) -> None:
    assert Template.parse(template).render(DOCUMENT) == text


@pytest.mark.parametrize(
    "template",
    [
        "{.a",
        "{end}",
        "{range .items[*]}",
        "{.a[}",
        "{.a..}",
        "{.a[?(@.x==)]}",
        "{.a[?(x)]}",
        "{.a[0:1:0]}",
        "{range .a}" * 17 + "{end}" * 17,
        "{.a" + "[?(@.a" * 400 + ")]" * 400 + "}",
    ],
)
def test_invalid_templates_are_refused(template: str) -> None:
    with pytest.raises(UsageError):
        Template.parse(template)


@pytest.mark.parametrize(
    ("parse", "text"),
    [
        (Path.parse, "..*" * 4),
        (Template.parse, "{" + "..*" * 4 + "}"),
        (Template.parse, "{..a[?(@..b[?(@..c..d)])]}"),
        (Template.parse, "{range ..*}" * 3 + "{..*}" + "{end}" * 3),
    ],
)
def test_searches_within_searches_are_limited(parse: Callable[[str], object], text: str) -> None:
    with pytest.raises(UsageError, match=r"may have `\.\.` 3 times at most"):
        parse(text)


def test_searches_side_by_side_and_dots_in_texts_are_not_limited() -> None:
    template = Template.parse("{..a..b..c}{'........'}" * 2)
    assert template.render({"a": {"b": {"c": 1}}}) == "1........" * 2


_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text("ab", max_size=2),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("abc"), inner, max_size=3),
    max_leaves=8,
)
_PIECES = st.sampled_from(
    [
        "{",
        "}",
        "{range ",
        "{end}",
        ".a",
        ".b",
        "..",
        ".*",
        "[*]",
        "[0]",
        "[-1:]",
        "[?(@",
        ")]",
        "==",
        "<",
        "'a'",
        '"',
        "'",
        "\\",
        " ",
        "1",
        "true",
        "$",
        "@",
        ",",
        ":",
        "é",
    ]
)


@given(st.lists(_PIECES, max_size=12).map("".join), _VALUES)
def test_any_text_is_a_template_or_a_usage_error(text: str, document: object) -> None:
    for made in ("jsonpath=", "custom-columns=A:"):
        try:
            output = parse_format(made + text)
        except UsageError:
            continue
        if isinstance(output, Template):
            assert isinstance(output.render(document), str)
        else:
            assert isinstance(output, CustomColumns)
            assert len(output.row(document)) == len(output.titles)


def test_get_prints_a_template_of_one_object_or_of_the_list(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    cluster.put(reported_pod("b"))
    assert howbectl("get pod a -o", "jsonpath={.metadata.name}").stdout == "a"
    assert howbectl("get pods", "-o=jsonpath={.items[*].metadata.name}").stdout == "a b"
    File("names").write_text('{range .items[*]}{.metadata.name}{"\\n"}{end}\n')
    assert howbectl("get pods -o jsonpath-file=names").stdout == "a\nb\n"


def test_get_prints_custom_columns(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    columns = "custom-columns=NAME:.metadata.name,ON:{.spec.nodeName},X:.spec.x,C:.spec.containers[*].name"
    first, second = howbectl("get pods -o", columns).lines
    assert first.split() == ["NAME", "ON", "X", "C"]
    assert second.split()[:3] == ["web", "n1", "<none>"]
    assert howbectl("get pods --no-headers -o", columns).lines[0].split() == second.split()


@pytest.mark.parametrize(
    ("output", "said"),
    [
        (
            "go-template={{.x}}",
            "unknown output format 'go-template'; valid formats are wide, yaml, json,",
        ),
        ("jsonpath", "specify what to print"),
        ("custom-columns=NAME", "TITLE:.PATH"),
        ("jsonpath-file=/nope", "cannot read /nope"),
    ],
)
def test_an_unknown_output_format_is_refused(howbectl: Howbectl, output: str, said: str) -> None:
    result = howbectl("get pods -o", output)
    assert (result.exit_code, said in result.stderr) == (2, True)
