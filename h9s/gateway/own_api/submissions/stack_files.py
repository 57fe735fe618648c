"""Reads the files and variables that a Submission sends for a stack. Pure, and meant for a worker process.

1. The sent files go on top of the stored ones in an edit, and otherwise stand alone.
2. A variable has the value that is given for it, or else that in `.env`, or else the stored one.
3. Unless they are named, the Compose files and the profiles are found as Compose finds them.
4. A host name is written into the file that has its service.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from h9s import compose
from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.compose import files
from h9s.compose.conversion.context import label_value
from h9s.compose.editing import has_service, with_host
from h9s.compose.reading.env_files import read_env_file
from h9s.compose.reading.projects import default_files
from h9s.compose.reading.variables import PROJECT_NAME
from h9s.compose.stored.editing import MAIN_FILE, NOWHERE, edited, new_content
from h9s.compose.stored.source import StoredSource, absolute, read_stored
from h9s.errors import InvalidError, UsageError
from h9s.gateway.own_api.submissions.stack_spec import Host, StackSpec
from h9s.stacks.deploying.request import DeployRequest
from h9s.stacks.members import Stack, plain_name

ENV_FILE = ".env"
#: The user does not set these variables.
_AUTOMATIC = ("PWD", PROJECT_NAME)
#: Matches a comment line, `$$`, or a variable with the operator after it.
_REFERENCE = re.compile(r"^[ \t]*+#.*|\$\$|\$\{?([_a-zA-Z][_a-zA-Z0-9]*+)(:?[-+])?", re.MULTILINE)
_MAX_VARIABLES = 1000


@dataclass
class SentFiles:
    """What is known of the sent files. If they cannot be read, `error` says why, and the rest is as far as
    the reading has come."""

    request: DeployRequest | None = None
    error: str = ""
    warnings: list[str] = field(default_factory=list)
    stack: Stack | None = None
    #: Neither the Submission nor its files name the stack, so it has the name of the namespace.
    is_named_after_namespace: bool = False
    paths: list[str] = field(default_factory=list)
    compose_files: list[str] = field(default_factory=list)
    #: The variables that the files use, as the answer has them.
    variables: list[dict[str, Any]] = field(default_factory=list)


def read_sent(spec: StackSpec, stored: RevisionContent | None, prefix: str) -> SentFiles:
    """Read the files of a Submission. `stored` is what an edit starts from, and `prefix` is from
    `new_prefix`."""
    sent = SentFiles(paths=[MAIN_FILE])
    try:
        sent.request = _request(spec, stored, prefix, sent)
    except (InvalidError, UsageError) as error:
        sent.error = error.message
        # The message names unset variables as a likely cause of the error. They remain a warning.
        if "warning" in error.details:
            sent.warnings.append(error.details["warning"])
            sent.error = error.details["problem"]
    return sent


def named_stack(name: str, namespace: str) -> Stack:
    """Return the stack. Without a namespace, it gets one that is named after it, as with howbectl."""
    return Stack(name, namespace or plain_name(name))


def is_nameless_text(content: RevisionContent, prefix: str) -> bool:
    """Return whether a revision was made from a Submission that did not name its stack."""
    if not content.directory.startswith(NOWHERE) or content.project_name:
        return False
    with suppress(InvalidError):
        return not read_stored(content, "", prefix)[0].name
    return False


def _request(spec: StackSpec, stored: RevisionContent | None, prefix: str, sent: SentFiles) -> DeployRequest:
    """Return the request, and note in `sent` what each step finds. Raises InvalidError and UsageError."""
    if spec.name:
        sent.stack = named_stack(spec.name, spec.namespace)
    content = _with_files(spec, stored)
    sent.paths = [ENV_FILE, *content.files]
    variables = _given_variables(spec, content, prefix, sent.warnings)
    name = spec.name or variables.get(PROJECT_NAME) or ""
    variables.pop(PROJECT_NAME, None)
    content = edited(content, {}, variables)
    if stored is None:
        content.project_name = name
    content.compose_files[:] = sent.compose_files = _compose_files(spec, stored, content, prefix)
    content.profiles[:] = _profiles(spec, content)

    # `${NAME:?}` stops the reading, and the user must still learn which variables need a value.
    sent.variables = _variables_in_texts(content)
    project, source = read_stored(content, name, prefix)
    sent.variables = _described({*project.variables, *project.missed}, project.lacking, content)
    if not project.name and spec.namespace:
        sent.is_named_after_namespace = True
        project, source = read_stored(content, "", prefix, default_name=spec.namespace)
    if not project.name and spec.is_bare:
        raise InvalidError("this Compose file needs a name for its stack: add a line such as `name: shop`")
    if not project.name:
        raise InvalidError("the stack needs a name: enter one, or add a line such as `name: shop`")
    stack = sent.stack = named_stack(project.name, spec.namespace)

    if spec.host is not None:
        content = _with_host(content, project, spec.host)
        project, source = read_stored(content, name, prefix, default_name=spec.namespace)
    if spec.is_bare:
        _require_no_local_mounts(project)
    return DeployRequest(
        stack,
        project,
        source,
        options=spec.options,
        builds=compose.builds(project, stack=stack.name),
        prune=spec.prune,
        rehearse=spec.rehearse,
        unmount_volumes=spec.unmount_volumes,
        start_empty=spec.start_empty,
        # The page sets a host name without showing the files.
        amends_stored_files=spec.edit and spec.host is not None,
    )


def _with_files(spec: StackSpec, stored: RevisionContent | None) -> RevisionContent:
    content = stored or edited(new_content(""), {MAIN_FILE: None}, {})
    sent = dict(spec.files)
    if spec.text:
        first = next(iter(spec.compose_files or content.compose_files), MAIN_FILE)
        if first in sent:
            raise InvalidError(f"{first} is given twice: as the text, and among the files")
        sent[first] = spec.text.encode()
    return edited(content, sent, {})


def _given_variables(
    spec: StackSpec, content: RevisionContent, prefix: str, warnings: list[str]
) -> dict[str, str | None]:
    """Return the variables of the `.env` that was sent, with the given ones on top."""
    env = spec.files.get(ENV_FILE) if spec.env is None else spec.env.encode()
    if env is None:
        return dict(spec.variables)
    given = {name: value for name, value in spec.variables.items() if value is not None}
    only_env = edited(RevisionContent(directory=content.directory), {ENV_FILE: env}, {})
    with files.using(StoredSource(only_env, prefix)):
        in_env = read_env_file(absolute(only_env, ENV_FILE), given, warnings.append, earlier={})
    return {**in_env, **spec.variables}


def _compose_files(
    spec: StackSpec, stored: RevisionContent | None, content: RevisionContent, prefix: str
) -> list[str]:
    if spec.is_bare:
        return [MAIN_FILE]
    if spec.compose_files:
        return [posixpath.normpath(each) for each in spec.compose_files]
    if stored is not None and list(stored.compose_files) != _found_by_compose(stored, prefix):
        # The user has chosen these, as with -f.
        return [each for each in stored.compose_files if each in content.files]
    if found := _found_by_compose(content, prefix):
        return found
    raise InvalidError("there is no compose.yaml or docker-compose.yml among the files")


def _found_by_compose(content: RevisionContent, prefix: str) -> list[str]:
    """Return the files that Compose reads if none is named, such as compose.yaml and its override."""
    source = StoredSource(content, prefix)
    environment = {name: _value(content, name) for name in content.variables}
    with files.using(source), suppress(InvalidError):
        return [source.name(each) for each in default_files(Path(content.directory), environment)]
    return []


def _profiles(spec: StackSpec, content: RevisionContent) -> list[str]:
    if spec.profiles is not None:
        return list(spec.profiles)
    if named := _value(content, "COMPOSE_PROFILES"):
        return [each.strip() for each in named.split(",")]
    return list(content.profiles)


def _value(content: RevisionContent, name: str) -> str:
    """Return a variable's value, or "" if it has none or it is encrypted."""
    variable = content.variables.get(name)
    return "" if variable is None or variable.encrypted else variable.value.decode(errors="replace")


def _variables_in_texts(content: RevisionContent) -> list[dict[str, Any]]:
    """Return the variables that the Compose files and other YAML files seem to use, without parsing them."""
    used, without_default = set(), set()
    for path, file in content.files.items():
        if path in content.compose_files or path.endswith((".yaml", ".yml")):
            for name, default in _REFERENCE.findall(file.content.decode(errors="replace")):
                used.add(name)
                if not default:
                    without_default.add(name)
    return _described(used - {""}, without_default, content)


def _described(
    used: set[str], without_default: Iterable[str], content: RevisionContent
) -> list[dict[str, Any]]:
    lacking = {name for name in without_default if name not in content.variables}
    described = []
    for name in sorted(used.difference(_AUTOMATIC))[:_MAX_VARIABLES]:
        variable: dict[str, Any] = {"name": name, "lacking": name in lacking}
        if name in content.variables and content.variables[name].encrypted:
            variable["encrypted"] = True
        elif name in content.variables:
            variable["value"] = _value(content, name)
        described.append(variable)
    return described


def _with_host(content: RevisionContent, project: compose.Project, host: Host) -> RevisionContent:
    """Return the content with the host in the last file that has the service, since later files win."""
    # `stacks` shows a service under the value of its label.
    by_label: Mapping[str, str] = {label_value(name): name for name in project.services}
    service = by_label.get(host.service, host.service)
    included = sorted(path for path in content.files if absolute(content, path) in project.included)
    for path in (*reversed(content.compose_files), *included):
        try:
            text = content.files[path].content.decode()
        except UnicodeDecodeError:
            raise InvalidError(f"{path} is not UTF-8, so the host cannot be written into it") from None
        if has_service(text, service):
            changed = with_host(text, service, host.name, host.port or None)
            return edited(content, {path: changed.encode()}, {})
    raise InvalidError(f"the stack's files have no service {host.service[:100]!r}")


def _require_no_local_mounts(project: compose.Project) -> None:
    """Refuse the user's own files in a text that comes alone, instead of mounting empty folders in their
    place."""
    for name, service in project.services.items():
        if any(entry.get("local") for entry in service.get("volumes", ())):
            raise project.places.error(
                ("services", name, "volumes"),
                "it needs files from your machine, which a pasted file does not include: use `howbectl"
                " stack deploy`",
            )
