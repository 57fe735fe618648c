"""`with_host` sets one key in the text of a Compose file."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from h9s.compose.editing import with_host
from h9s.errors import InvalidError
from tests.unit.compose.projects import Converted

NEW = "x-h9s-host: a.test:80"
QUOTED = 'x-h9s-host: "a.test:80"'
#: What follows `services:` before and after the edit.
EDITS = [
    (
        "  web: # é\n    image: a # b\n    # c\n    tty: true\n",
        f"  web: # é\n    image: a # b\n    {NEW}\n    # c\n    tty: true\n",
    ),
    ("  web:\n      image: a", f"  web:\n      image: a\n      {NEW}"),
    ("  web: # a\n    # b\n    build: .\n", f"  web: # a\n    {NEW}\n    # b\n    build: .\n"),
    ("  web:\n    &a\n    build: .\n", f"  web:\n    &a\n    {NEW}\n    build: .\n"),
    ("  'web':\n    image: >-\n      a\n", f"  'web':\n    {NEW}\n    image: >-\n      a\n"),
    ("  web: &a.b\n    image: ${A:?}\t# c\n", f"  web: &a.b\n    image: ${{A:?}}\t# c\n    {NEW}\n"),
    ("  web: {image: a} # b\n", f"  web: {{{QUOTED}, image: a}} # b\n"),
    ("  web: {}\n", f"  web: {{{QUOTED}}}\n"),
    ("  web: # a\n  db: {}\n", f"  web: {{{QUOTED}}} # a\n  db: {{}}\n"),
    ("  db: &a {image: a}\n  web: *a\n", f"  db: &a {{image: a}}\n  web: {{<<: *a, {QUOTED}}}\n"),
    ("  web:\n    x-h9s-host: 'b#.test'  # c\n", f"  web:\n    {NEW}  # c\n"),
    ("  web:\n    x-h9s-host:\n    tty: true\n", f"  web:\n    {NEW}\n    tty: true\n"),
    ("  web:\n    x-h9s-host: !override [b, c] # d\n", f"  web:\n    {NEW} # d\n"),
    ("  web: {image: a, x-h9s-host: [b], tty: true}\n", f"  web: {{image: a, {QUOTED}, tty: true}}\n"),
    ("  web: {x-h9s-host: [b, # c\n    d], tty: true}\n", f"  web: {{{QUOTED} # c\n        , tty: true}}\n"),
    (
        "  web:\n    x-h9s-host: # a\n    - b # c\n    # d\n    - 'e #' # f\n    # g\n    tty: true\n",
        f"  web:\n    {NEW} # a\n    # c\n    # d\n    # f\n    # g\n    tty: true\n",
    ),
    (
        "  db: &a\n    x-h9s-host: &h b.test\n  web:\n    <<: *a\n    x-h9s-host: *h\n",
        f"  db: &a\n    x-h9s-host: &h b.test\n  web:\n    <<: *a\n    {NEW}\n",
    ),
    (
        "  db: &a\n    x-h9s-host: b.test\n  web:\n    <<: *a\n",
        f"  db: &a\n    x-h9s-host: b.test\n  web:\n    {NEW}\n    <<: *a\n",
    ),
    (
        "  web: {}\n---\nservices:\n  web:\n    image: a\n---\n",
        f"  web: {{}}\n---\nservices:\n  web:\n    image: a\n    {NEW}\n---\n",
    ),
]


@pytest.mark.parametrize(("before", "after"), EDITS)
@pytest.mark.parametrize(("start", "line_break"), [("", "\n"), ("\ufeff# 🛒\n", "\r\n")])
def test_only_the_key_changes(before, after, start, line_break):
    before, after = (f"{start}services:\n{each}".replace("\n", line_break) for each in (before, after))
    assert with_host(before, "web", "a.test", 80) == after
    assert with_host(after, "web", "a.test", 80) == after


def test_json_stays_json():
    text = json.dumps({"services": {"web": {"image": "a"}}}, indent=2)
    assert json.loads(with_host(text, "web", "a.test", 80))["services"]["web"]["x-h9s-host"] == "a.test:80"


@pytest.mark.parametrize(
    ("host", "port", "written"),
    [
        ("A.test", None, "a.test"),
        ("https://a.test/api/", 3000, "a.test:3000/api"),
        ("http://a.test:81", 0, "http://a.test:81"),
        ("null", None, '"null"'),
    ],
)
def test_the_host_may_be_any_entry_of_the_key(host, port, written):
    assert with_host("services:\n  web:\n    image: a\n", "web", host, port).endswith(f": {written}\n")


@pytest.mark.parametrize(
    "heir", ["\n    <<: *web", " *web", "\n    extends: web", " {extends: {service: web}}"]
)
def test_a_service_that_inherits_from_this_one_does_not_get_the_host(heir):
    text = with_host(f"services:\n  web: &web\n    image: a\n  worker:{heir}\n", "web", "a.test", 80)
    assert [each["metadata"]["name"] for each in Converted(text).all("Ingress")] == ["web-a-test"]


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("services: {webb: {}}", "has no service 'web'.*webb"),
        ("", "has no service"),
        ("[a]", "has no service"),
        ("services: {web: [", "malformed YAML"),
        ("services: &a {web: *a}", "too many levels|more than"),
        ("services: {web: a}", "not a mapping"),
        ("x-a: &a {web: {}}\nservices: *a", "through an anchor: write `x-h9s-host: a.test:80`"),
        ("services:\n  web: &a {image: a}\nx-b: *a", "other parts of the file"),
        ("services:\n  web: {x-h9s-host: &h b, hostname: *h}", "would become invalid"),
        ("services:\n  web:\n    x-h9s-host: >- # a\n      b\n", "unusual way"),
        ("services:\n  web:\n    ? tty\n    : true\n", "into the file yourself"),
    ],
)
def test_what_cannot_be_edited_is_refused(text, problem):
    with pytest.raises(InvalidError, match=problem):
        with_host(text, "web", "a.test", 80)


@pytest.mark.parametrize(
    ("host", "port"),
    [("", 80), ("a.test\nprivileged: true", 80), ("${A}", 80), ("a:81", 80), ("a", 65536), ("a", -1)],
)
def test_an_invalid_host_or_port_is_refused(host, port):
    with pytest.raises(InvalidError, match=r"^the host "):
        with_host("services: {web: {}}", "web", host, port)


def test_real_files_only_gain_lines():
    files = sorted((Path(__file__).parents[2] / "lab/installation/stacks").glob("*/compose.yaml"))
    assert files
    for file in files:
        text = file.read_text()
        for service in yaml.safe_load(text).get("services", ()):
            lines = with_host(text, service, "a.test", 80).replace(f"{QUOTED}, ", "").splitlines()
            assert [each for each in lines if "x-h9s-host" not in each] == text.splitlines()
