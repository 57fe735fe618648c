"""The frames with which a SPDY client opens streams."""

import zlib

from h9s.gateway.streams.spdy_frames import DICTIONARY, FrameType, control_frame


class StreamOpener:
    """For one connection: its headers are compressed together."""

    def __init__(self) -> None:
        self._compressor = zlib.compressobj(zdict=DICTIONARY)

    def open(self, number: int, **headers: str) -> bytes:
        texts = (len(text).to_bytes(4) + text.encode() for pair in headers.items() for text in pair)
        return self.with_block(number, len(headers).to_bytes(4) + b"".join(texts))

    def with_block(self, number: int, block: bytes) -> bytes:
        compressed = self._compressor.compress(block) + self._compressor.flush(zlib.Z_SYNC_FLUSH)
        return control_frame(FrameType.SYN_STREAM, number, 0, rest=bytes(2) + compressed)
