"""The CustomResources service."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from functools import partial
from typing import cast

from h9s._pb import extensions_pb2, extensions_pb2_grpc
from h9s.api.custom_resources.versions import served_kind
from h9s.api.kinds import CustomKind, kind_of
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.webhooks.conversion import Converter
from h9s.errors import InvalidError, TooLargeError
from h9s.pki import Identity

MAX_OBJECTS = 5000


@dataclass(kw_only=True, eq=False)
class CustomResourcesService(Service, extensions_pb2_grpc.CustomResourcesServicer):
    """Converts objects for clients, which cannot reach conversion webhooks themselves."""

    converter: Converter

    @grpc_method
    async def Convert(
        self, request: extensions_pb2.ConvertRequest, caller: Identity, context: ServicerContext
    ) -> extensions_pb2.ConvertResponse:
        """Return the objects in another version, to callers who may read or write them. Raises AdmissionError
        if the webhook fails."""
        objects = request.objects
        if not objects:
            return extensions_pb2.ConvertResponse()
        if len(objects) > MAX_OBJECTS:
            raise TooLargeError(
                f"{len(objects)} objects are too many for one call; the limit is {MAX_OBJECTS}"
            )
        named = kind_of(objects[0])
        kind = self.authorizer.definitions.custom_kinds().by_name(named.group, named.kind)
        if kind is None or served_kind(kind, request.api_version) is None:
            # The caller may have seen a newer definition on another replica.
            await self.current_view(context)
            kind = cast("CustomKind", self.authorizer.definitions.kind(named.group, named.kind))
        if any((obj.api_version.partition("/")[0], obj.kind) != (kind.group, kind.kind) for obj in objects):
            raise InvalidError(f"all objects must be of the kind of the first, {kind.kind}.{kind.group}")
        for namespace in {obj.metadata.namespace for obj in objects}:
            name = objects[0].metadata.name if len(objects) == 1 else ""
            decide = partial(self.authorizer.authorize_conversion, caller, kind, namespace, name)
            await self.authorizer.confirmed(caller, decide, timeout=self.timeout(context))
            # There can be thousands of namespaces, so let other requests run.
            await asyncio.sleep(0)
        assert kind.definition is not None
        converted = await self.converter.convert(kind.definition, objects, request.api_version)
        return extensions_pb2.ConvertResponse(objects=converted)
