"""The frames of SPDY/3.1 that Kubernetes' clients use. No maintained library for Python speaks it."""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import IntEnum

from h9s.gateway.streams.byte_streams import ProtocolError

#: The size limit of a control frame, and of its headers once they are decompressed. Clients send about 60
#: bytes.
MAX_CONTROL_BYTES = 16 * 1024
#: The most headers in one frame. Clients send a few. Thousands of empty headers would compress to a few
#: bytes, but take milliseconds to parse.
MAX_HEADERS = 32
#: Every frame begins with two words. The first has the stream of a data frame, or the control bit, version
#: and type of a control frame. The second has 8 bits of flags and 24 bits of length.
_HEAD = struct.Struct(">II")
_CONTROL = 1 << 31
_VERSION = 3
#: The flag of a stream's last frame. It is the lowest flag, so `_FIN - 1` is the mask for the length.
_FIN = 1 << 24

_DICTIONARY_WORDS = (
    b"options,head,post,put,delete,trace,accept,accept-charset,accept-encoding,accept-language,"
    b"accept-ranges,age,allow,authorization,cache-control,connection,content-base,content-encoding,"
    b"content-language,content-length,content-location,content-md5,content-range,content-type,date,"
    b"etag,expect,expires,from,host,if-match,if-modified-since,if-none-match,if-range,"
    b"if-unmodified-since,last-modified,location,max-forwards,pragma,proxy-authenticate,"
    b"proxy-authorization,range,referer,retry-after,server,te,trailer,transfer-encoding,upgrade,"
    b"user-agent,vary,via,warning,www-authenticate,method,get,status,200 OK,version,HTTP/1.1,url,"
    b"public,set-cookie,keep-alive,origin"
)
#: What the specification (2.6.10.1) prescribes for the compression of headers.
DICTIONARY = b"".join(len(word).to_bytes(4) + word for word in _DICTIONARY_WORDS.split(b",")) + (
    b"100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505203 Non-Au"
    b"thoritative Information204 No Content301 Moved Permanently400 Bad Request401 Unauthorized403 Forbidd"
    b"en404 Not Found500 Internal Server Error501 Not Implemented503 Service UnavailableJan Feb Mar Apr Ma"
    b"y Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMTchunked,text/html,imag"
    b"e/png,image/jpg,image/gif,application/xml,application/xhtml+xml,text/plain,text/javascript,publicpri"
    b"vatemax-age=gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0."
)


class FrameType(IntEnum):
    """The types of control frames; a data frame has none on the wire."""

    DATA = -1
    SYN_STREAM = 1
    SYN_REPLY = 2
    RST_STREAM = 3
    PING = 6
    GOAWAY = 7
    HEADERS = 8


#: Where the headers start, in frames that have some.
_HEADERS_AT: dict[int, int] = {FrameType.SYN_STREAM: 10, FrameType.SYN_REPLY: 4, FrameType.HEADERS: 4}


@dataclass(frozen=True)
class Frame:
    """One parsed frame. `number` is that of the stream, or of a ping. With `is_last`, the sender writes no
    more to the stream."""

    type: int
    number: int
    is_last: bool = False
    data: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


def data_frame(stream: int, data: bytes, *, is_last: bool = False) -> bytes:
    """Return a data frame. `data` must be less than 16 MiB."""
    flags = _FIN if is_last else 0
    return _HEAD.pack(stream, len(data) | flags) + data


def control_frame(kind: FrameType, *words: int, rest: bytes = b"") -> bytes:
    """Return a frame whose body is some numbers of 32 bits, and then `rest`."""
    body = b"".join(word.to_bytes(4) for word in words) + rest
    return _HEAD.pack(_CONTROL | _VERSION << 16 | kind, len(body)) + body


class FrameParser:
    """Reads one direction of a connection. A long data frame comes in parts, so that little is buffered."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._decompressor = zlib.decompressobj(zdict=DICTIONARY)

    def feed(self, data: bytes) -> Iterator[Frame]:
        """Yield the frames that `data` completes. Raises ProtocolError."""
        self._buffer += data
        while len(self._buffer) >= _HEAD.size:
            first, second = _HEAD.unpack_from(self._buffer)
            length = second & (_FIN - 1)
            is_last = bool(second & _FIN)
            _check_head(first, length)
            body = bytes(self._buffer[_HEAD.size : _HEAD.size + length])
            if len(body) < length:
                if body and not first & _CONTROL:
                    # Yield the data that has arrived, and keep a head that announces only the rest.
                    self._buffer[:] = _HEAD.pack(first, second - len(body))
                    yield Frame(FrameType.DATA, first, data=body)
                return
            del self._buffer[: _HEAD.size + length]
            if first & _CONTROL:
                kind = first & 0xFFFF
                headers = self._headers(body[_HEADERS_AT[kind] :]) if kind in _HEADERS_AT else {}
                yield Frame(kind, int.from_bytes(body[:4]), is_last, headers=headers)
            else:
                yield Frame(FrameType.DATA, first, is_last, body)

    def _headers(self, compressed: bytes) -> dict[str, str]:
        try:
            block = self._decompressor.decompress(compressed, MAX_CONTROL_BYTES + 1)
        except zlib.error as error:
            raise ProtocolError(f"SPDY headers cannot be decompressed: {error}") from error
        if len(block) > MAX_CONTROL_BYTES:
            raise ProtocolError(f"SPDY headers are larger than {MAX_CONTROL_BYTES} bytes")
        # The block has the number of headers, and then names and values in turn, each after its length. All
        # numbers take 4 bytes.
        texts, end = [], 4
        while end < len(block):
            start = end + 4
            end = start + int.from_bytes(block[end:start])
            texts.append(block[start:end].decode(errors="replace"))
        if end != len(block) or len(texts) != 2 * int.from_bytes(block[:4]):
            raise ProtocolError("SPDY headers do not have the length that they declare")
        if len(texts) > 2 * MAX_HEADERS:
            raise ProtocolError(f"a SPDY frame has more than {MAX_HEADERS} headers")
        return dict(zip(map(str.lower, texts[::2]), texts[1::2], strict=True))


def _check_head(first: int, length: int) -> None:
    if first == 0:
        raise ProtocolError("a SPDY data frame names no stream")
    if first & _CONTROL:
        if (version := (first ^ _CONTROL) >> 16) != _VERSION:
            raise ProtocolError(f"a SPDY frame has version {version}, not {_VERSION}")
        if not 4 <= length <= MAX_CONTROL_BYTES:
            raise ProtocolError(f"a SPDY control frame has {length} bytes, not 4 to {MAX_CONTROL_BYTES}")
