"""Makes a pod repeat the first packet of a connection every second, for as long as a Service may hold it.

While a replacement is on its way, the proxy drops that packet. By default, Linux soon doubles its pauses, so
the connection would open many seconds after the replacement is there.
"""

from __future__ import annotations

from pathlib import Path

from h9s.api.network.replacements import WAIT_SECONDS
from h9s.network.namespaces import run_inside

_SETTINGS = Path("/proc/sys/net/ipv4")
#: How many repetitions follow each other after one second. Linux has this setting since 6.5.
_LINEAR = "tcp_syn_linear_timeouts"
_DEFAULTS = {_LINEAR: "4", "tcp_syn_retries": "6"}


def retry_every_second(namespace: Path) -> None:
    """Change the setting in the pod's network namespace, unless the pod has chosen its own retries or the
    kernel is too old. Raises OSError."""
    run_inside(namespace, _change_default)


def _change_default() -> None:
    try:
        current = {name: (_SETTINGS / name).read_text(encoding="ascii").strip() for name in _DEFAULTS}
    except FileNotFoundError:
        return
    if current == _DEFAULTS:
        (_SETTINGS / _LINEAR).write_text(str(WAIT_SECONDS), encoding="ascii")
