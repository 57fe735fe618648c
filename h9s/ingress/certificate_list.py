"""HAProxy's list of certificates: which one it shows for which name. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from h9s.api.ingress.routing.rules import Key, Rules
from h9s.ingress.certificates import names_of

#: HAProxy rejects a configuration with a line that is too long.
_HOSTS_PER_LINE = 50


def certificate_file(secret: Key | None) -> str:
    """Return the file with a Secret's certificate, or with the default certificate if `secret` is None."""
    return "fallback.pem" if secret is None else f"{secret[0]}:{secret[1]}.pem"


def certificate_names(rules: Rules, bundles: Mapping[Key, bytes]) -> list[tuple[Key, list[str]]]:
    """Return the Secrets, each with the names for which its certificate is shown."""
    # For each host that has one: its variant with or without "www.", which redirects to it.
    redirected = {origin.www_of: match.host for match, origin in rules.origins.items() if origin.www_of}
    found = []
    taken: set[str] = set()
    for certificate in rules.certificates:
        if (bundle := bundles.get(certificate.secret)) is None:
            continue
        # The oldest Ingress gets a name. The names are always listed, because HAProxy would otherwise
        # choose between two certificates by the type of their keys.
        named = list(certificate.hosts or names_of(bundle))
        www_variants = [redirected[host] for host in named if host in redirected]
        named += [host for host in www_variants if is_among(host, names_of(bundle))]
        hosts = [host for host in dict.fromkeys(named) if host not in taken]
        taken.update(hosts)
        found.append((certificate.secret, hosts))
    return found


def secure_names(names: Iterable[tuple[Key, Sequence[str]]], bundles: Mapping[Key, bytes]) -> set[str]:
    """Return the names from `certificate_names` that their certificate is really for. A host that is new in
    `tls:`, or has failed its validation, is not among them."""
    return {host for secret, hosts in names for host in hosts if is_among(host, names_of(bundles[secret]))}


def is_among(host: str, names: Collection[str]) -> bool:
    """Return whether a certificate for these names, which may be wildcards, fits a host."""
    return host in names or f"*.{host.partition('.')[2]}" in names


def certificate_lines(names: Iterable[tuple[Key, Sequence[str]]]) -> list[str]:
    """Return the lines of the list; the default certificate comes first."""
    return [
        certificate_file(None),
        *(
            " ".join([certificate_file(secret), *hosts[start : start + _HOSTS_PER_LINE]])
            for secret, hosts in names
            for start in range(0, len(hosts), _HOSTS_PER_LINE)
        ),
    ]
