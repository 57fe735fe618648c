"""Has the apiservers call the conversion webhook for objects that are stored in another version."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from h9s._pb import api_pb2
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.custom_resources import versions
from h9s.api.objects import encode
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.request import ApiRequest

#: One call converts at most this many objects, and about this many bytes.
_BATCH_OBJECTS = 100
_BATCH_BYTES = 512 * 1024


async def convert(request: ApiRequest, objects: Sequence[api_pb2.Object]) -> None:
    """Give the objects of an apiserver's answer the request's version, in place, if that takes a webhook.

    Results are not kept: a webhook can be replaced while its definition stays. Raises H9sError.
    """
    resource = request.resource
    if not isinstance(resource, CustomResource) or not resource.has_conversion_webhook:
        return
    size, start = 0, 0
    for end, stored in enumerate(objects, 1):
        size += len(stored.value.value)
        if end == len(objects) or end - start == _BATCH_OBJECTS or size >= _BATCH_BYTES:
            await _convert_batch(request, resource, objects[start:end], size)
            size, start = 0, end


async def _convert_batch(
    request: ApiRequest, resource: CustomResource, objects: Sequence[api_pb2.Object], size: int
) -> None:
    definition = resource.definition
    decoded = ((stored, CustomObject.FromString(stored.value.value)) for stored in objects)
    needed = [each for each in decoded if versions.needs_webhook(definition, each[1], resource.api_version)]
    if not needed:
        # Decoding the batch has taken time, so let other requests run.
        await asyncio.sleep(0)
        return
    # The webhook sees the defaults of the stored version.
    sent = await request.compute(
        lambda: [versions.in_version(definition, obj, obj.api_version) for _, obj in needed], size=size
    )
    converted = await request.client.convert(sent, resource.api_version)
    for (stored, _), obj in zip(needed, converted, strict=True):
        stored.value.value = encode(obj)
