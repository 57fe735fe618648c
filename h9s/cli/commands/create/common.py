"""What the subcommands of `howbectl create` share."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from inspect import signature
from typing import Any

from h9s.api.kinds import ApiObject, kind_of
from h9s.cli.options import creation_options, pass_session
from h9s.cli.resources.write import create_and_report
from h9s.cli.session import Session


def creates(build: Callable[..., ApiObject]) -> Callable[..., None]:
    """Turn a function that makes an object into a command, which sets the object's name and namespace,
    creates it and prints the result. The function gets its own options, and `session`, `name` and `dry_run`
    if it has these parameters."""

    @creation_options
    @pass_session
    @wraps(build)
    def create(
        session: Session, /, name: str, dry_run: str, strict: bool, output: str | None, **own: Any
    ) -> None:
        offered = {"session": session, "name": name, "dry_run": dry_run}
        message = build(**own, **{key: offered[key] for key in offered.keys() & signature(build).parameters})
        message.metadata.name = name
        if kind_of(message).namespaced:
            message.metadata.namespace = session.namespace
        create_and_report(session, [message], output, dry_run, strict=strict)

    return create
