"""Reads the cluster's answer to a write."""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s.api.kinds import ApiObject, Kind
from h9s.api.objects import from_object
from h9s.client.objects.served_objects import as_served

if TYPE_CHECKING:
    from h9s.client.client import Client


async def written(client: Client, kind: Kind, stored: api_pb2.Object, sent: ApiObject) -> ApiObject:
    """Return the object in the answer to a write, in the API version that was sent. If the answer has no
    object, return `sent`."""
    if not stored.HasField("value"):
        return sent
    return (await as_served(client, kind, [from_object(stored)]))[0]


def has_changed(before: ApiObject, sent: ApiObject, answered: ApiObject) -> bool:
    """Return whether an update has changed an object, or a dry run would."""
    # An update that removes the last finalizer ends the object, and is answered with its state before that.
    if (
        before.metadata.HasField("deletion_timestamp")
        and sent.metadata.finalizers != before.metadata.finalizers
    ):
        return True
    before = copy.deepcopy(before)
    answered = copy.deepcopy(answered)
    # Ignore the resourceVersion, because the one in the answer to a dry run belongs to no stored object.
    before.metadata.resource_version = answered.metadata.resource_version = ""
    return before != answered
