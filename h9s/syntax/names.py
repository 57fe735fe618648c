"""The syntax of names: of objects, labels, ports and environment variables (Kubernetes', RFC 1123).

Each `*_problem` function returns what is wrong, or "" if the text is valid.
"""

from __future__ import annotations

import random
import re

_LABEL = r"[a-z0-9](?:[-a-z0-9]*[a-z0-9])?"
_DNS_LABEL = re.compile(_LABEL)
_DNS_SUBDOMAIN = re.compile(rf"{_LABEL}(?:\.{_LABEL})*")
_QUALIFIED_NAME = re.compile(r"[A-Za-z0-9](?:[-A-Za-z0-9_.]*[A-Za-z0-9])?")
_PORT_NAME = re.compile(r"(?=[-0-9]*[a-z])[a-z0-9]+(?:-[a-z0-9]+)*")
#: Printable ASCII characters other than "=".
_ENV_NAME = re.compile(r"[ -<>-~]+")

#: The characters of random suffixes. No vowels, so that they form no words.
_SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"
_SUFFIX_LENGTH = 5

#: The annotation in which kubectl's client-side apply keeps the last configuration.
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"

MAX_ANNOTATIONS_BYTES = 256 * 1024
MAX_LABEL = 63
MAX_SUBDOMAIN = 253
#: How much of `generateName` a generated name keeps.
LONGEST_PREFIX = MAX_LABEL - _SUFFIX_LENGTH
#: How much of its owner's name a generated name keeps, before a '-' and the random suffix.
LONGEST_STEM = LONGEST_PREFIX - 1


def random_suffix(rng: random.Random, length: int = _SUFFIX_LENGTH) -> str:
    """Return the suffix of a generated name."""
    return "".join(rng.choices(_SUFFIX_ALPHABET, k=length))


def joined(stem: str, ending: str, *, limit: int = MAX_LABEL) -> str:
    """Join a stem and an ending within `limit` characters: `web-0` for `web` and `0`.

    If that is too long, the stem is shortened. The ending stays whole, because it makes the name unique.
    """
    return f"{stem[: limit - len(ending) - 1].rstrip('-.')}-{ending}"


def generated_name_prefix(stem: str) -> str:
    """Return the generateName for objects that belong to the one named `stem`.

    With the random suffix it is a DNS label, if the stem is one.
    """
    return joined(stem, "", limit=LONGEST_PREFIX)


def dns_label_problem(text: str) -> str:
    """Return why the text is not one part of a domain name, such as `web-1`, or "" if it is."""
    if len(text) <= MAX_LABEL and _DNS_LABEL.fullmatch(text):
        return ""
    return (
        f"{text!r} is not a valid name: lower-case letters, digits and '-', starting and ending with a "
        f"letter or digit, at most {MAX_LABEL} characters"
    )


def dns_subdomain_problem(text: str) -> str:
    """Return why the text is not DNS labels separated by dots, such as `web-1.example`, or "" if it is."""
    if len(text) <= MAX_SUBDOMAIN and _DNS_SUBDOMAIN.fullmatch(text):
        return ""
    return (
        f"{text!r} is not a valid name: lower-case letters, digits, '-' and '.', each part starting and "
        f"ending with a letter or digit, at most {MAX_SUBDOMAIN} characters"
    )


def search_domain_problem(text: str) -> str:
    """Return why the text is not a search domain, or "" if it is.

    A search domain is `.`, or a subdomain whose parts may have underscores, such as `_tcp.my_site.example.`.
    """
    name = text.removesuffix(".")
    # Rewrite the allowed underscores, so that the pattern for subdomains can check the rest.
    plain = ".".join(part.removeprefix("_") for part in name.split(".")).replace("_", "-")
    if not name or (len(name) <= MAX_SUBDOMAIN and _DNS_SUBDOMAIN.fullmatch(plain)):
        return ""
    return (
        f"{text!r} is not a valid name: lower-case letters, digits, '-', '_' and '.', each part starting "
        f"(after at most one '_') and ending with a letter or digit, at most {MAX_SUBDOMAIN} characters"
    )


def path_segment_problem(text: str) -> str:
    """Return why the text cannot be one part of a URL's path, such as `system:view`, or "" if it can."""
    if (
        len(text) <= MAX_SUBDOMAIN
        and text.isprintable()
        and text not in (".", "..")
        and not {"/", "%"} & set(text)
    ):
        return ""
    return (
        f"{text!r} is not a valid name: printable characters other than '/' and '%', not '.' or '..', "
        f"at most {MAX_SUBDOMAIN} characters"
    )


def label_key_problem(text: str) -> str:
    """Return why the text is not a label's key, such as `app` or `example.com/app`, or "" if it is."""
    prefix, slash, name = text.rpartition("/")
    if len(name) > MAX_LABEL or not _QUALIFIED_NAME.fullmatch(name):
        return (
            f"{text!r} is not a valid key: letters, digits, '-', '_' and '.', starting and ending with a "
            f"letter or digit, at most {MAX_LABEL} characters, with an optional DNS name and '/' before it"
        )
    if slash and dns_subdomain_problem(prefix):
        return f"{text!r} is not a valid key: before the '/' must be a DNS name such as example.com"
    return ""


def label_value_problem(text: str) -> str:
    """Return why the text is not a label's value, or "" if it is.

    A value is empty, or like a key without a prefix.
    """
    if not text or (len(text) <= MAX_LABEL and _QUALIFIED_NAME.fullmatch(text)):
        return ""
    return (
        f"{text!r} is not a valid label value: letters, digits, '-', '_' and '.', starting and ending "
        f"with a letter or digit, at most {MAX_LABEL} characters"
    )


def port_name_problem(text: str) -> str:
    """Return why the text is not a service name of RFC 6335, such as `metrics-1`, or "" if it is."""
    if len(text) <= 15 and _PORT_NAME.fullmatch(text):
        return ""
    return (
        f"{text!r} is not a valid port name: lower-case letters, digits and single '-' between them, "
        "at least one letter, at most 15 characters"
    )


def env_name_problem(text: str) -> str:
    """Return why the text cannot name an environment variable, or "" if it can, as `Logging:Level` does."""
    if _ENV_NAME.fullmatch(text):
        return ""
    return f"{text!r} is not a valid environment variable name: printable ASCII characters other than '='"


def user_name_problem(name: str) -> str:
    """Return why no User can have this name; "" if one can. Names with a colon are left to the system."""
    # A certificate's common name has at most 64 characters.
    if re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9@._+-]{0,63}", name):
        return ""
    return "must have at most 64 letters, digits and characters of @._+-, and begin with a letter or digit"
