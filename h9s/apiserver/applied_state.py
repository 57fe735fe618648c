"""The state that this replica has applied, as authorization reads it: either live, or fixed at one moment."""

from __future__ import annotations

from typing import Protocol

from h9s.store.protocol import Leadership, Store, View


class AppliedState(Protocol):
    """The part of a `Store` that authorization reads."""

    @property
    def revision(self) -> int: ...

    def view(self) -> View: ...

    def leadership(self) -> Leadership: ...

    async def read_barrier(self, *, timeout: float) -> None: ...


class FixedState:
    """A store as it is now. It shares nothing that changes with the store, so another thread may use it."""

    def __init__(self, store: Store) -> None:
        self._view = store.view_for_thread()
        self._leadership = store.leadership()
        self.revision = self._view.revision

    def view(self) -> View:
        return self._view

    def leadership(self) -> Leadership:
        return self._leadership

    async def read_barrier(self, *, timeout: float) -> None:
        raise NotImplementedError("a fixed state does not catch up with the leader")
