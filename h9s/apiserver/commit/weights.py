"""Estimates how long an operation takes to build, from the bytes of its objects. Pure.

The time goes into labels, keys and the items of lists, not into long texts. A unit of weight is about one
field, and takes up to 5 µs.
"""

from __future__ import annotations

import math

from google.protobuf.message import Message

from h9s._pb import api_pb2
from h9s.api.objects import object_key
from h9s.apiserver.commit.operands import operand_of
from h9s.errors import InvalidError
from h9s.store.protocol import View

#: An operation above this is too much for the event loop. A pod with its status weighs a few hundred.
HEAVY = 2500
#: A large commit is built in steps, between which the event loop runs. This is the most that the operations
#: of one step may weigh together.
STEP_WEIGHT = 4 * HEAVY
#: A text or message with fewer bytes than this counts as short.
_SHORT = 32
_SHORT_LENGTHS = bytes(range(_SHORT))


def weight_of(operation: api_pb2.Operation, view: View) -> int:
    """Return the weight of the sent or of the stored object, whichever is more."""
    sent = _weight(operation.object.value)
    if sent > HEAVY or operation.verb == api_pb2.Operation.CREATE:
        return sent
    try:
        stored = view.get(object_key(*operand_of(operation)))
    except InvalidError:
        # Building the operation will say what is wrong.
        return sent
    return sent if stored is None else max(sent, _weight(stored.value))


def _weight(value: bytes) -> int:
    """Estimate the number of texts and messages in a serialized object, without decoding it.

    There can be at most one long one for every `_SHORT` bytes. A short one is preceded by a byte with its
    length, so all bytes below `_SHORT` are counted. That counts some other bytes too.
    """
    long = len(value) // _SHORT
    # `translate` deletes the bytes below `_SHORT`, so the difference in length is their number.
    return long if long > HEAVY else long + len(value) - len(value.translate(None, _SHORT_LENGTHS))


def count_parts(whole: Message, *, enough: float = math.inf) -> int:
    """Return the number of messages in the lists of `whole`, at any depth. Counting stops when they are more
    than `enough`."""
    count, waiting = 0, [whole]
    while waiting:
        for field, value in waiting.pop().ListFields():
            if isinstance(value, Message):
                waiting.append(value)
            elif field.message_type and not field.message_type.GetOptions().map_entry:
                if (count := count + len(value)) > enough:
                    return count
                waiting += value
    return count
