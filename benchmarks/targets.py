"""What the benchmarks load: h9s, etcd, or an echo server, all with the same interface.

A writer is one connection. All writers use gRPC from Python with the same TLS, so their own cost is alike.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from typing import Any

import grpc

from benchmarks.etcd import messages as etcd
from benchmarks.etcd.members import open_etcd_channel
from h9s._pb import api_pb2, coordination_pb2
from h9s.api.objects import to_any
from h9s.client.batching import BatchingClient
from h9s.client.connection.grpc_transport import GrpcTransport, open_channel
from h9s.client.connection.transport import COMMIT, GET, WATCH
from h9s.client.retry import RequestIds
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig

NAMESPACE = "default"
ECHO_METHOD = "/h9s.benchmarks.Echo/Echo"
_TIMEOUT = 30.0


class Writer(ABC):
    """Writes objects with given names."""

    @abstractmethod
    async def write(self, name: str) -> None:
        """Write one object; return when it is acknowledged."""

    @abstractmethod
    async def read(self, name: str) -> None:
        """Read one object, linearizably."""

    @abstractmethod
    async def close(self) -> None:
        """Close the connection."""


def make_lease(name: str, payload_bytes: int) -> coordination_pb2.Lease:
    """Return an object with a serialized size of `payload_bytes`."""
    lease = coordination_pb2.Lease()
    lease.metadata.name = name
    lease.metadata.namespace = NAMESPACE
    lease.spec.holder_identity = ""
    missing = payload_bytes - lease.ByteSize()
    # The tag and the length of the field take a few bytes.
    lease.spec.holder_identity = "x" * max(0, missing - 3)
    return lease


def lease_key(name: str) -> api_pb2.ObjectKey:
    """Return the key of such an object; without a name, the key of the collection."""
    return api_pb2.ObjectKey(group="coordination.k8s.io", kind="Lease", namespace=NAMESPACE, name=name)


def create_operation(name: str, payload_bytes: int) -> api_pb2.Operation:
    """Return the operation that creates such an object."""
    return api_pb2.Operation(verb=api_pb2.Operation.CREATE, object=to_any(make_lease(name, payload_bytes)))


class H9sWriter(Writer):
    """Sends one unary Commit per write to one replica."""

    def __init__(self, config: ClientConfig, address: str, payload_bytes: int) -> None:
        self._transport = GrpcTransport(config)
        self._address = address
        self._payload_bytes = payload_bytes
        self._ids = RequestIds(clock=SystemClock(), rng=system_random())

    async def write(self, name: str) -> None:
        request = api_pb2.CommitRequest(
            request_id=self._ids.new(), operations=[create_operation(name, self._payload_bytes)]
        )
        await self._transport.unary(self._address, COMMIT, request, timeout=_TIMEOUT)

    async def read(self, name: str) -> None:
        request = api_pb2.GetRequest(key=lease_key(name))
        await self._transport.unary(self._address, GET, request, timeout=_TIMEOUT)

    async def close(self) -> None:
        await self._transport.close()


class H9sBatchingWriter(Writer):
    """Uses the batching client, which sends all outstanding writes on one stream."""

    def __init__(self, config: ClientConfig, payload_bytes: int) -> None:
        self._client = BatchingClient(config, clock=SystemClock(), rng=system_random(), name="benchmark")
        self._payload_bytes = payload_bytes
        self._entered = False

    async def write(self, name: str) -> None:
        if not self._entered:
            self._entered = True
            await self._client.__aenter__()
        await self._client.commit([create_operation(name, self._payload_bytes)])

    async def read(self, name: str) -> None:
        await self._client.get(coordination_pb2.Lease, name, NAMESPACE)

    async def close(self) -> None:
        await self._client.__aexit__(None, None, None)


class EtcdWriter(Writer):
    """Sends one unary Put per write."""

    def __init__(self, config: ClientConfig, address: str, payload_bytes: int) -> None:
        pb = etcd.etcd_pb2()
        self._channel = open_etcd_channel(address, config)
        self._put = self._channel.unary_unary(
            etcd.PUT,
            request_serializer=pb.PutRequest.SerializeToString,
            response_deserializer=pb.PutResponse.FromString,
        )
        self._range = self._channel.unary_unary(
            etcd.RANGE,
            request_serializer=pb.RangeRequest.SerializeToString,
            response_deserializer=pb.RangeResponse.FromString,
        )
        self._request = pb.PutRequest
        self._range_request = pb.RangeRequest
        self._value = b"x" * payload_bytes

    async def write(self, name: str, *, timeout: float = _TIMEOUT) -> None:
        """Raises grpc.aio.AioRpcError."""
        await self._put(self._request(key=name.encode(), value=self._value), timeout=timeout)

    async def read(self, name: str) -> None:
        """Raises grpc.aio.AioRpcError, ValueError if there is no such key."""
        response = await self._range(self._range_request(key=name.encode()), timeout=_TIMEOUT)
        if not response.kvs:
            raise ValueError(f"etcd has no key {name}")

    async def close(self) -> None:
        await self._channel.close()


class EchoWriter(Writer):
    """Sends an empty unary call."""

    def __init__(self, config: ClientConfig, address: str) -> None:
        self._channel = open_channel(address, config)
        self._call: Any = self._channel.unary_unary(ECHO_METHOD)

    async def write(self, name: str) -> None:
        del name
        await self._call(b"", timeout=_TIMEOUT)

    async def read(self, name: str) -> None:
        await self.write(name)

    async def close(self) -> None:
        await self._channel.close()


def open_writer(target: str, config: ClientConfig, address: str, payload_bytes: int) -> Writer:
    """Open a writer for h9s, h9s-batching, etcd or echo."""
    match target:
        case "h9s":
            return H9sWriter(config, address, payload_bytes)
        case "h9s-batching":
            return H9sBatchingWriter(config, payload_bytes)
        case "etcd":
            return EtcdWriter(config, address, payload_bytes)
        case "echo":
            return EchoWriter(config, address)
    raise ValueError(f"unknown target {target!r}")


def update_operation(name: str, payload_bytes: int, *, holder: str) -> api_pb2.Operation:
    """Return an operation that changes such an object, whatever its version. Each `holder` gives another
    object."""
    lease = make_lease(name, payload_bytes)
    lease.spec.holder_identity = holder + lease.spec.holder_identity[len(holder) :]
    return api_pb2.Operation(verb=api_pb2.Operation.UPDATE, object=to_any(lease))


async def watched_names(target: str, config: ClientConfig, address: str) -> AsyncGenerator[str, None]:
    """Yield the names of written objects from a watch on one replica. The first item, "", means that the
    watch has started."""
    watch = _watch_h9s if target == "h9s" else _watch_etcd
    async with aclosing(watch(config, address)) as names:
        async for name in names:
            yield name


async def _watch_h9s(config: ClientConfig, address: str) -> AsyncGenerator[str, None]:
    transport = GrpcTransport(config)
    key = lease_key("")
    try:
        # The first bookmark means that the watch has started.
        watching = False
        async for response in transport.stream(address, WATCH, api_pb2.WatchRequest(key=key)):
            if not watching:
                watching = True
                yield ""
            for event in response.events:
                lease = coordination_pb2.Lease()
                event.object.value.Unpack(lease)
                yield lease.metadata.name
    finally:
        await transport.close()


async def _watch_etcd(config: ClientConfig, address: str) -> AsyncGenerator[str, None]:
    pb = etcd.etcd_pb2()
    async with open_etcd_channel(address, config) as channel:
        call: Any = channel.stream_stream(
            etcd.WATCH,
            request_serializer=pb.WatchRequest.SerializeToString,
            response_deserializer=pb.WatchResponse.FromString,
        )()
        create = pb.WatchCreateRequest(key=b"\0", range_end=b"\0")
        await call.write(pb.WatchRequest(create_request=create))
        try:
            while (response := await call.read()) is not grpc.aio.EOF:
                if response.created:
                    yield ""
                for event in response.events:
                    yield event.kv.key.decode()
        finally:
            call.cancel()


async def close_all(writers: list[Writer]) -> None:
    """Close writers."""
    await asyncio.gather(*(writer.close() for writer in writers))


async def fill(
    client: BatchingClient, names: Iterable[str], *, payload_bytes: int, outstanding: int = 256
) -> None:
    """Create an object for each name, with `outstanding` concurrent writes. Stops at the first error."""
    left = iter(names)

    async def worker() -> None:
        for name in left:
            await client.commit([create_operation(name, payload_bytes)])

    async with asyncio.TaskGroup() as tasks:
        for _ in range(outstanding):
            tasks.create_task(worker())
