"""The work on a project grows no faster than the project and its objects. It is counted in calls."""

from __future__ import annotations

import json
import sys
from contextlib import suppress

import pytest

from h9s.api.stacks.stack_volumes import VOLUMES_FROM
from h9s.compose import convert
from h9s.errors import InvalidError
from tests.unit.compose.projects import Converted, read, refusal, write


def services(count, keys_of, **top):
    return json.dumps({"services": {f"s{n}": {"image": "b"} | keys_of(n) for n in range(count)}} | top)


def before(number, count):
    return [f"s{each}" for each in range(max(0, number - count), number)]


def volumes(count, text):
    return services(1, lambda _: {"volumes": [text.format(each) for each in range(count)]})


def includes(levels, times):
    write({f"f{n}.yaml": json.dumps({"include": [f"f{n + 1}.yaml"] * times}) for n in range(levels)})
    write({f"f{levels}.yaml": services(1, lambda _: {})})
    return "include: [f0.yaml]"


def waiting_for_all(count):
    guest = {"network_mode": "service:s0"}
    return services(count, lambda n: {"depends_on": before(n, n)} | (guest if n == 1 else {}))


def sharing_a_folder(count):
    write({f"shared/{each}": "" for each in range(count)} | {"shared/large": "a" * 2**21})
    return volumes(count, "./shared:/{0}:ro")


class TooManyCalls(BaseException):
    pass


def calls_for(text, most=sys.maxsize):
    count = 0

    def note(*_):
        nonlocal count
        count += 1
        if count > most:
            raise TooManyCalls

    sys.setprofile(note)
    try:
        with suppress(InvalidError, TooManyCalls):
            convert(read(text), stack="a", namespace="a")
    finally:
        sys.setprofile(None)
    return count


#: A project of any size, a size, and by which factor it or its objects grow if that is three times as large.
SHAPES = {
    "borrowing from two": (lambda n: services(n, lambda it: {"volumes_from": before(it, 2)}), 10, 9),
    "borrowing in a chain": (lambda n: services(n, lambda it: {"volumes_from": before(it, 1)}), 35, 5.2),
    "including twice": (lambda n: includes(n, 2), 3, 3),
    "waiting for all": (waiting_for_all, 40, 6.3),
    "paths of a machine": (lambda n: volumes(n, "/{0}:/{0}"), 100, 3),
    "writable folders": (lambda n: volumes(n, "./{0}:/{0}"), 50, 3),
    "one folder many times": (sharing_a_folder, 20, 3),
    "unknown names": (lambda n: services(n, lambda it: {"depends_on": [f"x{it}"]}), 30, 3),
    "long unknown names": (
        lambda n: services(1, lambda _: {"networks": ["a" * n]}, networks={"b" * n: {}}),
        100,
        3,
    ),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_the_work_grows_in_proportion(shape):
    project_of, size, factor = SHAPES[shape]
    # The first one loads modules and fills caches.
    calls_for(project_of(2))
    most = 1.1 * factor * calls_for(project_of(size))
    assert calls_for(project_of(3 * size), most) <= most


def test_a_volume_that_is_borrowed_on_several_ways_has_the_mode_of_the_last():
    keys = [
        {"volumes": ["/host:/data", {"type": "tmpfs", "target": "/tmp"}]},
        {"volumes_from": ["s0:ro"]},
        {"volumes_from": ["s0"]},
        {"volumes_from": ["s2", "s1"]},
        {"volumes_from": ["s1", "s2"]},
    ]
    converted = Converted(services(5, keys.__getitem__))
    for name, is_read_only in (("s3", True), ("s4", False)):
        (mount,) = converted.template(name)["spec"]["containers"][0]["volumeMounts"]
        assert (mount["mountPath"], mount.get("readOnly", False)) == ("/data", is_read_only)
    lent = converted.template("s3")["metadata"]["annotations"][VOLUMES_FROM].splitlines()
    assert lent == ["s0-volumes/s0", "s2-volumes/s2", "s0-volumes/s0:ro", "s1-volumes/s1"]


def test_borrowed_volumes_are_limited():
    lender = {"volumes": [f"/{each}:/{each}" for each in range(1000)]}
    text = services(60, lambda n: {"volumes_from": ["s0"]} if n else lender)
    assert "volumes_from: the services borrow more than 50,000 volumes in total" in refusal(text)


def test_a_long_chain_of_includes_is_refused_in_one_line():
    assert list(read(includes(99, 1)).services) == ["s0"]
    assert refusal(includes(490, 1)) == "f99.yaml:1: include: nested too deeply: the limit is 100 levels"


def test_a_long_chain_of_extends_is_refused_in_one_line():
    text = services(490, lambda n: {"extends": f"s{n + 1}"} if n < 489 else {})
    assert refusal(text) == "compose.yaml:1: services.s51.extends: nested too deeply: the limit is 50 levels"


def test_a_file_that_is_included_twice_gets_the_variables_of_each_include():
    write(
        {
            "part.yaml": "services: {a: {image: b, dns: [$DNS]}}",
            "1.env": "DNS=1.1.1.1",
            "2.env": "DNS=2.2.2.2",
        }
    )
    project = read("include: [{path: part.yaml, env_file: 1.env}, {path: part.yaml, env_file: 2.env}]")
    assert sorted(project.services["a"]["dns"]) == ["1.1.1.1", "2.2.2.2"]
