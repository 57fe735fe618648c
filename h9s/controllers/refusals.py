"""Builds messages and events about objects that the apiserver has refused to create."""

from __future__ import annotations

from h9s.api.details import Details
from h9s.api.kinds import ApiObject
from h9s.controllers.decision import EventNote
from h9s.errors import H9sError


def stable_message(error: H9sError) -> str:
    """Return why a pod with a generated name was refused, with its generateName in place of the name.

    Each attempt has another name. Without the name, repeated refusals have the same message, so they only
    raise the count of one event and leave the status as it is.
    """
    name = error.details.get("generated_name")
    if not name:
        return error.message
    return error.message.replace(name, error.details["name_prefix"])


def failed_create(
    owner: ApiObject, error: H9sError, message: str, prefix: str = "Error creating"
) -> EventNote:
    """Return the event about a refusal to create something for `owner`, with the error's details."""
    details = Details.of_error(error)._replace(text=message)
    return EventNote(owner, "Warning", "FailedCreate", f"{prefix}: {message}", details=details)
