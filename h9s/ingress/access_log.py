"""The access log: one line of JSON for each request, in files that are rotated by size.

HAProxy writes to a pipe that it has inherited, and drops a line if the pipe is full: it never waits. It knows
pods only by their addresses, so their names are added here.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
from collections import OrderedDict
from pathlib import Path
from typing import NoReturn

import orjson

from h9s._pb import services_pb2
from h9s.concurrency.waiting import until_readable
from h9s.files.rotating_writer import RotatingWriter
from h9s.ingress import metrics

#: The environment variable with the pipe's file descriptor.
PIPE_VARIABLE = "H9S_ACCESS_LOG_FD"
FILE = "access.log"
_MAX_BYTES = 32 << 20
_MAX_FILES = 4
_PIPE_BYTES = 1 << 20
#: Lines that arrive within this time share one read.
_BATCH_SECONDS = 0.05
#: How many names of pods are remembered. A pod stays known after it has left its Service, because its last
#: requests are logged later.
_MAX_PODS = 50_000

#: The format of a line. HAProxy puts the time before it, so a line has the time, the pod's address (`%si`)
#: and the fields of a JSON object, which `_read` completes. The limits on the fields keep a line within 4096
#: bytes, which a pipe never splits. The query is left out, because it may contain secrets.
_FORMAT = (
    '%si "client":"%ci","host":"%[var(txn.host),bytes(0,100),json]",'
    '"method":"%[capture.req.method,bytes(0,20),json]","path":"%[var(txn.path),bytes(0,500),json]",'
    '"status":%ST,"bytes":%B,"duration_ms":%Ta,"ingress":"%[var(txn.route),field(2,|)]"'
)
#: The lines for HAProxy's frontend. They are conditional, so a stored configuration also works without the
#: log.
CONFIGURATION = (
    f".if defined({PIPE_VARIABLE})",
    f'log "fd@${{{PIPE_VARIABLE}}}" len 4096 format iso local0 info',
    f"log-format '{_FORMAT}'",
    "option dontlognull",
    ".endif",
)


class AccessLog:
    """Writes the lines that HAProxy sends through a pipe to the log's files. `descriptor` is for HAProxy to
    inherit."""

    def __init__(self, directory: Path) -> None:
        self._pipe, self.descriptor = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        # The user may have reached the limit for the size of pipes. A small pipe works too, but loses
        # lines sooner.
        with contextlib.suppress(PermissionError):
            fcntl.fcntl(self._pipe, fcntl.F_SETPIPE_SZ, _PIPE_BYTES)
        self._writer = RotatingWriter(
            directory / FILE,
            max_bytes=_MAX_BYTES,
            max_files=_MAX_FILES,
            name="access log",
            lost_lines=metrics.LOST_LINES,
            describe_loss=lambda count: b'{"lost_lines":%d}\n' % count,
        )
        #: The names of pods as JSON strings, by address. The oldest is first.
        self._pods: OrderedDict[bytes, bytes] = OrderedDict()
        #: The beginning of a line whose end is not read yet.
        self._incomplete = b""

    def note_pods(self, endpoint_slice: services_pb2.EndpointSlice) -> None:
        """Remember the names of the pods at the addresses of this slice."""
        for endpoint in endpoint_slice.endpoints:
            if endpoint.addresses:
                address = endpoint.addresses[0]
                self._pods[address.encode()] = orjson.dumps(endpoint.target_ref.name or address)
                self._pods.move_to_end(address.encode())
        while len(self._pods) > _MAX_PODS:
            self._pods.popitem(last=False)

    async def run(self) -> NoReturn:
        """Write the log until cancelled."""
        self._writer.start()
        try:
            while True:
                await until_readable(self._pipe)
                self._read()
                await asyncio.sleep(_BATCH_SECONDS)
        finally:
            self._read()
            self._writer.stop()
            os.close(self._pipe)
            os.close(self.descriptor)

    def _read(self) -> None:
        try:
            text = self._incomplete + os.read(self._pipe, _PIPE_BYTES)
        except BlockingIOError:
            return
        *lines, self._incomplete = text.split(b"\n")
        for line in lines:
            # HAProxy also sends its own notices, such as that it stops.
            if b' "client":' in line:
                # HAProxy escapes each slash, which JSON allows but grep does not expect.
                time, address, fields = line.replace(rb"\/", b"/").split(b" ", 2)
                pod = self._pods.get(address) or b'"%s"' % address
                self._writer.append(b'{"time":"%s",%s,"pod":%s}\n' % (time, fields, pod))
