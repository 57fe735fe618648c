"""The two files that a user gets."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from h9s.client.access.kubeconfig import kubeconfig_text
from h9s.config import ClientConfig
from h9s.errors import CommandError
from h9s.files.durable import write_private


@dataclass(frozen=True)
class UserFiles:
    """A howbectl.yaml and a kubeconfig in one folder. Neither names another file."""

    folder: Path
    overwrite: bool = False

    @property
    def config(self) -> Path:
        """The configuration of howbectl."""
        return self.folder / "howbectl.yaml"

    @property
    def kubeconfig(self) -> Path:
        """The configuration of kubectl."""
        return self.folder / "kubeconfig"

    def require_free(self) -> None:
        """Raise CommandError if writing would replace something that must stay."""
        for path in (self.config, self.kubeconfig):
            if path.is_dir():
                raise CommandError(f"{path} is a folder: choose another place with --dir")
            if os.path.lexists(path) and not self.overwrite:
                raise CommandError(
                    f"{path} already exists: choose another folder with --dir, or use --overwrite"
                )

    def write(self, config: ClientConfig, gateways: Mapping[str, str], *, server_name: str) -> None:
        """Write both files, readable by their owner alone. Raises CommandError.

        Both are written under temporary names and then renamed. So a failure changes neither file, unless it
        is the second rename that fails.
        """
        kubeconfig = kubeconfig_text(config, gateways, server_name=server_name).encode()
        staged = {
            path: path.with_name(f".{path.name}.new.{os.getpid()}") for path in (self.config, self.kubeconfig)
        }
        is_new = not os.path.lexists(self.folder)
        try:
            self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            config.save(staged[self.config])
            write_private(staged[self.kubeconfig], kubeconfig)
            # Check again, because a file may have appeared while the certificate was issued.
            self.require_free()
            for path, temporary in staged.items():
                temporary.replace(path)
        except OSError as error:
            raise CommandError(f"cannot write the files in {self.folder}: {error.strerror}") from error
        finally:
            # Errors of the cleanup are ignored. After a success, the folder is not empty and must stay. After
            # a failure, the user needs the first error.
            with suppress(OSError):
                for temporary in staged.values():
                    temporary.unlink(missing_ok=True)
                if is_new:
                    self.folder.rmdir()
