"""The process that sends one message with Apprise. It reads a request from its input, and prints why it
failed, if so. What it prints may quote the URL, so `destinations` hides the credentials in it.
"""

from __future__ import annotations

import json
import logging
import os
import signal
import sys
from collections.abc import Sequence

import apprise

from h9s.errors import H9sError

#: Apprise logs the cause of a failed connection or login only for debugging, after these words.
_CAUSE_PREFIX = "Socket Exception: "
#: Characters that a service may add to the title and the lines.
_MARGIN = 20
#: What Python says if a port has another encryption. One that expects TLS sends no greeting to other clients.
_WRONG_ENCRYPTION = ("WRONG_VERSION_NUMBER", "STARTTLS extension not supported", "unexpectedly closed")


class _Reasons(logging.Handler):
    """Collects what Apprise logs about a failure."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        if record.levelno >= logging.WARNING or text.startswith(_CAUSE_PREFIX):
            self.lines.append(text.removeprefix(_CAUSE_PREFIX).rstrip("."))

    def __str__(self) -> str:
        text = "; ".join(dict.fromkeys(self.lines))
        if any(sign in text for sign in _WRONG_ENCRYPTION):
            return f"{text}. Check that the encryption is the right one for this port"
        return text or "Apprise gives no reason"


def send(url: str, title: str, lines: Sequence[str], is_firing: bool) -> None:
    """Send the lines as one message. Without lines, only check the URL. Raises H9sError."""
    reasons = _Reasons()
    logger = logging.getLogger(apprise.LOGGER_NAME)
    logger.setLevel(logging.DEBUG)
    logger.addHandler(reasons)
    try:
        _send(url, title, lines, is_firing, reasons)
    finally:
        logger.removeHandler(reasons)


def _send(url: str, title: str, lines: Sequence[str], is_firing: bool, reasons: _Reasons) -> None:
    # A URL can name a template or a key. It must not send out a file of the server.
    asset = apprise.AppriseAsset(app_id="h9s", app_desc="h9s", allow_path=[], image_url_mask="")
    service = apprise.Apprise.instantiate(url, asset=asset)
    if service is None or not service.enabled:
        raise H9sError(f"has a URL that Apprise cannot use: {reasons}")
    if not lines:
        return
    # Apprise reports the failure of an optional service as a success.
    service.optional = False
    room = service.body_maxlen - len(title) - _MARGIN
    result = apprise.Apprise(service, asset=asset).notify(
        body="\n".join(fitted(lines, room)),
        title=title,
        notify_type=apprise.NotifyType.FAILURE if is_firing else apprise.NotifyType.INFO,
        body_format=apprise.NotifyFormat.TEXT,
    )
    if not result:
        raise H9sError(f"did not take the message: {reasons}")


def fitted(lines: Sequence[str], room: int) -> list[str]:
    """Return lines that have at most `room` characters together, counting their line breaks.

    A service refuses a message that is too long. Each line is shortened, so that every alert is still named.
    """
    if sum(len(line) + 1 for line in lines) <= room:
        return list(lines)
    share = max(room // len(lines) - 1, 2)
    result = []
    for line in lines:
        if len(line) > share:
            line = line[: share - 2] + "…"
            # An open quote would turn the quotes of all later lines inside out.
            line += "`" * (line.count("`") % 2)
        result.append(line)
    return result


def main() -> None:
    """Carry out one request. The only argument is the number of seconds after which the process ends, even if
    its parent is gone."""
    signal.alarm(int(sys.argv[1]))
    request = json.load(sys.stdin)
    with os.fdopen(os.dup(1), "w") as result:
        # The standard output must carry only the result.
        os.dup2(2, 1)
        try:
            send(**request)
        except H9sError as error:
            result.write(error.message)
            raise SystemExit(1) from error


if __name__ == "__main__":
    main()
