"""The inputs and the results of building a transaction from the operations of a Commit."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeAlias

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, log_pb2
from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.kinds import ALL_KINDS_LEVEL
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.commit.deferred_calls import DeferredCalls
from h9s.apiserver.commit.extensions import Extensions
from h9s.errors import H9sError
from h9s.pki import Identity

CUSTOM_OBJECT_URL = "type.googleapis.com/" + CustomObject.DESCRIPTOR.full_name
#: For the audit log, by the index of the operation.
AuditAnnotations: TypeAlias = dict[int, dict[str, str]]


class OperationResult(NamedTuple):
    """The stored bytes and revisions of one operation's object. A revision of 0 stands for the revision
    that the transaction will get."""

    type_url: str
    value: bytes
    create_revision: int
    mod_revision: int


class PreparedTransaction(NamedTuple):
    """What to propose, and what to answer once it is applied. `transaction` has no request id yet."""

    transaction: log_pb2.Transaction
    results: Sequence[OperationResult]
    #: About fields that are accepted but have no effect.
    warnings: Sequence[api_pb2.Warning] = ()


class Rejection(NamedTuple):
    """Why there is no transaction. With `final`, the error does not depend on the state of the store."""

    error: H9sError
    final: bool


Prepared: TypeAlias = PreparedTransaction | Rejection


class Context(NamedTuple):
    """What a transaction depends on beside the operations and the view of the store that it is built on."""

    caller: Identity
    #: In whole seconds, as in `metadata.creationTimestamp`.
    now: Timestamp
    #: For uids.
    rng: random.Random
    #: The same whenever the transaction of a request is built again, so that it generates the same names.
    seed: bytes
    authorizer: Authorizer
    #: Whether fields without effect are errors instead of warnings.
    strict: bool = False
    #: Whether the value of a key must be encrypted again with its next update.
    is_outdated: Callable[[str], bool] = lambda _: False
    #: The feature level that every replica has.
    cluster_level: Callable[[], int] = lambda: ALL_KINDS_LEVEL
    #: If this is None, there are no custom kinds, webhooks or policies.
    extensions: Extensions | None = None
    #: The answers of webhooks and worker processes so far. It is None until a build of this commit has
    #: needed one.
    calls: DeferredCalls | None = None
    dry_run: bool = False
    #: Signs the tokens for Secrets of service accounts. If this is None, they get none.
    tokens: Tokens | None = None
    #: The build adds its notes for the audit log here. It is None if nobody reads them.
    annotations: AuditAnnotations | None = None
    #: Says which replicas there are.
    status: Callable[[], ClusterStatusResponse] = ClusterStatusResponse
