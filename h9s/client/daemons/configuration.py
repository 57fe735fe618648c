"""What a daemon reads before it starts: its client configuration, and the label of its cluster."""

from __future__ import annotations

import hashlib
import logging
import os
from dataclasses import replace
from pathlib import Path

from h9s.api.backups import generations
from h9s.config import ClientConfig
from h9s.errors import InvalidError, UsageError
from h9s.files.durable import ORDINARY, replacing
from h9s.monitoring.certificates import infos
from h9s.pki import Identity, is_pair

logger = logging.getLogger(__name__)


def load_checked(path: str | os.PathLike[str]) -> ClientConfig:
    """Read a client configuration.

    Raises UsageError also if certificate, key and CA are damaged or do not match. An expired certificate is
    no error: the clock may be wrong, or the certificate may be renewed.
    """
    config = ClientConfig.load(path)
    if not config.ca:
        return config
    for name, check in (
        ("ca", lambda: infos(config.ca)),
        ("certificate", lambda: Identity.of_certificate(config.certificate)),
        ("key", lambda: is_pair(config.certificate, config.key)),
    ):
        try:
            result = check()
        except InvalidError as error:
            raise UsageError(f"{path}: {name}: {error.message}") from error
        # Only `is_pair` can return False. The other checks can only raise an error.
        if result is False:
            raise UsageError(f"{path}: key: it belongs to another certificate than the one in this file")
    return with_generation(config)


def with_generation(config: ClientConfig) -> ClientConfig:
    """Return the configuration, bound to the generation in its certificate.

    The certificates of people have no generation, and work in all of them.
    """
    return replace(config, generation=generations.of_certificate(config.certificate))


def cluster_label(configured: str, *, ca: bytes, data_dir: Path) -> str:
    """Return the label that marks this cluster's containers, devices and firewall rules on a machine.

    A configured label wins. Otherwise the label is a hash of the CAs that the cluster had at the first call.
    Existing containers carry it, so it must not change when a CA is replaced. It is therefore stored in
    `data_dir` with the ids of the current CAs, and reused as long as one of these is still in `ca`.

    Call this again whenever the CAs have changed, so that `data_dir` knows them. Raises UsageError.
    """
    if configured or not ca:
        return configured or _new_label(ca)
    authorities = [info.key_id for info in infos(ca)]
    file = data_dir / "cluster-label"
    try:
        content = file.read_text(encoding="ascii") if file.exists() else ""
        label, *known = content.split() or [""]
        if not set(known).intersection(authorities):
            label = _new_label(ca)
        wanted = " ".join([label, *authorities])
        if content != wanted:
            data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
            _write(file, wanted)
    except (OSError, UnicodeDecodeError) as error:
        raise UsageError(f"cannot use {file}: {error}") from error
    return label


def _write(file: Path, text: str) -> None:
    """Write the file, and only log a failure.

    It is needed only once the CA is replaced, so a full disk is no reason to stop.
    """
    try:
        with replacing(file, sync="nothing", mode=ORDINARY, is_shared=True) as new:
            new.write(text.encode("ascii"))
    except OSError as error:
        logger.warning("%s cannot be written: %s", file, error)


def _new_label(ca: bytes) -> str:
    return hashlib.sha256(ca.strip()).hexdigest()[:12]


def default_data_dir(program: str) -> str:
    """Return the default for `--data-dir`: a system directory for root, one in the home directory for
    others."""
    return f"/var/lib/h9s/{program}" if os.geteuid() == 0 else str(Path.home() / ".h9s" / program)


def default_client_config() -> str:
    """Return the client configuration of a howbelet that has joined a cluster, in its default data
    directory."""
    return str(Path(default_data_dir("howbelet")) / "howbelet.yaml")
