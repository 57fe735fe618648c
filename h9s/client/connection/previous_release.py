"""Reads codes and details out of the errors of 0.4.0, which has only the text for most of them. Pure.

The client completes each error as it arrives, so no other code needs to know which version has answered.
The texts of a release never change. Do not add a text here that only later versions write.
"""

from __future__ import annotations

from h9s.errors import FieldCode

#: By the beginning of a field error's message, in lower case.
_FIELD_CODES = {
    "forbidden": FieldCode.FORBIDDEN,
    "required": FieldCode.REQUIRED,
    "too long": FieldCode.TOO_LONG,
    "too many": FieldCode.TOO_MANY,
    "unsupported value": FieldCode.NOT_SUPPORTED,
    "duplicate value": FieldCode.DUPLICATE,
}


def field_code(message: str) -> FieldCode:
    """Return the code of a field error that has arrived without one."""
    for beginning, code in _FIELD_CODES.items():
        if message.lower().startswith(beginning):
            return code
    if "cannot be changed" in message:
        return FieldCode.IMMUTABLE
    if "must be of type" in message:
        return FieldCode.WRONG_TYPE
    return FieldCode.INVALID
