"""Mutations, transactions and log entries for the state machine of the store."""

from __future__ import annotations

from hypothesis import strategies as st

from h9s._pb import api_pb2, log_pb2

KEYS = [f"/core/Pod/{namespace}/{name}" for namespace in ("a", "b") for name in ("x", "y", "z")]


def put(key, value=b"v"):
    return log_pb2.Mutation(key=key, value=value)


def delete(key):
    return log_pb2.Mutation(key=key)


def entry(*transactions, time_ms=1_000_000, **fields):
    return log_pb2.LogEntry(format_version=1, time_ms=time_ms, transactions=transactions, **fields)


def transaction(*mutations, guards=(), nonce=None, issued_at_ms=1_000_000):
    request_id = None if nonce is None else api_pb2.RequestId(nonce=nonce, issued_at_ms=issued_at_ms)
    return log_pb2.Transaction(request_id=request_id, guards=guards, mutations=mutations)


def apply(machine, *mutations, **kwargs):
    time_ms = kwargs.pop("time_ms", 1_000_000)
    (outcome,) = machine.apply(entry(transaction(*mutations, **kwargs), time_ms=time_ms))
    return outcome


mutations = st.lists(
    st.one_of(
        st.builds(put, st.sampled_from(KEYS), st.binary(max_size=4)),
        st.builds(delete, st.sampled_from(KEYS)),
    ),
    max_size=4,
    unique_by=lambda mutation: mutation.key,
)
