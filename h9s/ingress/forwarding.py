"""Renders the rules that find out who the client is, and tell the pod. No I/O.

The headers are those of ingress-nginx. What a request says about its origin counts only if it comes from a
trusted proxy; txn.proxied is set then.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s.ingress.annotation_config import range_acls

PROXIED = "{ var(txn.proxied) -m found }"
#: How many entries of X-Forwarded-For are read. HAProxy counts no more than ten from the end.
_MAX_HOPS = 10
_FORWARDED = "x-forwarded-(for|host|port|proto|protocol|scheme|ssl|server|prefix|uri)"
#: Headers from which frameworks take the client's address, or the URL that it has asked for.
_CLAIMS = f"forwarded|{_FORWARDED}|x-real-ip|x-scheme|x-url-scheme|(true-|x-|x-cluster-)?client-ip"
_SEPARATOR = "[^a-z0-9]"


def client_lines(trusted: Sequence[str]) -> list[str]:
    """Return the lines that find the client behind trusted proxies.

    After these, `src` is the client for this request: the last address of X-Forwarded-For that is no trusted
    proxy. Whatever is before that, or before an entry that is no address, may be forged.
    """
    if not trusted:
        return []
    # One of the `terms` holds if `src` is a trusted proxy.
    lines, terms = range_acls("trusted", trusted)
    lines.append(f"http-request set-var(txn.proxied) bool(true) if {' || '.join(terms)}")
    # Each step replaces `src` by the next address from the end, as long as `src` is a trusted proxy. `before`
    # adds the condition that all earlier steps have found an address.
    before = ""
    for hop in range(1, _MAX_HOPS + 1):
        address = f"req.hdr_ip(X-Forwarded-For,-{hop})"
        lines += [
            f"http-request set-src {address} if {' || '.join(term + before for term in terms)}",
            f"acl has_hop{hop} {address} -m found",
        ]
        before += f" has_hop{hop}"
    return lines


def header_lines() -> list[str]:
    """Return the lines that tell the pod about the client in headers. They need the ACL is_https. They change
    headers that it reads, so they must come after its last other use."""
    originals = [(f"X-Original-Forwarded-{name}", f"X-Forwarded-{name}") for name in ("For", "Host")]
    scheme = "%[req.hdr(X-Forwarded-Proto,1)]"
    return [
        # The header Proxy is removed, because it becomes HTTP_PROXY in CGI programs. Such programs also read
        # "_", "." and the like as "-", so other spellings of the forwarding headers are removed too.
        f"http-request del-header ^(proxy|{'x-original-forwarded-.*'.replace('-', _SEPARATOR)})$ -m reg",
        f"http-request del-header ^(?=.*[^a-z0-9-])({_CLAIMS.replace('-', _SEPARATOR)})$ -m reg",
        *(
            f"http-request set-header {copy} %[req.fhdr({name},-1),bytes(0,1000)]"
            f" if {{ req.fhdr({name}) -m found }}"
            for copy, name in originals
        ),
        f"http-request del-header ^({_CLAIMS})$ -m reg unless {PROXIED}",
        "http-request set-header X-Real-IP %[src]",
        "http-request set-header X-Forwarded-For %[src]",
        _unless_sent("Proto", "https", f"{PROXIED} is_https"),
        # If a proxy in front has ended TLS, the client has used port 443 there, and not our port.
        _unless_sent("Port", "443", "{ req.hdr(X-Forwarded-Proto,1) -m str -i https wss } !{ ssl_fc }"),
        _unless_sent("Port", "%[dst_port]"),
        _unless_sent("Proto", "%[ssl_fc,iif(https,http)]"),
        _unless_sent("Host", "%[req.hdr(host)]"),
        f"http-request set-header X-Forwarded-Scheme {scheme}",
        f"http-request set-header X-Scheme {scheme}",
    ]


def _unless_sent(name: str, value: str, condition: str = "") -> str:
    header = f"X-Forwarded-{name}"
    return (
        f"http-request set-header {header} {value} if !{{ req.hdr({header}) -m found }} {condition}".strip()
    )
