"""Tells from the engine's message why a registry has not given an image. Pure.

The message is all that there is. The engine's classic image store begins it with the registry's error code,
as in `toomanyrequests: ...`. With containerd's store, the default since Docker 29, it is `error from
registry:` and the registry's own words, without the code and the HTTP status.

A message that is not recognized has no fault. Above all, it never means that the image does not exist.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from h9s.api.details import Fault

#: The faults that say nothing about the image or the login, and that waiting may end.
TEMPORARY = (Fault.REGISTRY_UNREACHABLE, Fault.RATE_LIMITED, Fault.REGISTRY_FAILING)

#: The words for each fault. The first fault that matches counts.
_WORDS = {
    # These are errors of Go's net and net/http packages.
    Fault.REGISTRY_UNREACHABLE: (
        r"dial (?:tcp|udp)|no such host|server misbehaving|name resolution|i/o timeout|connection refused"
        r"|connection reset by peer|network is unreachable|no route to host|TLS handshake timeout"
        r"|Client\.Timeout exceeded|context deadline exceeded|request canceled while waiting for connection"
        r"|(?:: |unexpected )EOF$"
    ),
    Fault.WRONG_PLATFORM: r"no matching manifest for|no match for platform",
    # Docker Hub speaks of a rate limit, GitHub says when to retry, and Amazon says that a rate is exceeded.
    Fault.RATE_LIMITED: (
        r"toomanyrequests|too many requests|HTTP 429 response|status(?: code)?:? 429\b"
        r"|\brate limit|retry-after: |\b(?:rate|data limit|quota) exceeded"
    ),
    Fault.REGISTRY_FAILING: (
        r"HTTP 5\d\d response|status(?: code)?:? 5\d\d\b|internal server error|bad gateway"
        r"|request to \S+: 5\d\d\b|service unavailable|gateway time-?out"
        r"|(?:error from registry|unknown): unknown error"
    ),
    # Much else can be "not found": a layer, a credential helper, or a page of the proxy before a registry. So
    # only these whole phrases count. Harbor speaks of an artifact, and the last one is containerd's.
    Fault.IMAGE_NOT_FOUND: (
        r"manifest unknown|name unknown|repository name not known to registry"
        r"|\b(?:manifest for|repository|artifact) \S+ not found"
        r'|failed to resolve reference "[^"]*": \S+: not found'
    ),
    Fault.PULL_DENIED: (
        r"(?<!permission )denied|unauthorized|forbidden|auth credentials|authentication required"
        r"|incorrect username or password|invalid username/password|token has expired"
    ),
}


def fault_of(message: str, repository: str) -> str:
    """Return the fault that the engine's message about an image of this repository names, or ""."""
    answer = " ".join(_without_name(word, repository) for word in message.split())
    for fault, words in _WORDS.items():
        if re.search(words, answer, re.IGNORECASE):
            return fault
    return ""


def _without_name(word: str, repository: str) -> str:
    """Return a placeholder if the word is the image's name or URL, which could contain the words of a fault.
    The punctuation around it stays."""
    name = word.strip('":,')
    last_part = re.escape(repository.rpartition("/")[2])
    is_name = re.search(rf"/{last_part}(?:[/:@]|$)|^{last_part}[:@]", name)
    return word.replace(name, "NAME") if is_name else word


def fault_of_all(with_secrets: Sequence[str], without: str) -> str:
    """Return the fault of a pull that has failed with each of a pod's pull secrets, and without them. The
    arguments are the faults of these attempts."""
    faults = [*with_secrets, without]
    for fault in (Fault.WRONG_PLATFORM, *TEMPORARY):
        if fault in faults:
            return fault
    # Some registries tell strangers that a private image does not exist. So an answer that is not understood
    # leaves the question open, and the answers to the pod's secrets count more than the last one.
    if "" in with_secrets:
        return ""
    if Fault.IMAGE_NOT_FOUND in with_secrets:
        return Fault.IMAGE_NOT_FOUND
    return faults[0]
