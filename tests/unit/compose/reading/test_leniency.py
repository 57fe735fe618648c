"""What Docker Compose accepts beyond its specification. The area `compose` compares with the program."""

from __future__ import annotations

from pathlib import Path

import pytest

from h9s.compose import default_files, read_project
from tests.unit.compose.projects import Converted, read, refusal, web, write


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("volumes: ['/a:/a:or']", "volumes[0]: the unknown option 'or' is ignored, did you mean 'ro'?"),
        ("user: !resett a", "user: the tag !resett is ignored: only !reset and !override are supported"),
        ("command: a && b", "Compose drops everything from & onwards, but h9s passes it on"),
        ("working_dir: /a\xa0", "has a no-break space"),
        ("environment: [ä=1]", "the variable is skipped"),
        ("healthcheck: {test: [CMD]}", "it always fails"),
    ],
)
def test_a_likely_mistake_gets_a_warning(line, warning):
    (found,) = Converted(web(line)).warnings
    assert found.startswith("compose.yaml:4: ")
    assert warning in found


def test_an_invisible_character_is_named_before_what_follows_from_it():
    assert "no-break space" in refusal(web("user\xa0: a")).splitlines()[0]


def test_values_that_docker_takes():
    resources = "{limits: {cpus: 0.5}, reservations: {cpus: 2}}"
    deploy = f"deploy: {{restart_policy: {{condition: unless-stopped}}, resources: {resources}}}"
    container = Converted(web(deploy, "stop_signal: '28'", "dns: ['']")).container
    assert container["lifecycle"] == {"stopSignal": "SIGWINCH"}
    assert container["resources"]["requests"] == {"cpu": "500m"}


@pytest.mark.parametrize("second", ["# nothing", "services: {web: }", web("ports:", "user:")])
def test_an_override_without_values_changes_nothing(second):
    first = web("ports: [1]", "user: a")
    assert read(first, second).model == read(first).model


def test_an_override_adds_to_a_dependency():
    first = web("depends_on: {db: {condition: service_healthy}}", top="  db: {image: a}")
    project = read(first, web("depends_on: {db: {required: $NO}}"), environment={"NO": "false"})
    assert project.services["web"]["depends_on"] == {
        "db": {"condition": "service_healthy", "required": False}
    }


def test_anchors_may_repeat_and_have_dots():
    text = (
        "# ä\r\n\t# b\nservices: {a: &x.y {image: a}, b: *x.y, c: &x.y {image: '*x.y'}}\n---\nservices:"
        " {d: *x.y}"
    )
    assert [each["image"] for each in read(text).services.values()] == ["a", "a", "*x.y", "*x.y"]


def test_includes_are_merged_and_can_be_extended():
    write({"a.yaml": web("user: a", "env_file: none.env"), "b.yaml": web("user: b", "tty: true")})
    text = "include: [a.yaml, b.yaml]\nservices: {web: {env_file: !reset []}, heir: {extends: web}}"
    assert read(text).services["heir"] == {
        "image": "app",
        "user": "a",
        "tty": True,
        "networks": {"default": None},
    }


def test_an_included_env_file_sees_the_variables_of_its_project():
    write({"a/a.yaml": web("env_file: a.env"), "a/.env": "A=inner", "a/a.env": "B=$A"})
    assert read("include: [a/a.yaml]").services["web"]["file_variables"] == {"B": "inner"}


def test_only_the_extended_services_of_a_file_must_be_valid():
    write({"b.yaml": "services: {a: {user: a}, b: {extends: a}, c: {ports: ['$A:$B']}}\nother: 1"})
    assert read(web("extends: {file: b.yaml, service: b}")).services["web"]["user"] == "a"
    assert "services.c.ports[0]" in refusal(web("extends: {file: b.yaml, service: c}"))


def test_escapes_and_comments_in_env_files():
    write({"a.env": b"# \xe4\nA: 'a\nb'\n" + rb'B="\\${A}\0101"' + b"\nC= # note\n"})
    project = read(web("env_file: a.env"))
    assert project.services["web"]["file_variables"] == {"A": "a\nb", "B": "\\a\nbA", "C": ""}
    assert project.warnings == [
        "a.env:4: B: its backslash is read as Compose reads it, so h9s 0.3.0 gave it another value",
        "a.env:5: C: Compose treats the comment as part of the value, and h9s does not",
    ]


def test_the_env_file_that_names_the_files_counts():
    write({".env": "COMPOSE_FILE=a/a.yaml\nA=outer", "a/.env": "A=a\nB=inner", "a/a.yaml": web("user: $A$B")})
    assert read_project(default_files(Path(), {}), environment={}).services["web"]["user"] == "outerinner"


def test_a_project_name_that_differs_from_composes_is_named():
    text = web("user: $COMPOSE_PROJECT_NAME", top="name: shop")
    assert "`howbectl stack deploy shop`" in read(text).warnings[0]
    named = read(text, name="shop")
    assert (named.services["web"]["user"], named.warnings) == ("shop", [])


def test_an_env_file_whose_lines_end_with_carriage_returns():
    write({".env": "# note\rA=a\rB=b\r"})
    assert read(web("user: $A$B")).services["web"]["user"] == "ab"
