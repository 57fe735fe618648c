"""Renders the lines with which HAProxy holds requests while a replacement is on its way. No I/O.

The backend's server `WAITING` is enabled for that time, and it works in two ways:

- A new request sleeps in holding.lua for as long as that server is enabled.
- A request that was given to the old pod, but has not got a connection, is past all rules. HAProxy tries it
  again every second, and would give up if the backend had no server. So it goes to `WAITING`, which refuses
  connections, until a retry finds the new pod.

A new request that may have an effect takes the second way too, although that costs it up to a second. HAProxy
3.0 notices that a client has given up only while it tries to connect, and such a request must not be carried
out. Retries also cover the time in which a new pod counts as ready but does not listen yet.
"""

from __future__ import annotations

from importlib.resources import files

from h9s.api.network.replacements import WAIT_SECONDS
from h9s.ingress.annotation_config import answer, with_lua
from h9s.ingress.backends import WAITING

SCRIPT = "holding.lua"
SCRIPT_TEXT = files(__package__).joinpath(SCRIPT).read_bytes()
#: How long an attempt to connect may take. HAProxy pauses just as long after one that is refused.
ATTEMPT_SECONDS = 1
RETRIES = WAIT_SECONDS // ATTEMPT_SECONDS
#: The most requests that one backend holds. Each of them occupies a buffer.
MAX_REQUESTS = 1000


def backend_lines(*, is_waiting: bool, has_few_retries: bool) -> list[str]:
    """Return the last lines of a Service's backend. Its other rules come first, so that a request which they
    refuse or redirect does not wait. In a backend with few retries, all new requests sleep."""
    waiting = f"{{ srv_is_up({WAITING}) }}"
    too_many = answer(503, "Too many requests are waiting for this service.")
    sleeps = waiting if has_few_retries else f"{waiting} {{ method GET HEAD OPTIONS }}"
    return [
        f"{too_many} if {waiting} {{ be_conn gt {MAX_REQUESTS} }}",
        *with_lua(f"http-request lua.hold {WAITING} {WAIT_SECONDS} if {sleeps}"),
        f"server {WAITING} 127.0.0.1:1 backup{'' if is_waiting else ' disabled'}",
    ]
