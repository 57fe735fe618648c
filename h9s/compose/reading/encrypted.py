"""Where encrypted values may be used in Compose files, and how they get into Secrets."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Any

from h9s.compose.conversion.context import PASSWORD_LABELS
from h9s.compose.conversion.hosts import HOST_KEY
from h9s.compose.decrypting_source import ADVICE, DecryptingSource
from h9s.compose.project import KeyPath, Model, Project, Reference, refuse

#: Names the variables of a container that hold parts of its commands.
_VARIABLE = "_ENCRYPTED_{}"
_CHECK = _VARIABLE.format("HEALTHCHECK")
_FIRST_WORD = (
    "is encrypted, and must not be in the first word: that may be the name of the program, which errors "
    "quote. Put another argument before it, or name the program under `entrypoint`"
)
#: How a shell's command names a variable.
_SHELL_VARIABLE = re.compile(r"\$\{?(\w+)")
#: The programs that expand variables in a command. The last two start a shell.
_SHELLS = {"sh", "ash", "bash", "dash", "fish", "ksh", "mksh", "zsh", "su", "runuser"}
#: Runs the words that follow it, and discards their output.
_SILENTLY = ("/bin/sh", "-c", 'exec "$@" >/dev/null 2>&1', "sh")


def move_to_secrets(project: Project, source: DecryptingSource) -> None:
    """Rewrite the services so that their encrypted values come from the Secret that `env_file` gives them.
    Raises InvalidError for each value that cannot.

    No value may reach a status or an event either. These quote the name of a program that cannot be started,
    and the output of a health check or hook that fails.
    """
    problems = []
    for name, service in project.services.items():
        key, words = _program_of(service)
        if words and (what := source.hidden_in(words[0])):
            problems.append(project.places.describe(("services", name, key), f"{what} {_FIRST_WORD}"))
    refuse(problems)

    for name, service in project.services.items():
        _move_variables(service, source)
        _move_arguments(service, source)
        if _move_health_check(service, source) == "CMD":
            text = "it has an encrypted value, so it needs /bin/sh in the image"
            project.warnings.append(project.places.describe(("services", name, "healthcheck"), text))
        _silence_hooks(service, source)
        _reveal_passwords(service, source)

    for path, text in _exposed_texts(project.model, ()):
        if what := source.hidden_in(text):
            problems.append(project.places.describe(path, f"{what} is encrypted, and {ADVICE}"))
    refuse(problems)


def _program_of(service: Model) -> tuple[str, list[str]]:
    """Return the key whose first word may be the program, and its words. A sync cannot know whether an image
    has an entrypoint of its own."""
    if service.get("entrypoint") in (None, [], [""]):
        return "command", service.get("command") or []
    return "entrypoint", service["entrypoint"]


def _add_to_secret(service: Model, variable: str, value: str) -> None:
    service["file_variables"] = service.get("file_variables", {}) | {variable: value}


def _move_variables(service: Model, source: DecryptingSource) -> None:
    given = service.get("environment", {})
    for variable in list(given):
        if source.hidden_in(given[variable] or ""):
            _add_to_secret(service, variable, given.pop(variable))


def _move_arguments(service: Model, source: DecryptingSource) -> None:
    for key in ("entrypoint", "command"):
        for index, word in enumerate(service.get(key) or ()):
            if source.hidden_in(word):
                # Traefik's options are read from its command, so their names stay there.
                option = "".join(re.findall(r"^--[\w.-]+=", word))
                variable = _VARIABLE.format(f"{key.upper()}_{index}")
                _add_to_secret(service, variable, word.removeprefix(option))
                service[key][index] = Reference(f"{option}$({variable})")


def _move_health_check(service: Model, source: DecryptingSource) -> str:
    """Hide the command and the output of a check that uses an encrypted value. Return the form that it had,
    or "" if it stays as it is."""
    form, *words = service.get("healthcheck", {}).get("test") or [""]
    if form not in ("CMD", "CMD-SHELL"):
        return ""
    if not any(map(source.hidden_in, words)) and not _reads_encrypted_variable(words, service, source):
        return ""
    command = words if form == "CMD" else ["/bin/sh", "-c", *words]
    line = shlex.join(_revealed(word, source) for word in command)
    _add_to_secret(service, _CHECK, source.hide("the health check", line.encode()))
    service["healthcheck"]["test"] = ["CMD-SHELL", f'eval "exec ${_CHECK}" >/dev/null 2>&1']
    return str(form)


def _silence_hooks(service: Model, source: DecryptingSource) -> None:
    for hook in (*service.get("post_start", ()), *service.get("pre_stop", ())):
        words = hook.get("command") or ()
        # Without a shell, `$NAME` stays as it is, and the image may have no /bin/sh.
        has_shell = any(posixpath.basename(word) in _SHELLS for word in words)
        if has_shell and _reads_encrypted_variable(words, service, source):
            hook["command"] = [*_SILENTLY, *hook["command"]]


def _reads_encrypted_variable(words: Sequence[str], service: Model, source: DecryptingSource) -> bool:
    """Whether a command has `$NAME` for a variable of the container whose value is encrypted."""
    variables = service.get("file_variables", {})
    names = _SHELL_VARIABLE.findall(" ".join(words))
    return any(source.hidden_in(variables.get(name, "")) for name in names)


def _reveal_passwords(service: Model, source: DecryptingSource) -> None:
    """The conversion reads the users of a proxy's basic authentication, and puts them only into Secrets."""
    for labels in (service.get("labels", {}), service.get("deploy", {}).get("labels", {})):
        for key, value in labels.items():
            if value and PASSWORD_LABELS.fullmatch(key):
                labels[key] = _revealed(value, source)


def _revealed(text: str, source: DecryptingSource) -> str:
    return source.reveal(text.encode()).decode()


def _exposed_texts(value: Any, path: KeyPath) -> Iterator[tuple[KeyPath, str]]:
    match path:
        case ("services", _, "file_variables", _) | (
            "configs" | "secrets",
            _,
            "content" | "environment_value",
        ):
            return
        # The login of an SMB share goes into a Secret, and the others are not used.
        case ("volumes", _, "driver_opts", "o") | ("services", _, "build"):
            return
        case (_, _, str(key)) if key.startswith("x-") and key != HOST_KEY:
            return
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict | list):
        for step, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield path, str(step)
            yield from _exposed_texts(item, (*path, step))
