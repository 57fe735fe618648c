"""Messages, and their delivery to a webhook."""

from __future__ import annotations

import html
import re
from collections.abc import Sequence
from typing import Any
from urllib.parse import urlsplit

import aiohttp

from h9s.api.cluster.notifications import url_problem
from h9s.errors import H9sError, UsageError
from h9s.notifier.alerts import CERTIFICATE, CLUSTER, Alert

#: How long a webhook may take to answer, in seconds.
TIMEOUT_SECONDS = 10.0
#: In characters. Chats cut or refuse long messages.
_LONGEST_CAUSE = 400
#: How many bytes of a webhook's error page are shown.
_LONGEST_ANSWER = 200
#: A name of only these characters needs no quotes, because no chat takes it for markup. The dot is left out
#: on purpose: it can make a name a link.
_PLAIN = re.compile(r"[A-Za-z0-9 /-]*")
#: What is said of a subject: when its alert fires, and when it is resolved.
_WORDS = {
    "Node": ("is lost", "is back"),
    "Secret": ("needs a new certificate", "has a new certificate"),
    CERTIFICATE: ("needs renewal", "is renewed"),
    CLUSTER: ("is not responding", "is responding again"),
}


class DeliveryError(H9sError):
    """A destination has not taken a message."""


def sentence(alert: Alert, *, quote: str = "") -> str:
    """Return the alert in one line. `quote` surrounds each text that a chat could take for markup."""
    subject = _name(str(alert.subject), quote)
    firing, resolved = _WORDS.get(alert.subject.kind, ("is unhealthy", "is healthy again"))
    if not alert.is_firing:
        return f"{subject} {alert.ending or resolved}"
    line = f"{subject} {firing}"
    if cause := _quoted(alert.cause, quote):
        line += f": {cause}"
    if step := _quoted(alert.next_step, quote):
        line += f". Next step: {step}"
    return line


def _name(text: str, quote: str) -> str:
    return text if _PLAIN.fullmatch(text) else _quoted(text, quote)


def _quoted(text: str, quote: str) -> str:
    """Return the text as one short line that cannot end its quotes, or "" if it has nothing to show."""
    printable = "".join(each if each.isprintable() else " " for each in text.replace("`", "'"))
    line = " ".join(printable.split())[:_LONGEST_CAUSE].rstrip()
    return f"{quote}{line}{quote}" if line else ""


def message(alerts: Sequence[Alert], *, cluster: str) -> dict[str, Any]:
    """Return the JSON of a message: `text` for chats, `alerts` for programs."""
    # Users choose names and causes. They are formatted as code, with &, < and > escaped, so that a chat
    # cannot turn them into mentions or links.
    sender = _name(cluster, "`")
    lines = [html.escape(f"[{sender}] {sentence(alert, quote='`')}", quote=False) for alert in alerts]
    return {"text": "\n".join(lines), "cluster": cluster, "alerts": [_described(alert) for alert in alerts]}


def _described(alert: Alert) -> dict[str, Any]:
    """Return the JSON of one alert, for programs."""
    described: dict[str, Any] = {
        "status": "firing" if alert.is_firing else "resolved",
        **alert.subject._asdict(),
        "cause": f"it {alert.ending}" if alert.ending else alert.cause[:_LONGEST_CAUSE],
    }
    if alert.next_step:
        described["nextStep"] = alert.next_step[:_LONGEST_CAUSE]
    if alert.evidence:
        described["evidence"] = [each[:_LONGEST_CAUSE] for each in alert.evidence]
    return described


class Webhook:
    """A URL that takes JSON. Its path is often a secret, so errors name only its host."""

    def __init__(self, url: str, *, timeout: float = TIMEOUT_SECONDS) -> None:
        """Check the URL, and raise UsageError if it cannot be used."""
        self._url = url.strip()
        if problem := url_problem(self._url):
            raise UsageError(f"--webhook {problem}")
        parts = urlsplit(self._url)
        if parts.port:
            self.host = f"{parts.hostname}:{parts.port}"
        else:
            self.host = parts.hostname or ""
        self._timeout = timeout
        self._secret = f"{parts.password or ''} {parts.path} {parts.query}"

    async def send(self, body: dict[str, Any]) -> None:
        """POST the body. Raises DeliveryError unless the answer is 2xx."""
        timeout = aiohttp.ClientTimeout(total=self._timeout)
        try:
            async with (
                aiohttp.ClientSession(timeout=timeout, trust_env=True) as session,
                session.post(self._url, json=body, allow_redirects=False) as answer,
            ):
                if answer.status // 100 != 2:
                    text = (await answer.content.read(_LONGEST_ANSWER)).decode(errors="replace")
                    # Error pages often repeat the path, so mask each word that is in the URL's secret parts.
                    text = re.sub(r"\w{4,}", lambda word: "*" if word[0] in self._secret else word[0], text)
                    raise self._failure(f"answers {answer.status} {' '.join(text.split())}".rstrip())
        except TimeoutError as error:
            raise self._failure(f"did not respond within {self._timeout:g} s") from error
        except aiohttp.ClientResponseError as error:
            raise self._failure("does not speak HTTP") from error
        except aiohttp.InvalidURL as error:
            raise self._failure("has an invalid address") from error
        except aiohttp.ClientError as error:
            cause = str(error).replace(self._url, self.host)
            raise self._failure(f"cannot be reached: {cause}") from error

    def _failure(self, what: str) -> DeliveryError:
        return DeliveryError(f"the webhook at {self.host} {what}")
