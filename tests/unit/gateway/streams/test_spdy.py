"""SPDY's frames and connections. Real clients speak to them in the integration tests."""

import asyncio
import zlib

import pytest

from h9s.client.http.streams import CHUNK_BYTES
from h9s.gateway.streams.byte_streams import ProtocolError
from h9s.gateway.streams.spdy import MAX_STREAMS, SpdyConnection
from h9s.gateway.streams.spdy_frames import (
    DICTIONARY,
    Frame,
    FrameParser,
    FrameType,
    control_frame,
    data_frame,
)
from tests.unit.gateway.streams.spdy_client import StreamOpener


class Recording:
    """A client that sends these pieces and closes."""

    def __init__(self, *pieces):
        self.unread = list(pieces)
        self.received = []
        self._parser = FrameParser()

    async def read(self):
        return self.unread.pop(0) if self.unread else b""

    async def write(self, data):
        self.received += self._parser.feed(data)


async def answers_to(*pieces):
    client = Recording(*pieces)
    await SpdyConnection(client).serve(asyncio.sleep(3600))
    return client.received


def test_the_dictionary_is_the_one_that_clients_name():
    assert zlib.adler32(DICTIONARY) == 0xE3C6A7C2


def test_frames_may_arrive_byte_by_byte():
    parser = FrameParser()
    wire = StreamOpener().open(1, streamType="stdin") + data_frame(1, b"ab", is_last=True)
    assert [frame for byte in wire for frame in parser.feed(bytes([byte]))] == [
        Frame(FrameType.SYN_STREAM, 1, headers={"streamtype": "stdin"}),
        Frame(FrameType.DATA, 1, data=b"a"),
        Frame(FrameType.DATA, 1, is_last=True, data=b"b"),
    ]


BROKEN = {
    "names no stream": bytes(8),
    "version 2": b"\x80\x02\x00\x01\x00\x00\x00\x04",
    "has 16777215 bytes": b"\x80\x03\x00\x01\x00\xff\xff\xff",
    "has 0 bytes": control_frame(FrameType.PING),
    "cannot be decompressed": control_frame(FrameType.SYN_STREAM, 1, 0, rest=b"..plain"),
    "larger than": StreamOpener().open(1, name="x" * 5_000_000),
    "length that they declare": StreamOpener().with_block(1, b"\xff" * 8),
}


@pytest.mark.parametrize("cause", BROKEN)
def test_a_broken_frame_is_named(cause):
    with pytest.raises(ProtocolError, match=cause):
        list(FrameParser().feed(BROKEN[cause]))


async def test_only_pings_of_the_client_are_answered():
    pings = (control_frame(FrameType.PING, number) for number in (2, 7))
    assert await answers_to(*pings) == [Frame(FrameType.PING, 7)]


async def test_the_cause_goes_to_the_error_stream():
    opener = StreamOpener()
    _, cause, last = await answers_to(opener.open(1, streamtype="error"), opener.open(1))
    assert (cause.data, last.type) == (b"a client cannot open SPDY stream 1", FrameType.GOAWAY)


async def test_streams_above_the_limit_are_refused():
    opener = StreamOpener()
    answers = await answers_to(*(opener.open(2 * index + 1) for index in range(MAX_STREAMS + 1)))
    assert [each.type for each in answers] == [FrameType.SYN_REPLY] * MAX_STREAMS + [FrameType.RST_STREAM]


async def test_a_full_stream_stops_reading_and_a_ping_shows_that_the_client_left(monkeypatch):
    class Leaving(Recording):
        async def write(self, data):
            await super().write(data)
            if self.received[-1].type == FrameType.PING:
                raise ConnectionResetError

    monkeypatch.setattr("h9s.gateway.streams.channels._PING_SECONDS", 0.01)
    client = Leaving(StreamOpener().open(1), *[data_frame(1, bytes(CHUNK_BYTES))] * 10)
    await SpdyConnection(client).serve(asyncio.sleep(3600))
    assert len(client.unread) == 8
