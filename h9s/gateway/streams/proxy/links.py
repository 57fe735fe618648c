"""Rewrites a pod's links to itself, so that they lead through the proxy."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass

# Once one of these patterns has begun to match, it cannot fail and backtrack. So any page takes linear time.
# `_TAG` matches a comment, or a start tag with its name in group 1 and its attributes in group 2.
_TAG = re.compile(r"""<!--.*?(?:-->|\Z)|<([a-zA-Z]\w*)((?:[^>"']+|"[^"]*"?|'[^']*'?){0,1000})""", re.DOTALL)
_ATTRIBUTE = re.compile(r"""([^\s=/]+)(?:\s*=\s*(?:"([^"]*)"?|'([^']*)'?|(\S*)))?""")
_ORIGIN = re.compile(r"(?:https?:)?//([^/?#]*)", re.IGNORECASE)
#: The ends of elements whose content is not HTML.
_END_OF_TEXT = {
    name: re.compile(f"</{name}", re.IGNORECASE) for name in ("script", "style", "textarea", "title")
}
_URL_ATTRIBUTES = frozenset(
    {"action", "background", "cite", "data", "formaction", "href", "longdesc", "manifest", "poster", "src"}
)


@dataclass(frozen=True)
class LinkRewriter:
    """Rewrites the links of one pod. `prefix` is the proxy's path, without a slash at its end. `hosts` are
    what the pod may call itself."""

    prefix: str
    hosts: Collection[str]

    def url(self, url: str) -> str:
        """Return the link so that it leads through the proxy. Relative links and those to other hosts stay as
        they are."""
        if origin := _ORIGIN.match(url):
            if origin[1] not in self.hosts:
                return url
            url = "/" + url[origin.end() :].removeprefix("/")
        return self.prefix + url if url.startswith("/") and not url.startswith(self.prefix) else url

    def html(self, page: bytes) -> bytes:
        """Return the page with its links rewritten. No byte outside of links changes, whatever the page's
        encoding."""
        # Latin-1 maps each byte to one character and back.
        text = page.decode("latin-1")
        parts = []
        copied = position = 0
        while tag := _TAG.search(text, position):
            position = tag.end()
            is_comment = tag[1] is None
            if is_comment:
                continue
            for attribute in _ATTRIBUTE.finditer(text, *tag.span(2)):
                # Group 1 is the attribute's name. Its value, if any, is the last group that matched.
                value_group = attribute.lastindex or 1
                if value_group > 1 and attribute[1].lower() in _URL_ATTRIBUTES:
                    parts += [text[copied : attribute.start(value_group)], self.url(attribute[value_group])]
                    copied = attribute.end(value_group)
            if pattern := _END_OF_TEXT.get(tag[1].lower()):
                end = pattern.search(text, position)
                position = end.start() if end else len(text)
        return "".join([*parts, text[copied:]]).encode("latin-1")
