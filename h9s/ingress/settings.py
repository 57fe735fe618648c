"""The options about requests, which howbe-ingress, `h9s server`, `h9s agent` and `h9s up` share."""

from __future__ import annotations

from dataclasses import dataclass

import click

from h9s.api.ingress.ingress_classes import DEFAULT_CLASS
from h9s.api.rules.check import subdomain
from h9s.errors import UsageError
from h9s.programs.command_line import combined
from h9s.syntax.ingress_options import parse_header_size, parse_ranges

#: The limit for headers without --max-header-size.
DEFAULT_HEADER_BYTES = 32 << 10
#: How far the annotation proxy-buffer-size can raise that limit. HAProxy has one size for all its buffers, so
#: one Ingress that raises it costs memory for the requests of all.
MAX_ANNOTATED_HEADER_BYTES = 256 << 10

class_option = click.option(
    "--ingress-class",
    "ingress_classes",
    multiple=True,
    metavar="NAME",
    help=f"An ingress class to serve in addition to {DEFAULT_CLASS}, such as nginx, if no other controller "
    "serves it. Repeatable.",
)

request_options = combined(
    click.option(
        "--trusted-proxy",
        "trusted_proxies",
        multiple=True,
        metavar="ADDRESS[/BITS]",
        help="A proxy in front of howbe-ingress, whose X-Forwarded headers are trusted. Repeatable.",
    ),
    click.option(
        "--max-header-size",
        metavar="SIZE",
        help="The maximum total size of the headers of a request or response, from 16k to 512k.  [default: "
        "32k, or what Ingresses request]",
    ),
)


@dataclass(frozen=True)
class IngressSettings:
    """The options as they were given. The fields have the names that the settings files use.

    The constructor raises UsageError unless howbe-ingress can use the options.
    """

    ingress_classes: tuple[str, ...] = ()
    trusted_proxies: tuple[str, ...] = ()
    max_header_size: str = ""

    def __post_init__(self) -> None:
        for name in self.ingress_classes:
            # `subdomain` returns the errors of a name that is no DNS subdomain.
            if not name or subdomain("", name):
                raise UsageError(f"--ingress-class: {name!r} is not the name of a class, such as nginx")
        self.trusted_ranges()
        self.header_bytes()

    def trusted_ranges(self) -> tuple[str, ...]:
        """Return the proxies, as HAProxy reads them."""
        try:
            return tuple(one for text in self.trusted_proxies for one in parse_ranges(text))
        except ValueError as error:
            raise UsageError(f"--trusted-proxy: {error}") from None

    def header_bytes(self) -> int:
        """Return the limit of --max-header-size in bytes, or 0 if it is not set."""
        try:
            return parse_header_size(self.max_header_size) if self.max_header_size else 0
        except ValueError as error:
            raise UsageError(f"--max-header-size: {error}") from None

    def require_ingress(self, has_ingress: bool) -> None:
        """Raise UsageError if an option is given where no howbe-ingress runs."""
        if not has_ingress and (given := self.arguments()):
            raise UsageError(f"{given[0].partition('=')[0]} needs --ingress")

    def arguments(self) -> tuple[str, ...]:
        """Return the options for howbe-ingress.

        If it is given any class, it serves only those that it is given, so the default class is then added.
        """
        classes = dict.fromkeys([DEFAULT_CLASS, *self.ingress_classes] if self.ingress_classes else [])
        return (
            *(f"--ingress-class={name}" for name in classes),
            *(f"--trusted-proxy={text}" for text in self.trusted_proxies),
            *([f"--max-header-size={self.max_header_size}"] if self.max_header_size else []),
        )
