"""Each key of the specification has an effect, or is named. The keys come from its schema."""

from __future__ import annotations

import copy
import json
from collections.abc import Iterator
from functools import cache
from typing import Any

from h9s.compose import Build, Conversion, builds, convert
from h9s.compose.project import KeyPath, Places
from h9s.compose.reading.schema import parts, specification
from h9s.errors import InvalidError
from tests.unit.compose.projects import read, write

NAME = "x1"
#: Everything in it is called NAME, and is in use.
BASE: dict[str, Any] = {
    "services": {
        NAME: {
            "image": "a",
            "build": {"context": "."},
            "deploy": {"replicas": 2},
            "healthcheck": {"test": "a"},
            "networks": {NAME: {}},
            "volumes": [{"type": "volume", "target": "/v"}],
            "configs": [{"source": NAME}],
            "secrets": [{"source": NAME}],
            "ports": [{"target": 1, "published": "1"}],
        },
        "other": {"image": "a", "volumes": [f"{NAME}:/v"]},
    },
    "networks": {NAME: {}},
    "volumes": {NAME: {}},
    "configs": {NAME: {"environment": "A"}},
    "secrets": {NAME: {"environment": "A"}},
}
#: For keys whose text has a form, or whose usual sample is the default.
SAMPLES: dict[str, Any] = {
    "cgroup": "host",
    "constraints": "node.hostname == a",
    "container_name": "name",
    "extra_hosts": "a=192.0.2.1",
    "host_ip": "192.0.2.1",
    "links": "other",
    "order": "start-first",
    "platform": "linux/arm64",
    "pull_policy": "daily",
    "required": False,
    "spread": "node.labels.zone",
    "use_service_name_alias": False,
}
#: They ask for nothing, here or at all: the file's version and name, descriptions, and what always holds.
WITHOUT_EFFECT = {
    "services.volumes.bind.selinux",  # of a named volume
    "version",
    "name",
    "networks.attachable",
    "networks.enable_ipv4",
    "services.ports.name",
    "services.pull_refresh_after",  # without pull_policy: refresh
    "services.volumes.consistency",
}


def leaves(schema: Any, path: KeyPath = ()) -> Iterator[tuple[KeyPath, Any]]:
    """(path, value) for each key that has no keys of its own, with a value of the first form it may have."""
    found = list(_below(schema, path))
    if found:
        yield from found
    else:
        yield path, _sample(schema, next(key for key in reversed(path) if isinstance(key, str)))


def _forms(schema: Any) -> Iterator[Any]:
    for part in parts(schema):
        yield part
        for form in part.get("oneOf", ()):
            yield from _forms(form)


def _below(schema: Any, path: KeyPath) -> Iterator[tuple[KeyPath, Any]]:
    for form in _forms(schema):
        for key, inner in form.get("properties", {}).items():
            yield from leaves(inner, (*path, key))
        for pattern, inner in form.get("patternProperties", {}).items():
            if pattern != "^x-":
                yield from _below(inner, (*path, "other" if path[-1] == "depends_on" else NAME))
        if "items" in form:
            yield from _below(form["items"], (*path, 0))


def _sample(schema: Any, key: str) -> Any:
    for form in _forms(schema):
        types = form.get("type", ())
        if "enum" in form:
            return SAMPLES.get(key, form["enum"][-1])
        if "boolean" in types:
            return SAMPLES.get(key, True)
        if "array" in types:
            return [_sample(form.get("items", {"type": "string"}), key)]
        if "string" in types:
            return SAMPLES.get(key, "7")
        if "integer" in types or "number" in types:
            return 7
        if "object" in types:
            return {"a": "192.0.2.1"}
    raise AssertionError(f"no sample for {key}")


#: What the schema requires beside a key, by the mapping that it is in.
COMPANIONS: dict[str, dict[str, Any]] = {
    "depends_on": {"condition": "service_started"},
    "devices": {"capabilities": ["gpu"]},
    "post_start": {"command": "a"},
    "pre_stop": {"command": "a"},
}


def with_value(path: KeyPath, value: Any) -> str:
    """The file with the value at the path; for None, with only what leads there."""
    model = copy.deepcopy(BASE)
    parent: Any = model
    for index, key in enumerate(path[:-1]):
        if key == 0 and parent:
            parent = parent[0]
        elif key == 0:
            parent.append(dict(COMPANIONS.get(str(path[index - 1]), {})))
            parent = parent[0]
        else:
            new = [] if path[index + 1] == 0 else dict(COMPANIONS.get(str(path[index - 1]), {}))
            parent = parent.setdefault(key, new)
    if value is not None:
        parent[path[-1]] = value
    return json.dumps(model)


def outcome(text: str) -> tuple[Conversion, list[Build]] | str:
    try:
        project = read(text, environment={"A": "a"})
        return convert(project, stack="shop", namespace="shop"), builds(project, stack="shop")
    except InvalidError as error:
        return error.message


def is_named(path: KeyPath, warnings: list[str]) -> bool:
    """Whether a warning is about the key, or about a mapping that it is in."""
    places = [Places().describe(path[:end], "") for end in range(1, len(path) + 1)]
    return any(f" {place}: " in warning for place in places for warning in warnings)


def test_no_key_is_dropped_in_silence():
    write({"7": "A=b"})
    known = cache(outcome)
    (only,) = convert(read(json.dumps(BASE), environment={"A": "a"}), stack="a", namespace="a").warnings
    assert "volumes[0].target: /v: as in Swarm" in only
    silent, accepted = set(), 0
    for path, value in dict(leaves(specification())).items():
        # A job repeats the keys of a service, and is named as a whole.
        if "jobs" in path and path[-1] != "image":
            continue
        found = known(with_value(path, value))
        if not isinstance(found, str):
            accepted += 1
            if not is_named(path, found[0].warnings) and found == known(with_value(path, None)):
                silent.add(".".join(str(key) for key in path if key not in (0, NAME)))
    assert accepted > 180
    assert silent == WITHOUT_EFFECT
