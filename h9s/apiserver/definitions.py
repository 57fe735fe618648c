"""The CustomResourceDefinitions that this replica has applied."""

from __future__ import annotations

from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import Kind, is_custom_group, kind_by
from h9s.apiserver.applied_state import AppliedState
from h9s.apiserver.stored_objects import DecodedObjects
from h9s.store.protocol import View


class Definitions:
    """Finds kinds, built-in or custom. Each revision of a definition is decoded once."""

    def __init__(self, store: AppliedState) -> None:
        self._store = store
        self._definitions = DecodedObjects(CustomResourceDefinition)
        #: The definitions that `_kinds` was made from.
        self._source: object = None
        self._kinds = CustomKinds()

    def custom_kinds(self, view: View | None = None) -> CustomKinds:
        """Return the custom kinds in a view, by default in the latest. The result is the same object for as
        long as the kinds are the same."""
        definitions = self._definitions.at(self._store.view() if view is None else view)
        if definitions is not self._source:
            self._source, self._kinds = definitions, CustomKinds(definitions)
        return self._kinds

    def kind(self, group: str, kind: str) -> Kind:
        """Return the kind named exactly so. Raises InvalidError, for which `is_unknown_kind` is true."""
        custom = self.custom_kinds().by_name(group, kind) if is_custom_group(group) else None
        return custom or kind_by(group, kind)

    def snapshot(self) -> Definitions:
        """Return the definitions as they are now, for another thread."""
        return _FixedDefinitions(self.custom_kinds())


class _FixedDefinitions(Definitions):
    """The definitions at one moment, which another thread may read."""

    def __init__(self, kinds: CustomKinds) -> None:
        self._kinds = kinds

    def custom_kinds(self, view: View | None = None) -> CustomKinds:
        del view
        return self._kinds
