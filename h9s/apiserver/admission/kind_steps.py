"""The steps of a write in which custom objects differ from built-in ones."""

from __future__ import annotations

from h9s.api.kinds import ApiObject, Kind
from h9s.apiserver.commit import object_metadata
from h9s.errors import InvalidError


class KindSteps:
    """The steps for built-in kinds. Most do nothing, because a protobuf message needs no schema and has only
    one version. `CustomResources` overrides them for custom kinds."""

    def require_status(self, kind: Kind) -> None:
        """Raise InvalidError if no object of the kind can have a status."""
        if not kind.has_status:
            raise InvalidError(f"{kind.kind} has no status")

    def accept(
        self, kind: Kind, sent: ApiObject, stored: ApiObject | None, index: int, *, status_only: bool = False
    ) -> None:
        """Check the version of what a client has sent, and normalize it in place."""

    def normalize(self, kind: Kind, sent: ApiObject) -> None:
        """Make a mutated object fit its schema, in place."""

    def has_other_content(self, _mutated: ApiObject, _given: ApiObject, /) -> bool:
        """Return whether a mutation has changed what `normalize` looks at."""
        return False

    def in_version_of(self, _kind: Kind, stored: ApiObject, _sent: ApiObject, /) -> ApiObject:
        """Return the stored object as the client has read it."""
        return stored

    def prepare(self, kind: Kind, sent: ApiObject, stored: ApiObject | None) -> None:
        """Set what only the server writes and `object_metadata` does not know, in place."""

    def require_only_scaled(self, kind: Kind, sent: ApiObject, stored: ApiObject) -> None:
        """Raise InvalidError for a change beside the replicas that `auth.subresources` does not see."""

    def with_status(
        self, _kind: Kind, stored: ApiObject, sent: ApiObject, keep_liveness: bool, /
    ) -> ApiObject:
        """Return a copy of `stored` with the status of `sent`."""
        return object_metadata.with_status(stored, sent, keep_liveness=keep_liveness)

    def check_object(
        self, kind: Kind, sent: ApiObject, stored: ApiObject | None, *, status_only: bool
    ) -> None:
        """Raise InvalidError unless the object fits its schema."""

    def to_store(self, _kind: Kind, new: ApiObject, /) -> ApiObject:
        """Return the object in the storage version."""
        return new
