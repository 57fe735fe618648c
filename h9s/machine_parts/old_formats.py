"""Recognizes client configurations that earlier releases wrote, and that have to be replaced."""

from __future__ import annotations

from h9s import pki
from h9s.config import ClientConfig
from h9s.machine_parts.inventory import ClientFile


def has_needless_admin_role(file: ClientFile) -> bool:
    """Return whether an existing file has an administrator's certificate, although its component needs fewer
    rights. Earlier releases gave the notifier such a certificate. Raises UsageError."""
    stored_role = pki.Identity.of_certificate(ClientConfig.load(file.path).certificate).role
    return stored_role == pki.ROLE_ADMIN and file.role != pki.ROLE_ADMIN
