"""What the apiserver's tests share: identities, objects, and a cluster of one in memory."""

from __future__ import annotations

import asyncio
import functools
import random
from collections.abc import Callable, Coroutine
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, log_pb2
from h9s.api.kinds import kind_of
from h9s.api.objects import decode, from_object, object_key
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.context import Context, PreparedTransaction, Rejection
from h9s.apiserver.commit.transactions import build_transaction
from h9s.client import operations
from h9s.clock import LoopClock, SystemClock
from h9s.pki import ROLE_ADMIN, ROLE_COMPONENT, ROLE_NODE, ROLE_REPLICA, Identity
from h9s.store.model import Outcome
from h9s.store.state_machine import StateMachine
from h9s.testing.memory_store import MemoryStore
from h9s.testing.virtual_loop import run_virtual
from tests.builders.metadata import namespace

ADMIN = Identity("root", ROLE_ADMIN)
SCHEDULER = Identity("scheduler", ROLE_COMPONENT)
#: Somebody else's client of the control plane.
OPERATOR = Identity("operator", ROLE_COMPONENT)
NODE_1 = Identity("n1", ROLE_NODE)
REPLICA = Identity("r2", ROLE_REPLICA)

#: Decides about all callers but users, for whom it would need a store.
FIXED_ROLES = Authorizer(MemoryStore(clock=SystemClock()))

NOW = 1_700_000_000
SEED = b"0123456789abcdef"

Op = api_pb2.Operation


def virtual(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run an asynchronous test on virtual time."""

    @functools.wraps(test)
    def run(*args: Any, **kwargs: Any) -> None:
        run_virtual(lambda: test(*args, **kwargs))

    return run


class CommitPath:
    """The pure decision and the pure state machine, one Commit after the other."""

    def __init__(self, *namespaces: str, now: int = NOW) -> None:
        self.machine = StateMachine()
        self.now = now
        self.rng = random.Random(1)
        for name in namespaces or ("default",):
            self.commit(operations.create(namespace(name)))

    @property
    def revision(self) -> int:
        return self.machine.revision

    def decide(
        self, *ops: api_pb2.Operation, caller: Identity = ADMIN, seed: bytes = SEED
    ) -> PreparedTransaction | Rejection:
        context = Context(caller, Timestamp(seconds=self.now), self.rng, seed, FIXED_ROLES)
        return build_transaction(ops, self.machine.view(), context)

    def decided(self, *ops: api_pb2.Operation, **kwargs: Any) -> log_pb2.Transaction:
        """What is to be proposed."""
        decision = self.decide(*ops, **kwargs)
        assert isinstance(decision, PreparedTransaction), decision
        return decision.transaction

    def apply(self, transaction: log_pb2.Transaction) -> Outcome:
        entry = log_pb2.LogEntry(format_version=1, time_ms=self.now * 1000, transactions=[transaction])
        (outcome,) = self.machine.apply(entry)
        return outcome

    def commit(self, *ops: api_pb2.Operation, caller: Identity = ADMIN, seed: bytes = SEED) -> list[Any]:
        """The objects after it, one per operation, with their resourceVersion. Raises the refusal's error."""
        decision = self.decide(*ops, caller=caller, seed=seed)
        if isinstance(decision, Rejection):
            raise decision.error
        outcome = self.apply(decision.transaction)
        assert outcome.failure is None, outcome
        objects = []
        for result in decision.results:
            stored = api_pb2.Object(mod_revision=result.mod_revision or outcome.revision)
            stored.value.type_url, stored.value.value = result.type_url, result.value
            objects.append(from_object(stored) if result.value else None)
        return objects

    def commit_one(self, op: api_pb2.Operation, **kwargs: Any) -> Any:
        (found,) = self.commit(op, **kwargs)
        return found

    def get(self, message: Any, name: str = "", ns: str = "default") -> Any:
        """The object of the message's kind (and name, if it is an instance); None if there is none."""
        kind = kind_of(message)
        if not isinstance(message, type):
            name, ns = message.metadata.name, message.metadata.namespace
        found = self.machine.view().get(object_key(kind, ns if kind.namespaced else "", name))
        return None if found is None else decode(kind, found.value, found.mod_revision)


class Cluster:
    """A store in memory with a committer before it; to be made on a running (virtual) loop."""

    def __init__(self) -> None:
        self.clock = LoopClock(asyncio.get_running_loop())
        self.store = MemoryStore(clock=self.clock, api_address="10.0.0.1:7400")
        self.committer = Committer(self.store, clock=self.clock, rng=random.Random(1))
        self._nonces = random.Random(2)

    @classmethod
    async def with_default_namespace(cls) -> Cluster:
        cluster = cls()
        await cluster.commit(operations.create(namespace("default")), caller=SYSTEM)
        return cluster

    def request(self, *ops: api_pb2.Operation, **fields: Any) -> api_pb2.CommitRequest:
        request_id = api_pb2.RequestId(
            nonce=self._nonces.randbytes(16), issued_at_ms=int(self.clock.wall() * 1000)
        )
        return api_pb2.CommitRequest(request_id=request_id, operations=ops, **fields)

    async def send(
        self, request: api_pb2.CommitRequest, *, caller: Identity = ADMIN, timeout: float = 5.0
    ) -> api_pb2.CommitResponse:
        committed = await self.committer.commit(request, caller, timeout=timeout)
        response = api_pb2.CommitResponse()
        committed.write_to(response)
        return response

    async def commit(self, *ops: api_pb2.Operation, caller: Identity = ADMIN) -> list[Any]:
        """The objects after it, one per operation."""
        response = await self.send(self.request(*ops), caller=caller)
        return [from_object(found) if found.HasField("value") else None for found in response.objects]

    async def commit_one(self, op: api_pb2.Operation, **kwargs: Any) -> Any:
        (found,) = await self.commit(op, **kwargs)
        return found

    def get(self, message: Any) -> Any:
        kind, metadata = kind_of(message), message.metadata
        found = self.store.view().get(object_key(kind, metadata.namespace, metadata.name))
        return None if found is None else decode(kind, found.value, found.mod_revision)


class Turns:
    """Counts the turns of the event loop inside a `with` block. Virtual time stands still meanwhile."""

    def __enter__(self) -> Turns:
        self.number = 0
        self._count()
        return self

    def __exit__(self, *_: object) -> None:
        self._next.cancel()

    def _count(self) -> None:
        self.number += 1
        self._next = asyncio.get_running_loop().call_soon(self._count)
