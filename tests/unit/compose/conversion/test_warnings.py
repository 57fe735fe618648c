"""Warnings: one line for each cause."""

from h9s.compose.conversion.keys import Keys
from h9s.compose.project import Places
from tests.unit.compose.projects import Converted, web


def test_a_cause_has_one_line_with_its_services_and_harmless_ones_come_last():
    keys = "{image: a, logging: {driver: none}, volumes: ['v:/v:z', '/dev/a:/a:Z'], pids_limit: 5}"
    found = Converted("services:\n" + "".join(f"  {name}: {keys}\n" for name in "abc") + "volumes: {v: }")
    assert [each.split(": ")[1] for each in found.warnings] == [
        "services.a.pids_limit",
        "services.a.logging",
        "services.a.volumes[1].bind.selinux",
    ]
    assert all(each.endswith("; also in b, c") for each in found.warnings)


def test_a_shared_line_names_every_value():
    top = Keys({"services": {"a": {}, "b": {}}}, (), Places())
    for service, about in (("a", "x"), ("a", "y"), ("b", "x"), ("b", "z")):
        top.section("services").section(service).note("volumes", "is odd", about=about)
    assert top.warnings() == ["services.a.volumes: x: is odd; also in a (y), b (x, z)"]


def test_an_unset_variable_is_empty_and_named():
    found = Converted(web("environment: {A: x$ONE, B: '${TWO}y'}", top="  db: {image: a$ONE}"))
    assert found.container["env"] == [{"name": "A", "value": "x"}, {"name": "B", "value": "y"}]
    assert found.warnings == [
        "compose.yaml:4: services.web.environment.A: variables that are not set are treated as empty: ONE "
        "(web, db), TWO (web)"
    ]
