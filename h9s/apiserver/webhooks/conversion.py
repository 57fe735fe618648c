"""Converts custom objects between the versions of their kind."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import version_of
from h9s.apiserver.webhooks import conversion_reviews
from h9s.apiserver.webhooks.client import MAX_SECONDS, WebhookClient
from h9s.apiserver.webhooks.envelope import CallError, Envelope, internal_error
from h9s.apiserver.webhooks.json_work import JsonWork
from h9s.apiserver.webhooks.metrics import observed
from h9s.errors import InvalidError
from h9s.programs.worker_processes import Workers

#: The limit for the objects in one ConversionReview, unless one alone is larger.
_BATCH_BYTES = 1024 * 1024
#: The fixed cost of converting one object, as a number of bytes that is added to its size.
_OBJECT_BYTES = 1024


class Converter:
    """Converts custom objects by the strategy of their definition, which is "None" or "Webhook"."""

    def __init__(self, *, client: WebhookClient, workers: Workers, rng: random.Random) -> None:
        self._client = client
        self._work = JsonWork(workers)
        self._rng = rng

    async def convert(
        self, definition: CustomResourceDefinition, objects: Sequence[CustomObject], api_version: str
    ) -> list[CustomObject]:
        """Return the objects in this version, pruned by its schema. Those that have it already are returned
        as they are; none is changed.

        Raises InvalidError if there is no such version, and AdmissionError if the webhook fails.
        """
        version = version_of(definition, api_version)
        if version is None:
            raise InvalidError(f"{definition.metadata.name} has no version {api_version!r}")
        api_version = f"{definition.spec.group}/{version.name}"
        results = list(objects)
        for batch in _batches(objects, api_version):
            converted = await self._convert(definition, list(batch.values()), api_version)
            for index, serialized in zip(batch, converted, strict=True):
                results[index] = CustomObject.FromString(serialized)
        return results

    async def _convert(
        self, definition: CustomResourceDefinition, objects: list[bytes], api_version: str
    ) -> list[bytes]:
        name, declared = definition.metadata.name, definition.SerializeToString()
        queue = f"conversion/{name}"
        # The size decides whether a step runs at once or in a worker process.
        size = len(declared) + sum(len(each) + _OBJECT_BYTES for each in objects)
        given = declared, objects, api_version
        if definition.spec.conversion.strategy != "Webhook":
            return await self._work.run(queue, size, conversion_reviews.renamed, *given)
        webhook = definition.spec.conversion.webhook
        envelope = Envelope.new(
            "apiextensions.k8s.io", "ConversionReview", webhook.conversion_review_versions, self._rng
        )
        request = await self._work.run(queue, size, conversion_reviews.conversion_request, *given)
        try:
            with observed(name, "conversion"):
                answer = await self._client.post(
                    name, webhook.client_config, envelope.wrap(request), seconds=MAX_SECONDS
                )
                read = conversion_reviews.converted_objects
                return await self._work.run(queue, size + len(answer), read, *given, envelope, answer)
        except CallError as error:
            raise internal_error(f"conversion webhook for {name} failed: {error.message}") from error


def _batches(objects: Sequence[CustomObject], api_version: str) -> Iterator[dict[int, bytes]]:
    """Yield the objects of other versions, serialized, by their index."""
    batch: dict[int, bytes] = {}
    size = 0
    for index, obj in enumerate(objects):
        if obj.api_version == api_version:
            continue
        serialized = obj.SerializeToString()
        size += len(serialized) + _OBJECT_BYTES
        if batch and size > _BATCH_BYTES:
            yield batch
            batch, size = {}, len(serialized) + _OBJECT_BYTES
        batch[index] = serialized
    if batch:
        yield batch
