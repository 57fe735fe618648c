"""Selects custom objects for lists and watches without holding up the event loop.

Any user may have many of them, large ones, and many watches. So all reads share one budget for each turn of
the loop, and the JSON that a field selector needs is parsed once for all; large JSON in a worker process.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections import OrderedDict
from typing import TypeAlias

from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.fields import FieldSelector, field_texts, is_in_content
from h9s.api.labels import Selector
from h9s.apiserver.turn_budget import TurnBudget
from h9s.concurrency.tasks import shielded
from h9s.programs.worker_processes import Workers
from h9s.store.model import KeyValue

#: The unit of all costs is the time for parsing one byte of JSON. This is the budget of one turn, which takes
#: a few milliseconds.
_TURN_COST = 48 * 1024
#: Checking an object costs a fixed amount, and more for each requirement of the selectors.
_OBJECT_COST = 200
_REQUIREMENT_COST = 20
#: So many bytes are decoded, or copied into a response and sent, at a cost of 1.
_COPIED_BYTES = 16
#: A larger object is parsed in a worker process.
_INLINE_BYTES = 32 * 1024
_WORKER_SECONDS = 10.0
_MAX_CACHED = 16_384
_MAX_TEXT_LENGTH = 64

#: An object's key in the store, its revision, and the paths of the wanted fields in its JSON.
_CacheKey: TypeAlias = tuple[str, int, frozenset[str]]
#: The values of fields by their paths, as `_shortened` gives them. Empty values are left out.
_Texts: TypeAlias = dict[str, str]


class CustomObjectReads:
    """What the lists and watches of one replica share."""

    def __init__(self, workers: Workers) -> None:
        self.budget = TurnBudget(_TURN_COST)
        self._workers = workers
        self._cached: OrderedDict[_CacheKey, _Texts] = OrderedDict()
        #: The jobs that workers are running. Reads that need the same texts wait for the same job.
        self._jobs: dict[_CacheKey, asyncio.Task[_Texts]] = {}

    async def content_texts(self, found: KeyValue, paths: frozenset[str]) -> _Texts:
        """Return the texts of these fields of a stored object. Raises the errors of `Workers.run`."""
        key = found.key, found.mod_revision, paths
        if key not in self._cached and len(found.value) <= _INLINE_BYTES:
            await self.budget.take(len(found.value))
        if key in self._cached:
            return self._cached[key]
        if len(found.value) <= _INLINE_BYTES:
            return self._keep(key, _content_texts(found.value, paths))
        job = self._jobs.get(key)
        if job is None:
            job = self._jobs[key] = asyncio.create_task(self._in_worker(key, found.value))
            # Retrieve the job's error, so that asyncio does not log it if no read waits for the job any more.
            job.add_done_callback(lambda done: done.cancelled() or done.exception())
        # The job goes on if this read is cancelled: other reads may wait for it, and a list that has timed
        # out is retried.
        return await shielded(job)

    async def _in_worker(self, key: _CacheKey, value: bytes) -> _Texts:
        _, group, kind, _ = key[0].split("/", 3)
        try:
            texts = await self._workers.run(
                _content_texts, value, key[2], seconds=_WORKER_SECONDS, queue=f"select/{kind}.{group}"
            )
        finally:
            del self._jobs[key]
        return self._keep(key, texts)

    def _keep(self, key: _CacheKey, texts: _Texts) -> _Texts:
        if len(self._cached) >= _MAX_CACHED:
            self._cached.popitem(last=False)
        self._cached[key] = texts
        return texts


class CustomObjectFilter:
    """The selectors of one list or watch."""

    def __init__(self, reads: CustomObjectReads, labels: Selector, fields: FieldSelector) -> None:
        self._reads = reads
        self._labels = labels
        #: The requirements that can be checked without parsing the JSON. `_content` has the others, each as a
        #: path, a text, and whether the field must be equal to that text.
        self._fields = FieldSelector(tuple(one for one in fields.requirements if not is_in_content(one.path)))
        self._content = [
            (one.path, _shortened(one.value), one.equal)
            for one in fields.requirements
            if is_in_content(one.path)
        ]
        #: The fields that are selected by in the JSON.
        self.content_paths = frozenset(path for path, _, _ in self._content)
        self._cost = _OBJECT_COST + _REQUIREMENT_COST * (len(labels.requirements) + len(fields.requirements))

    async def selected(self, found: KeyValue | None) -> KeyValue | None:
        """Return the value if it is selected, and otherwise None. This also takes the budget for copying the
        value into a response. Raises the errors of `Workers.run`."""
        if found is None:
            return None
        budget, copy_cost = self._reads.budget, len(found.value) // _COPIED_BYTES
        if self._labels or self._fields:
            await budget.take(self._cost + copy_cost)
            message = CustomObject.FromString(found.value)
            if not (self._labels.matches(message.metadata.labels) and self._fields.matches(message)):
                return None
        else:
            await budget.take(self._cost)
        if self._content:
            texts = await self._reads.content_texts(found, self.content_paths)
            if any((texts.get(path, "") == value) is not equal for path, value, equal in self._content):
                return None
        await budget.take(copy_cost)
        return found


def _content_texts(value: bytes, paths: frozenset[str]) -> _Texts:
    texts = field_texts(CustomObject.FromString(value), paths)
    return {path: _shortened(text) for path, text in texts.items() if text}


def _shortened(text: str) -> str:
    """Return a short text unchanged, and a long one as its hash. A field can have a megabyte, which the cache
    must not hold."""
    return text if len(text) < _MAX_TEXT_LENGTH else hashlib.sha256(text.encode()).hexdigest()
