"""The --acme options, which howbe-ingress, `h9s server`, `h9s agent` and `h9s up` share."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import click

from h9s.api.manifests.text_encoding import decode
from h9s.errors import InvalidError, UsageError
from h9s.programs.command_line import combined
from h9s.syntax.ingress_options import require_email, require_https_url

LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"

acme_options = combined(
    click.option(
        "--acme-email",
        metavar="ADDRESS",
        help="Get certificates for Ingresses automatically, with this contact email address. This accepts "
        "the certificate authority's terms of service.",
    ),
    click.option(
        "--acme-server", metavar="URL", help="The URL of the ACME directory.  [default: Let's Encrypt]"
    ),
    click.option(
        "--acme-ca-file",
        metavar="FILE",
        help="The CA certificates (PEM) to trust for --acme-server.  [default: the system's CAs]",
    ),
)


@dataclass(frozen=True)
class AcmeSettings:
    """The --acme options. One that is not given is "". Without `email`, no certificates are ordered."""

    email: str = ""
    server: str = ""
    ca_file: str = ""

    @property
    def directory_url(self) -> str:
        """The URL of the authority's directory."""
        return self.server or LETS_ENCRYPT

    def arguments(self) -> tuple[str, ...]:
        """Return the options for howbe-ingress."""
        options = {"email": self.email, "server": self.server, "ca-file": self.ca_file}
        return tuple(f"--acme-{name}={value}" for name, value in options.items() if value)

    def check(self, *, has_ingress: bool = True) -> None:
        """Raise UsageError unless howbe-ingress can use these options. It does not read the file."""
        if problems := list(self._problems(has_ingress=has_ingress)):
            raise UsageError("; ".join(problems))

    def tls_context(self) -> ssl.SSLContext:
        """Return the TLS context for connections to the authority. Raises UsageError."""
        if not self.ca_file:
            return ssl.create_default_context()
        try:
            text = decode(Path(self.ca_file).read_bytes(), self.ca_file)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            # `cadata` must be ASCII. Other characters can only be in comments between the certificates.
            context.load_verify_locations(cadata=text.encode("ascii", "ignore").decode())
            return context
        except (ssl.SSLError, ValueError, InvalidError):
            raise UsageError(f"--acme-ca-file: {self.ca_file} has no certificate in PEM format") from None
        except OSError as error:
            raise UsageError(f"--acme-ca-file: cannot read {self.ca_file}: {error.strerror}") from None

    def _problems(self, *, has_ingress: bool) -> Iterator[str]:
        if not self.email:
            if self.server or self.ca_file:
                yield f"--acme-{'server' if self.server else 'ca-file'} needs --acme-email"
            return
        if not has_ingress:
            yield "--acme-email needs --ingress"
        for name, text, require in (
            ("email", self.email, require_email),
            ("server", self.directory_url, require_https_url),
        ):
            try:
                require(text)
            except ValueError as error:
                yield f"--acme-{name}: {error}"


def given_settings(email: str | None, server: str | None, ca_file: str | None) -> AcmeSettings:
    """Return the settings from a command line. Raises UsageError."""
    # An unset shell variable must not send orders to the default authority.
    if server == "":
        raise UsageError("--acme-server: is empty")
    return AcmeSettings(email or "", server or "", ca_file or "")
