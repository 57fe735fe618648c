"""Makes the URL of a recipient from the fields of a form. Pure.

Errors never quote a field, because it may hold a credential.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from urllib.parse import quote, urlencode, urlsplit

from h9s.api.cluster.notifications import url_problem
from h9s.errors import InvalidError

Fields = Mapping[str, str]

#: The usual port for each way to encrypt the connection to a mail server.
_MAIL_PORTS = {"starttls": 587, "ssl": 465, "insecure": 25}
_LONGEST_FIELD = 4000
_ADDRESS = r"[^@\s,;<>]+@[^@\s,;<>]+\.[^@\s,;<>]+"
_DISCORD = r"https://(?:\w+\.)?discord(?:app)?\.com/api/(?:v\d+/)?webhooks/(\d+)/([\w-]+)/?"


def _match(fields: Fields, name: str, pattern: str, expected: str) -> re.Match[str]:
    match = re.fullmatch(pattern, fields.get(name, "").strip(), re.ASCII)
    if match is None:
        raise InvalidError(expected)
    return match


def _email(fields: Fields) -> str:
    to = _match(fields, "to", _ADDRESS, "the recipient must be one e-mail address")[0]
    sender = _match(fields, "from", _ADDRESS, "the sender must be one e-mail address")[0]
    server = _match(
        fields, "server", r"([\w.-]+)(?::(\d{1,5}))?", "the mail server must be HOST or HOST:PORT"
    )
    mode = _match(
        fields, "encryption", "|".join(_MAIL_PORTS), "encryption must be starttls, ssl or insecure"
    )[0]
    host, port = server[1], int(server[2] or _MAIL_PORTS[mode])
    if not 0 < port < 2**16:
        raise InvalidError("the port of the mail server must be between 1 and 65535")
    # Without `smtp`, Apprise replaces the server if it knows the sender's domain.
    query = {"smtp": host, "mode": mode, "from": sender, "to": to}
    user, password = fields.get("user", "").strip(), fields.get("password", "")
    if bool(user) != bool(password):
        raise InvalidError("enter both a user and a password, or neither")
    # Python's smtplib signs in only with ASCII, and Apprise would not name that as the cause.
    if not (user + password).isascii():
        raise InvalidError("the user and the password can have only ASCII characters, so no é or ü")
    if user:
        query |= {"user": user, "pass": password}
    scheme = "mailto" if mode == "insecure" else "mailtos"
    return f"{scheme}://{host}:{port}?{urlencode(query, quote_via=quote)}"


def _telegram(fields: Fields) -> str:
    token = _match(fields, "token", r"\d+:[\w-]+", "the bot's token must look like 123456:AbC-dEf")[0]
    chat = _match(fields, "chat", r"-?\d+|@\w+", "the chat must be a number, or a channel such as @alerts")[0]
    return f"tgram://{token}/{quote(chat)}"


def _discord(fields: Fields) -> str:
    expected = "the webhook's URL must look like https://discord.com/api/webhooks/NUMBER/TOKEN"
    match = _match(fields, "url", _DISCORD, expected)
    return f"discord://{match[1]}/{match[2]}"


def _ntfy(fields: Fields) -> str:
    url = fields.get("url", "").strip()
    if problem := url_problem(url):
        raise InvalidError(f"the topic's URL {problem}")
    parts = urlsplit(url)
    topic = parts.path.strip("/")
    if not re.fullmatch(r"[\w-]{1,64}", topic, re.ASCII) or parts.query:
        raise InvalidError("the topic's URL must look like https://ntfy.sh/TOPIC")
    # Without `mode`, Apprise may take the host for a topic of the public server.
    query = {"mode": "private"}
    if token := fields.get("token", "").strip():
        query["token"] = token
    scheme = "ntfys" if parts.scheme == "https" else "ntfy"
    return f"{scheme}://{parts.netloc}/{topic}?{urlencode(query, quote_via=quote)}"


def _webhook(fields: Fields) -> str:
    url = _as_given(fields)
    if problem := url_problem(url):
        raise InvalidError(f"the webhook's URL {problem}")
    return url


def _as_given(fields: Fields) -> str:
    return fields.get("url", "").strip()


#: For each service: the names of its fields, and the function that makes its URL.
_SERVICES: dict[str, tuple[tuple[str, ...], Callable[[Fields], str]]] = {
    "email": (("to", "from", "server", "encryption", "user", "password"), _email),
    "telegram": (("token", "chat"), _telegram),
    "discord": (("url",), _discord),
    "ntfy": (("url", "token"), _ntfy),
    "apprise": (("url",), _as_given),
    "webhook": (("url",), _webhook),
}


def url_of(service: str, fields: Fields) -> str:
    """Return the URL for the fields of a service. Raises InvalidError."""
    if service not in _SERVICES:
        raise InvalidError(f"the service must be one of {', '.join(_SERVICES)}")
    names, make_url = _SERVICES[service]
    if fields.keys() - names:
        raise InvalidError(f"the service {service} has only the fields {', '.join(names)}")
    if any(len(text) > _LONGEST_FIELD for text in fields.values()):
        raise InvalidError(f"no field may be longer than {_LONGEST_FIELD} characters")
    return make_url(fields)
