"""Decodes text files as editors save them."""

from __future__ import annotations

import codecs
import re

from h9s.errors import InvalidError

#: An ASCII character in UTF-16, in either byte order.
_UTF_16_START = re.compile(rb"[\t-~]\x00|\x00[\t-~]")
#: The longer byte-order marks come first, because UTF-32's begins with UTF-16's.
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


def decode(data: bytes, source: str) -> str:
    """Decode a text file: UTF-8, or the encoding of its byte-order mark.

    `source` names the file in errors. Raises InvalidError.
    """
    encoding = next((name for mark, name in _BYTE_ORDER_MARKS if data.startswith(mark)), "utf-8")
    if encoding == "utf-8" and _UTF_16_START.match(data):
        raise InvalidError(f"{source} looks like UTF-16 without a byte-order mark: save it as UTF-8")
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        wanted = "UTF-8" if encoding == "utf-8" else encoding.upper().removesuffix("-SIG")
        raise InvalidError(f"{source} is not {wanted} text: {error.reason} at byte {error.start}") from error
