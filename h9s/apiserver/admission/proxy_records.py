"""Notes on the record of a stack which protections of its Traefik are trusted. Pure.

h9s closes the Ingresses of other stacks for a trusted protection (`api/stacks/held_routes.py`). Every editor
of a namespace can write a record, so only the apiserver, which knows the writer, can say what is trusted.
"""

from __future__ import annotations

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.networking_pb2 import Ingress
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.stacks import docker_view
from h9s.api.stacks.held_routes import TRUSTED_PROTECTIONS, stated_protections
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.commit.context import Context

_CHANGE_ALL_INGRESSES = Attributes.of_kind("patch", kind_of(Ingress))


def note_trusted_protections(new: ApiObject, old: ApiObject | None, context: Context) -> None:
    """Set the annotation `TRUSTED_PROTECTIONS` of a record, in place. Other objects stay as they are."""
    if not isinstance(new, ConfigMap) or not new.metadata.name.endswith(docker_view.RECORD_SUFFIX):
        return
    trusted = _trusted_after_write(new, old if isinstance(old, ConfigMap) else None, context)
    if trusted is None:
        new.metadata.annotations.pop(TRUSTED_PROTECTIONS, None)
    else:
        new.metadata.annotations[TRUSTED_PROTECTIONS] = trusted


def _trusted_after_write(new: ConfigMap, old: ConfigMap | None, context: Context) -> str | None:
    """Return the value of the annotation, or None if the record gets none."""
    stated = stated_protections(new)
    if not stated.guards:
        return None
    before = None if old is None else old.metadata.annotations.get(TRUSTED_PROTECTIONS)
    if old is not None and stated == stated_protections(old):
        # Whoever changes something else, such as a label, has not chosen the protections.
        return before
    if not context.authorizer.allows(context.caller, _CHANGE_ALL_INGRESSES):
        return before or ""
    if old is None and TRUSTED_PROTECTIONS in new.metadata.annotations:
        # A restore creates the records of all users with an administrator's rights.
        return new.metadata.annotations[TRUSTED_PROTECTIONS]
    return docker_view.to_text(stated)
