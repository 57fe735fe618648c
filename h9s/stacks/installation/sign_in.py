"""Finds the services that a proxy or an application asks before it lets a user in. Pure."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterable, Iterator, Mapping, Sequence

from h9s.api.manifests import yaml_text
from h9s.compose.conversion.traefik.labels import Named, named
from h9s.compose.conversion.traefik.middlewares import items
from h9s.compose.conversion.traefik.proxy import flattened
from h9s.errors import InvalidError
from h9s.stacks.installation.configuration import ConfigurationFile
from h9s.stacks.installation.docker_names import Address, addresses_in, without_comments

#: Programs that are made to be asked in this way.
SIGN_IN_PROGRAMS = re.compile(r"authelia|authentik|oauth2[-_]?proxy|tinyauth|forward[-_]?auth|vouch")
_ASKING_OPTION = re.compile(r"forwardauth\.address|plugin\..*(host|url|address)")
_SIGN_IN_VARIABLE = re.compile(r"oidc|oauth|openid|issuer|saml|sso_", re.IGNORECASE)
_TEMPLATE = re.compile(r"\{\{[^{}\n]*\}\}")
_SNIPPET = re.compile(r"\s*\(([\w-]+)\)")
_IMPORT = re.compile(r"^\s*import\s+([\w-]+)", re.MULTILINE)
_FORWARD_AUTH = re.compile(r"forward_auth\s.*")


def asked_by_variables(variables: Mapping[str, str]) -> set[str]:
    """Return the hosts that an application's variables name for OpenID Connect or a similar protocol."""
    values = [value for name, value in variables.items() if _SIGN_IN_VARIABLE.search(name)]
    return {address.host for address in addresses_in(" ".join(values))}


def middlewares_in_file(file: ConfigurationFile) -> Named:
    """Return the middlewares that a file of Traefik defines. Any other file has none."""
    if "middlewares" not in file.text:
        return {}
    text = _TEMPLATE.sub("", file.text)
    try:
        documents = [tomllib.loads(text)] if file.name.endswith(".toml") else list(yaml_text.documents(text))
    except (InvalidError, tomllib.TOMLDecodeError):
        return {}
    options = {key.lower(): value for document in documents for key, value in flattened("", document)}
    return named(options, "middlewares")


def asked_by_middlewares(used: Iterable[str], defined: Named) -> tuple[set[Address], set[str]]:
    """Return the addresses that these middlewares of Traefik ask, and the names of those that are not
    defined. Chains are followed."""
    addresses: set[Address] = set()
    seen: set[str] = set()
    left = list(used)
    while left:
        name = left.pop().partition("@")[0].lower()
        if name in seen:
            continue
        seen.add(name)
        for option, value in defined.get(name, {}).items():
            if option == "chain.middlewares":
                left += items(value)
            elif _ASKING_OPTION.fullmatch(option):
                addresses |= addresses_in(value)
    return addresses, seen - set(defined)


def sites_in(files: Sequence[ConfigurationFile]) -> Iterator[tuple[ConfigurationFile, str]]:
    """Yield the text of each site in the files of Caddy or nginx, with the snippets that it imports."""
    blocks = [(file, block) for file in files for block in _outer_blocks(without_comments(file.text))]
    snippets = snippets_in(files)
    for file, block in blocks:
        if not _SNIPPET.match(block):
            imported = [snippets.get(name, "") for name in _IMPORT.findall(block)]
            yield file, "\n".join([block, *imported])


def snippets_in(files: Sequence[ConfigurationFile]) -> dict[str, str]:
    """Return the text of each snippet in the files of Caddy, by its name."""
    blocks = (block for file in files for block in _outer_blocks(without_comments(file.text)))
    return {match[1]: block for block in blocks if (match := _SNIPPET.match(block))}


def snippets_in_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the snippets that the Caddy labels of a service define, as a file would have them."""
    snippets = {}
    for prefix, value in labels.items():
        if prefix.startswith("caddy") and (match := _SNIPPET.fullmatch(value)):
            lines = [f"{key} {text}" for key, text in labels.items() if key.startswith(f"{prefix}.")]
            snippets[match[1]] = "\n".join(lines)
    return snippets


def asked_by_site(site: str) -> set[Address]:
    """Return the addresses that a site of Caddy asks."""
    return addresses_in("\n".join(_FORWARD_AUTH.findall(site)))


def sign_in_hints(site: str) -> list[str]:
    """Return the lines by which a site of nginx may ask a service that another file names."""
    return re.findall(r"^\s*(?:include|auth_request)\s.*", site, re.MULTILINE)


def _outer_blocks(text: str) -> Iterator[str]:
    """Split a text after each line that closes an outermost brace."""
    lines: list[str] = []
    depth = 0
    for line in text.splitlines():
        lines.append(line)
        depth += line.count("{") - line.count("}")
        if depth <= 0 and line.strip() == "}":
            yield "\n".join(lines)
            lines, depth = [], 0
    yield "\n".join(lines)
