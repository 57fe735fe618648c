"""Where messages go: to the webhook, and to recipients such as a mailbox or a chat.

A recipient is a URL of the library Apprise. Apprise runs in a process of its own, `apprise_call`, so that its
memory is needed only while a message is sent, and so that sending has a time limit.
"""

from __future__ import annotations

import hashlib
import json
import re
import sys
from collections.abc import Sequence
from typing import Protocol
from urllib.parse import unquote

from h9s.api.cluster.notifications import distinct, recipient_label, recipient_problem, without_password
from h9s.errors import UsageError
from h9s.notifier.alerts import Alert
from h9s.notifier.webhook import DeliveryError, Webhook, message, sentence
from h9s.programs.runner import run_program
from h9s.settings.table import Notifications

#: How long the process may take. A notifier that has not finished after 30 s is replaced by another one.
_SECONDS = 25
#: How many characters of the reason for a failure are shown.
_LONGEST_REASON = 400
_WORD = re.compile(r"\w{4,}")
#: The parts of a URL that are no credential: the names of its parameters, and a mail server with its
#: encryption. Their words also occur in errors, as in "STARTTLS extension not supported".
_NO_CREDENTIAL = re.compile(r"^mailtos?://[\w.-]+(:\d+)?(?=\?)|^\w+://|[?&](mode|smtp)=[^&]*|[?&]\w+=")
_TEST = "This is a test message from howbectl notify."


class Destination(Protocol):
    """Something that takes messages. Its methods raise DeliveryError, which shows no credential."""

    url: str
    #: What to call it in front of people. It has no credential.
    label: str
    #: How many alerts go into one message.
    batch: int
    #: The longest time between two attempts while it fails, in seconds. With 0, each look tries again.
    longest_pause: float

    async def check(self) -> None:
        """Check the URL without sending anything."""

    async def test(self, cluster: str) -> None:
        """Send a test message."""

    async def send(self, alerts: Sequence[Alert], cluster: str) -> None:
        """Send the alerts as one message."""


class WebhookDestination:
    """The webhook, which gets JSON."""

    batch = 25
    longest_pause = 0.0

    def __init__(self, url: str) -> None:
        """Raise UsageError if the URL cannot be used."""
        self._webhook = Webhook(url)
        self.url, self.label = url, self._webhook.host

    async def check(self) -> None:
        """Do nothing, because the constructor has checked the URL."""

    async def test(self, cluster: str) -> None:
        """Send a test message."""
        await self._webhook.send(message([], cluster=cluster) | {"text": _TEST})

    async def send(self, alerts: Sequence[Alert], cluster: str) -> None:
        """Send the alerts as one message."""
        await self._webhook.send(message(alerts, cluster=cluster))


class Recipient:
    """A service that Apprise knows."""

    #: Ten lines are still readable in the 2,000 characters of a message to Discord.
    batch = 10
    #: A mail server locks an account whose wrong password is tried every few seconds.
    longest_pause = 600.0

    def __init__(self, url: str) -> None:
        """Raise UsageError if the text is no URL."""
        if problem := recipient_problem(url):
            raise UsageError(f"a recipient {problem}")
        self.url, self.label = url, recipient_label(url)

    async def check(self) -> None:
        """Check that Apprise can use the URL."""
        await self._call("", [], is_firing=False)

    async def test(self, cluster: str) -> None:
        """Send a test message."""
        await self._call(f"[{cluster}] Test", ["This is a test message from h9s."], is_firing=False)

    async def send(self, alerts: Sequence[Alert], cluster: str) -> None:
        """Send the alerts as one message."""
        lines = [_without_mentions(sentence(alert, quote="`")) for alert in alerts]
        await self._call(_title(alerts, cluster), lines, is_firing=any(each.is_firing for each in alerts))

    async def _call(self, title: str, lines: Sequence[str], *, is_firing: bool) -> None:
        request = {"url": self.url, "title": title, "lines": lines, "is_firing": is_firing}
        command = (sys.executable, "-P", "-m", f"{__package__}.apprise_call", str(_SECONDS + 1))
        try:
            done = await run_program(command, seconds=_SECONDS, data=json.dumps(request).encode())
        except TimeoutError:
            raise DeliveryError(f"{self.label} did not respond within {_SECONDS} s") from None
        except OSError as error:
            raise DeliveryError(f"cannot start Apprise: {error.strerror}") from None
        if done.code:
            # The process's standard error is left out, because a traceback may contain credentials.
            reason = self._without_credentials(done.output) or f"failed: Apprise exited with {done.code}"
            raise DeliveryError(f"{self.label} {reason}")

    def _without_credentials(self, text: str) -> str:
        """Return the text as one short line, in which a star replaces each word of the URL that may be
        part of a credential."""
        private = _NO_CREDENTIAL.sub(" ", self.url)
        secret = {word.lower() for word in _WORD.findall(f"{private} {unquote(private)}")}
        secret -= set(_WORD.findall(self.label.lower()))
        masked = _WORD.sub(lambda word: "*" if word[0].lower() in secret else word[0], text)
        return " ".join(masked.split())[:_LONGEST_REASON]


def destinations_of(setting: Notifications) -> list[Destination]:
    """Return the webhook, if there is one, and then the recipients. Raises UsageError for a bad URL."""
    found: list[Destination] = [WebhookDestination(setting.url)] if setting.url else []
    return [*found, *map(Recipient, distinct(setting.recipients))]


def id_of(destination: Destination, namespace: str = "") -> str:
    """Return the id by which people name a destination. It also names the ConfigMap of its notifiers."""
    # More people see the id than the URL, and could test guesses of a weak password against it. The id of a
    # webhook has to stay as it is, because the notifiers of all releases share its ConfigMap.
    url = without_password(destination.url) if isinstance(destination, Recipient) else destination.url
    return hashlib.sha256(f"{namespace} {url}".encode()).hexdigest()[:12]


def _title(alerts: Sequence[Alert], cluster: str) -> str:
    """Return the subject of an e-mail. Titles cannot be quoted, so this one has no name that a user chose."""
    firing = sum(each.is_firing for each in alerts)
    parts = []
    if firing:
        parts.append(f"{firing} new problem{'s' if firing > 1 else ''}")
    if ended := len(alerts) - firing:
        parts.append(f"{ended} problem{'s have' if ended > 1 else ' has'} ended")
    return f"[{cluster}] {', '.join(parts)}"


def _without_mentions(line: str) -> str:
    """Put a space of no width after each @ and <. Some services find a mention even in quoted text."""
    return re.sub("[@<]", "\\g<0>\u200b", line)
