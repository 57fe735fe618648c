"""Files are read as `docker compose config` reads them."""

from __future__ import annotations

import codecs
from pathlib import Path

import pytest

from h9s.compose import default_files, read_project
from tests.unit.compose.projects import read, web, write


@pytest.mark.parametrize(
    ("written", "value"),
    [
        ("$SET/${SET}", "v/v"),
        ("${NO:-d} ${EMPTY:-d} ${EMPTY-d}.", "d d ."),
        ("${SET:+a} ${EMPTY:+a} ${EMPTY+a} ${NO+a}.", "a  a ."),
        ("${NO:-${ALSO_NO:-${SET}}}-${SET:-$NO}", "v-v"),
        ("${NO:-{a}}z", "{a}z"),
        ("$$SET $ $1 ${SET:?why}", "$SET $ $1 v"),
        ("no", "no"),
        ("22:22", "22:22"),
        ("True", "true"),
        ("010", "8"),
        ("1e3", "1000"),
    ],
)
def test_values_of_variables(written, value):
    project = read(web("environment:", f"  A: {written}"), environment={"SET": "v", "EMPTY": ""})
    assert project.services["web"]["environment"] == {"A": value}


def test_the_environment_comes_before_dot_env_and_named_files_replace_that():
    write({".env": "A=file\nB=file-$A\n", "other.env": "B=other"})
    text = web("command: $A $B")
    assert read(text, environment={"A": "shell"}).services["web"]["command"] == ["shell", "file-shell"]
    project = read(text, environment={"A": "shell"}, env_files=["other.env"])
    assert project.services["web"]["command"] == ["shell", "other"]


def test_files_of_variables():
    lines = [
        "# note",
        "export A=a b # note",
        r'B="$A\n\$A"',
        r"C='$A\\'",
        "D: colon",
        "SET",
        "UNSET",
        "E=x$NO",
    ]
    write({"a.env": "\r\n".join(lines), "raw.env": 'R="$A"\n'})
    text = web("env_file: [a.env, {path: none, required: false}, {path: raw.env, format: raw}]")
    project = read(text, environment={"SET": "v"})
    expected = {"A": "a b", "B": "a b\n$A", "C": r"$A\\", "D": "colon", "SET": "v", "E": "x", "R": '"$A"'}
    assert project.services["web"]["file_variables"] == expected
    assert [warning.split(": ")[:2] for warning in project.warnings] == [["a.env:8", "E"]]


def test_short_syntax():
    service = read(
        web(
            "ports: [22:22, '[::1]:80-81:90-91/udp', 7]",
            "volumes: ['./a:/a:ro,z', 'data:/d/:nocopy', /anonymous, '/etc/b:/b', '${PWD}/c:/c']",
            r"""command: a "b \" c" 'd\n' e\ f "" """,
            top="volumes: {data: }",
        ),
        environment={"PWD": "/home"},
    ).services["web"]
    ports = [(p.get("host_ip"), p.get("published"), p["target"], p["protocol"]) for p in service["ports"]]
    assert ports == [
        (None, "22", 22, "tcp"),
        ("::1", "80", 90, "udp"),
        ("::1", "81", 91, "udp"),
        (None, None, 7, "tcp"),
    ]
    assert [(v["type"], v.get("source"), v["target"], v.get("local")) for v in service["volumes"]] == [
        ("bind", str(Path("a").absolute()), "/a", True),
        ("volume", "data", "/d", None),
        ("volume", None, "/anonymous", None),
        ("bind", "/etc/b", "/b", None),
        ("bind", "/home/c", "/c", True),
    ]
    assert service["command"] == ["a", 'b " c', r"d\n", "e f", ""]


def test_a_later_file_goes_on_top():
    first = web(
        "command: [a, b]",
        "environment: [A=1, B=1, C=1]",
        "ports: ['1:1']",
        "volumes: [/x:/x, /y:/y]",
        "labels: {old: a}",
        "cap_add: [A]",
        "user: me",
    )
    second = web(
        "command: c",
        "environment: {B: 2, C: !reset null}",
        "ports: ['1:1', '2:2']",
        "volumes: [/z:/x]",
        "labels: !override {new: b}",
        "cap_add: [A, B]",
        "user: !reset null",
    )
    service = read(first, second).services["web"]
    assert (service["command"], service["environment"]) == (["c"], {"A": "1", "B": "2"})
    assert [port["target"] for port in service["ports"]] == [1, 2]
    assert [volume["source"] for volume in service["volumes"]] == ["/z", "/y"]
    assert (service["labels"], service["cap_add"], "user" in service) == ({"new": "b"}, ["A", "B"], False)


def test_anchors_extends_and_include_keep_the_paths_and_variables_of_their_files():
    write(
        {
            "base/base.yaml": "services: {base: {build: ., environment: {A: 1}}, unused: {image: $NO}}",
            "part/part.yaml": "services: {part: {image: $IMAGE, volumes: ['./p:/p']}}",
            "part/.env": "IMAGE=own",
        }
    )
    services = read(
        "include: [part/part.yaml]\nx-unused: $NO\nx-common: &common {user: me, tty: true}\nservices:\n"
        "  a: {<<: *common, tty: false, extends: {file: base/base.yaml, service: base}}\n"
        "  b: {extends: a, environment: [B=2], depends_on: [part]}\n"
    ).services
    assert (services["b"]["user"], services["b"]["tty"]) == ("me", False)
    assert services["b"]["build"] == {"context": str(Path("base").absolute())}
    assert (services["a"]["environment"], services["b"]["environment"]) == ({"A": "1"}, {"A": "1", "B": "2"})
    assert services["part"]["image"] == "own"
    assert services["part"]["volumes"][0]["source"] == str(Path("part/p").absolute())


def test_services_of_other_profiles_need_neither_their_variables_nor_their_files():
    text = web(
        "depends_on: {debug: {condition: service_started, required: false}}",
        top="  debug: {image: $IMAGE, profiles: [debug], env_file: debug.env}",
    )
    project = read(text, profiles=["debgu"])
    assert (project.order, project.inactive) == (["web"], ["debug"])
    assert project.warnings == ["no service has the profile 'debgu', did you mean 'debug'?"]
    write({"debug.env": ""})
    assert read(text, environment={"COMPOSE_PROFILES": "debug", "IMAGE": "a"}).order == ["debug", "web"]


@pytest.mark.parametrize(
    ("mark", "encoding"), [(codecs.BOM_UTF8, "utf-8"), (codecs.BOM_UTF16_LE, "utf-16-le")]
)
def test_files_as_windows_saves_them(mark, encoding):
    write({".env": mark + "A=ä\r\n".encode(encoding)})
    text = web("environment:", "  B: |", "    $A", "    ö").replace("\n", "\r\n")
    assert read(mark + text.encode(encoding)).services["web"]["environment"] == {"B": "ä\nö\n"}


def test_default_files_and_standard_input():
    write({"docker-compose.yml": "", "docker-compose.override.yml": ""})
    assert default_files(Path(), {}) == ["docker-compose.yml", "docker-compose.override.yml"]
    assert default_files(Path(), {"COMPOSE_FILE": "a:b"}) == ["a", "b"]
    project = read_project(["-"], environment={}, stdin=web(top="name: shop").encode())
    assert (project.name, project.order) == ("shop", ["web"])
