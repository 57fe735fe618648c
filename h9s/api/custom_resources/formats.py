"""The string formats that Kubernetes checks. Each check takes linear time."""

from __future__ import annotations

import datetime
import ipaddress
import re
from collections.abc import Callable
from functools import partial
from urllib.parse import urlsplit

from h9s.syntax import names
from h9s.syntax.patterns import possessive

_DATE = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)
_TIME = re.compile(r"[Tt](?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d++)?(?:[Zz]|[+-]\d\d:\d\d)", re.ASCII)
_MAX_HOSTNAME_LENGTH = 255
_HOST_LABEL = re.compile(r"(?!-)(?:[^\W_]|-){1,63}(?<!-)")
_ADDRESS = r'(?:"[^"]*+"|[^\s"(),:;<>@\[\]\\]++)@[^\s"(),:;<>@\\]++'
_UNIT = (
    r"nanos?(?:econds?)?|micros?(?:econds?)?|millis?(?:econds?)?|sec(?:ond)?s?|min(?:ute)?s?|hours?|days?"
    r"|weeks?|hr|wk|[nuµμm]s|[smhdw]"
)
#: One or more numbers with a unit each, such as `1h 30m`.
_SPANS = possessive(rf"(?:\d++\.?\d*+|\.\d++) *+(?:{_UNIT})(?![a-z]) *+", least=1)
_BYTE = r"\s*+(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\s*+"


def is_valid(name: str, text: str) -> bool:
    """Return whether a text has a format. As in Kubernetes, unknown formats allow everything."""
    check = _CHECKS.get(name.replace("-", ""))
    try:
        return check is None or bool(check(text))
    except ValueError:
        return False


def _matches(pattern: str) -> Callable[[str], object]:
    # The pattern is compiled only when the check is first used.
    return partial(re.fullmatch, pattern, flags=re.ASCII)


def _uuid(version: str = "[0-9a-f]", variant: str = "[0-9a-f]") -> Callable[[str], object]:
    digit = "[0-9a-f]"
    return _matches(
        f"(?i){digit}{{8}}-?{digit}{{4}}-?{version}{digit}{{3}}-?{variant}{digit}{{3}}-?{digit}{{12}}"
    )


def _date(text: str) -> object:
    return _DATE.fullmatch(text) and datetime.date.fromisoformat(text)


def _uri(text: str) -> object:
    parts = urlsplit(text)
    return text.isprintable() and " " not in parts.netloc and (parts.scheme or text.startswith("/"))


def _cidr(text: str) -> object:
    return text.partition("/")[2].isdigit() and ipaddress.ip_interface(text)


def _hostname(text: str) -> bool:
    return len(text) <= _MAX_HOSTNAME_LENGTH and all(map(_HOST_LABEL.fullmatch, text.split(".")))


def _isbn10(text: str) -> bool:
    code = re.sub(r"[\s-]", "", text)
    if not re.fullmatch("[0-9]{9}[0-9X]", code):
        return False
    return sum(place * "0123456789X".index(digit) for place, digit in enumerate(code, 1)) % 11 == 0


def _isbn13(text: str) -> bool:
    code = re.sub(r"[\s-]", "", text)
    if not re.fullmatch("[0-9]{13}", code):
        return False
    return (sum(map(int, code[::2])) + 3 * sum(map(int, code[1::2]))) % 10 == 0


def _credit_card(text: str) -> bool:
    code = re.sub("[^0-9]", "", text)[::-1]
    if not 13 <= len(code) <= 16:
        return False
    # Luhn's checksum: from the right, every second digit is doubled, and then all digits are added up.
    plain_sum = sum(map(int, code[::2]))
    doubled_sum = sum(sum(divmod(2 * int(digit), 10)) for digit in code[1::2])
    return (plain_sum + doubled_sum) % 10 == 0


#: A check refuses a text by returning a false value or by raising ValueError.
_CHECKS: dict[str, Callable[[str], object]] = {
    "bsonobjectid": _matches("[0-9a-fA-F]{24}"),
    "byte": _matches(possessive("[A-Za-z0-9+/]{4}") + "(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?"),
    "cidr": _cidr,
    "creditcard": _credit_card,
    "date": _date,
    "datetime": lambda text: _date(text[:10]) and _TIME.fullmatch(text, 10),
    "duration": _matches(f"[+-]?(?:0|{_SPANS})"),
    "email": _matches(f"{_ADDRESS}|[^<>]*+<{_ADDRESS}>"),
    "hexcolor": _matches("#?(?:[0-9a-fA-F]{3}){1,2}"),
    "hostname": _hostname,
    "ipv4": ipaddress.IPv4Address,
    "ipv6": lambda text: "%" not in text and ipaddress.IPv6Address(text),
    "isbn": lambda text: _isbn10(text) or _isbn13(text),
    "isbn10": _isbn10,
    "isbn13": _isbn13,
    "k8slongname": lambda text: not names.dns_subdomain_problem(text),
    "k8sshortname": lambda text: not names.dns_label_problem(text),
    "mac": _matches(
        r"(?i)[0-9a-f]{2}([:-])[0-9a-f]{2}(?:\1[0-9a-f]{2}){4}(?:(?:\1[0-9a-f]{2}){2}|(?:\1[0-9a-f]{2}){14})?"
        r"|[0-9a-f]{4}(?:(?:\.[0-9a-f]{4}){2,3}|(?:\.[0-9a-f]{4}){9})"
    ),
    "rgbcolor": _matches(rf"rgb\({_BYTE},{_BYTE},{_BYTE}\)"),
    "ssn": _matches(r"\d{3}[- ]\d\d[- ]\d{4}"),
    "uri": _uri,
    "uuid": _uuid(),
    "uuid3": _uuid("3"),
    "uuid4": _uuid("4", "[89ab]"),
    "uuid5": _uuid("5", "[89ab]"),
}
