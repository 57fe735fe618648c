"""Finds the annotations with which other ingress controllers keep clients out. Pure.

h9s applies none of these protections, so each closes its Ingress until the owner says that it protects
nothing. Limits on the rate of requests are no protections, because they let everybody in.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service

#: On an Ingress: the names of protections that it can do without, separated by commas.
GUARDS_NOTHING = "h9s.io/guards-nothing"
#: The reason of the event about an Ingress that a protection closes.
UNAPPLIED = "ProtectionNotApplied"
#: How many protections a message names at most, and how often an annotation's value is split at commas.
_MAX_NAMED = 20

#: The annotations of ingress-nginx, of NGINX Inc., and of the other controllers in these domains.
_COMMON = r"(.*\.)?(ingress\.kubernetes\.io|nginx\.(org|com)|haproxy\.(org|com))/.*"
#: The annotations of all ingress controllers that are widely used.
FOR_A_CONTROLLER = re.compile(
    rf"{_COMMON}|haproxy-ingress\.github\.io/.*|(.*\.)?konghq\.com(/.*)?|k8s\.apisix\.apache\.org/.*"
    r"|(projectcontour\.io|contour\.heptio\.com|ingress\.pomerium\.io|appprotect\.f5\.com)/.*"
    r"|zalando\.org/(skipper|aws)-.*|haproxy\.router\.openshift\.io/.*|traefik\.frontend\..*"
)
#: These annotations count only on an Ingress. The controllers that they are for ignore them on a Service.
_ONLY_FOR_INGRESSES = re.compile(r"nginx\..*|.*/router\..*")

# The following patterns are for the part of a key after its slash.
#: These annotations surely keep clients out. Those of `_MAY_REFUSE` may do so.
_REFUSES = re.compile(
    r"auth-(?!cache-|keepalive).*|basic-auth.*|.*source-range.*|(allow|deny|white|black)-?list"
)
_MAY_REFUSE = re.compile(
    # ingress-nginx and NGINX Inc.
    r"enable-(global-auth|modsecurity|owasp-core-rules)|jwt-(key|validation)|app-protect-enable|internal-route"
    # The controllers for HAProxy, and Traefik 1.
    r"|oauth|waf|client-ca|route-acl|cr-backend|http-header-match.*|ip_(allow|white)list|allowed-hosts"
    r"|traefik\.frontend\.(auth|whitelist).*"
    # Kong and APISIX.
    r"|methods|headers\..*|override|configuration\.konghq\.com|http-(allow|block)-methods|enable-csrf"
    # The load balancers of AWS and Azure.
    r"|inbound-cidrs|.*security-group(s|-prefix-lists)?|mutual-authentication|conditions\..*"
    r"|.*(waf|wafv2|web)-acl-.*|waf-policy-for-path|use-private-ip"
    # Pomerium and Skipper.
    r"|policy|allowed_.*|allow_any_authenticated_user|tls_downstream_client_ca_secret"
    r"|skipper-(filter|predicate|routes)"
)
#: These annotations list objects that are defined elsewhere. Such an object can do anything.
_REFERS = re.compile(r"(router|service)\.middlewares|plugins(\.konghq\.com)?|policies|plugin-config-name")
#: These choose where requests come in, which may be a private address or port.
_ENTRY_POINTS = re.compile(r".*entry-?points|listen-ports(-ssl)?|(.*-balancer-)?scheme|ingress\.class")
_SNIPPET = re.compile(r".*snippet.*|config-(backend|frontend).*")

#: The values that turn a protection off.
_OFF = ("", "false", "none")
#: The usual names of entry points that everybody can reach.
_PUBLIC = re.compile(r"web|https?|(web[-_]?)?(in)?secured?|ssl|tls|80|443|internet-facing|contour|howbe")
#: Directives in a snippet that surely refuse clients.
_REFUSING_CODE = re.compile(r"\b(deny|internal|auth_\w+|ssl_verify_client|return\s+4\d\d)\b")
#: Directives in a snippet that may refuse clients.
_DOUBTFUL_CODE = re.compile(
    r"\b((access|rewrite)_by_lua|secure_link|include\s|SecRule|return\s+5\d\d|reject\b|tarpit|silent-drop"
    r"|http-request\s+(auth|return|lua\.)"
    r"|if\s*\(\s*\$(remote_|cookie_|ssl_client|http_(cookie|authorization)))"
)


class Protection(NamedTuple):
    """Something with which another ingress controller would keep clients out.

    `name` is what the owner lists in `GUARDS_NOTHING`, and `place` is the annotation that asks for it.
    """

    name: str
    place: str


def surely_refuses(key: str, text: str) -> bool:
    """Return whether an annotation surely keeps clients out, so that `GUARDS_NOTHING` cannot waive it."""
    name = key.rpartition("/")[2]
    refusal = _REFUSING_CODE.search(text) if "snippet" in name else _REFUSES.fullmatch(name)
    return bool(refusal and re.fullmatch(_COMMON, key))


def protections_in(annotations: Mapping[str, str]) -> list[Protection]:
    """Return the protections that these annotations ask for."""
    keys = sorted(filter(FOR_A_CONTROLLER.fullmatch, annotations))
    return [
        Protection(name, key) for key in keys for name in _protection_names(key, annotations[key].strip())
    ]


def protections_of_service(service: Service) -> list[Protection]:
    """Return the protections that a Service asks of every Ingress that leads to it."""
    return [
        Protection(name, f"{key} of the Service {service.metadata.name}")
        for name, key in protections_in(service.metadata.annotations)
        if not _ONLY_FOR_INGRESSES.fullmatch(key)
    ]


def _protection_names(key: str, text: str) -> Iterator[str]:
    """Yield the name of each protection that one annotation asks for."""
    name = key.rpartition("/")[2].lower()
    items = [each.strip() for each in text.split(",", _MAX_NAMED) if each.strip()]
    if _REFERS.fullmatch(name):
        yield from (_plain(name, each) for each in items)
    elif name == "router.tls.options":
        # TLS options may ask for client certificates. The default options also hold without this annotation.
        yield from (_plain(name, f"tls:{each}") for each in items if each != "default")
    elif _ENTRY_POINTS.fullmatch(name):
        if not any(_PUBLIC.fullmatch(word[0]) for word in re.finditer(r"[\w.-]+", text.lower())):
            yield from (_plain(name, f"entry:{each}") for each in items)
    elif _SNIPPET.fullmatch(name):
        if _REFUSING_CODE.search(text) or _DOUBTFUL_CODE.search(text):
            yield _hashed(name, text)
    elif (_REFUSES.fullmatch(name) or _MAY_REFUSE.fullmatch(name)) and text.lower() not in _OFF:
        yield _hashed(name, text)


def _plain(name: str, text: str) -> str:
    """Return the text as a protection's name if a shell command can hold it unquoted, and else a hashed
    name."""
    return text if re.fullmatch(r"[\w@.:/-]{1,253}", text, re.ASCII) else _hashed(name, text)


def _hashed(name: str, text: str) -> str:
    """Return a protection's name with a hash of its value, so that a changed value closes the Ingress
    again."""
    return f"{name}:{hashlib.sha256(text.encode()).hexdigest()[:8]}"


def in_force(ingress: Ingress, protections: Sequence[Protection]) -> list[Protection]:
    """Return the protections that the Ingress's annotation `GUARDS_NOTHING` does not waive."""
    harmless = set(ingress.metadata.annotations.get(GUARDS_NOTHING, "").replace(",", " ").split())
    return [each for each in dict.fromkeys(protections) if each.name not in harmless]


def explain(ingress: Ingress, protections: Sequence[Protection]) -> tuple[str, str]:
    """Return why these protections close the Ingress, and the way out. At least one must be in force."""
    left = in_force(ingress, protections)
    unnamed = set(left[_MAX_NAMED:])
    # The command overwrites the annotation, so it also repeats the protections that are waived already.
    names = ",".join(dict.fromkeys(each.name for each in protections if each not in unnamed))
    listed = ", ".join(f"{each.name} ({each.place})" for each in left[:_MAX_NAMED])
    return (
        f"all requests get 503, because h9s does not apply what may protect them: {listed}",
        "replace that with the annotations of ingress-nginx; or, if it protects nothing, run `howbectl "
        f"annotate ingress {ingress.metadata.name} -n {ingress.metadata.namespace} --overwrite "
        f"{GUARDS_NOTHING}={names}`",
    )


def host_protection(ingress: Ingress) -> str:
    """Return the annotation with which a closed Ingress protects its whole hosts, or "".

    Such a protection also holds for other Ingresses of these hosts.
    """
    for key, text in sorted(ingress.metadata.annotations.items()):
        is_for_host = key.endswith(("/auth-tls-secret", "/server-snippet", "/server-snippets"))
        if is_for_host and (surely_refuses(key, text) or in_force(ingress, protections_in({key: text}))):
            return key
        if (key, text) == ("nginx.org/mergeable-ingress-type", "master"):
            return key
    return ""
