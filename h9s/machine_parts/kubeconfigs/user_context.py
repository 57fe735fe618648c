"""The context of one cluster in its user's kubeconfig files.

A record in the cluster's directory lists the files to which the context was added. Later updates of the
certificates, and the removal of the context, use that list, because $KUBECONFIG may have changed by then.
If there is no record, an update or a removal opens no file of the user.
"""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from h9s.client.access.kubeconfig import kubeconfig_document
from h9s.config import ClientConfig
from h9s.errors import UsageError, usage_error_from_os
from h9s.files.durable import replace_file
from h9s.machine_parts.kubeconfigs import entries, files
from h9s.machine_parts.kubeconfigs.entries import CURRENT
from h9s.machine_parts.kubeconfigs.text import Document


@dataclass
class _Record:
    """The note in the cluster's directory about whether the user wants the context, and which files have
    it."""

    is_wanted: bool = True
    files: list[str] = field(default_factory=list)
    #: Files and directories that did not exist before. They are removed with the context if they are then
    #: empty.
    created: list[str] = field(default_factory=list)
    #: The user's kubeconfig files, saved by `postpone`. The service that calls `add` later does not have the
    #: user's $KUBECONFIG.
    postponed: list[str] = field(default_factory=list)


class UserContext:
    """The context of one cluster in its user's kubeconfig files. All methods block, and raise UsageError with
    the name of a file that cannot be used."""

    def __init__(self, directory: Path) -> None:
        """Keep the record in `directory`, which is the cluster's own."""
        #: A kubeconfig's entry for this cluster is marked with this text, which tells it from other entries.
        self._owner = str(directory)
        self.record_file = directory / ".kubeconfig-files.json"

    def choose(self, is_wanted: bool | None) -> bool:
        """Remember whether the user wants the context, and return that. None keeps the earlier choice, which
        at first is yes."""
        record = self._load()
        if is_wanted is not None:
            # The $KUBECONFIG of this choice counts, not that of an earlier one.
            record.is_wanted, record.postponed = is_wanted, []
        self._save(record)
        return record.is_wanted

    def postpone(self, is_wanted: bool | None) -> None:
        """Remember the user's choice and $KUBECONFIG, for a service that adds the context later."""
        self.choose(is_wanted)
        self._save(replace(self._load(), postponed=[str(path) for path in files.user_files()]))

    def write_own(self, path: Path, config: ClientConfig, address: str, *, name: str) -> None:
        """Create or update the kubeconfig in the cluster's directory. Entries of other clusters are kept,
        because the user's $KUBECONFIG may point to this file."""
        with files.editing(path) as document:
            document |= entries.with_entries(
                document, kubeconfig_document(config, {name: address}), self._owner
            )
            document[CURRENT] = document.get(CURRENT) or name

    def add(
        self,
        config: ClientConfig,
        address: str,
        *,
        name: str,
        switch: bool = True,
        replaces: Path | None = None,
    ) -> str:
        """Add the context or update it, and return a sentence about that.

        With `switch`, it becomes the current context even if there is one. `replaces` is the directory of a
        cluster whose context is removed in favour of this one.
        """
        paths = [Path(each) for each in self._load().postponed] or files.user_files()
        path = files.file_for_new_entries(paths)
        # kubectl merges the entries of all files by name, so the name must be free in the other files too.
        others = [
            entries.without_entries(files.read(other).document, self._owner)
            for other in paths
            if other != path and os.path.isfile(other)
        ]
        created = [str(each) for each in (path, *path.parents) if not os.path.lexists(each)]
        with files.editing(path) as document:
            if replaces is not None:
                document |= entries.without_entries(document, str(replaces))
            name = entries.own_name(document, self._owner) or entries.free_name(name, [document, *others])
            document |= entries.with_entries(
                document, kubeconfig_document(config, {name: address}), self._owner
            )
            if switch or not any(one.get(CURRENT) for one in (document, *others)):
                document[CURRENT] = name
            record = replace(self._load(), postponed=[])
            record.files = sorted({*record.files, str(path)})
            record.created = sorted({*record.created, *created})
            self._save(record)
        exposed = ", which all users can read: `chmod 600` it" if path.stat().st_mode & stat.S_IROTH else ""
        return f"context {name} is in {path}{exposed}"

    def refresh(self, config: ClientConfig, address: str) -> None:
        """Update the address and certificates wherever the context still is, if the user wants it."""

        def update(_path: Path, document: Document) -> None:
            own = kubeconfig_document(config, {entries.own_name(document, self._owner): address})
            document |= entries.with_credentials(document, own)

        record = self._load()
        if record.is_wanted:
            self._change_all(map(Path, record.files), update)

    def remove(self, *own: Path) -> None:
        """Remove the context wherever it is. `own` are the files that `write_own` wrote. Entries of other
        clusters are kept, in these files too."""
        record = self._load()
        created = [*own, *map(Path, record.created)]

        def remove(path: Path, document: Document) -> None:
            document |= entries.without_entries(document, self._owner)
            if path in created and not path.is_symlink() and entries.is_empty(document):
                document.clear()

        self._change_all([*map(Path, record.files), *own], remove)
        for path in reversed(created):
            if os.path.isdir(path) and not path.is_symlink() and not os.listdir(path):
                path.rmdir()

    def _change_all(self, paths: Iterable[Path], change: Callable[[Path, Document], None]) -> None:
        """Apply `change` to each file that has the context. One file that cannot be used does not keep the
        others from being changed."""
        problems = []
        for path in filter(os.path.exists, paths):
            try:
                with files.editing(path) as document:
                    if entries.own_name(document, self._owner):
                        change(path, document)
            except UsageError as error:
                problems.append(error.message)
        if problems:
            raise UsageError("; ".join(problems))

    def _load(self) -> _Record:
        try:
            return _Record(**json.loads(self.record_file.read_bytes()))
        except FileNotFoundError:
            return _Record()
        except (OSError, ValueError, TypeError) as error:
            raise UsageError(f"cannot read {self.record_file}: remove it ({error})") from error

    def _save(self, record: _Record) -> None:
        with usage_error_from_os(f"cannot write {self.record_file}"):
            self.record_file.parent.mkdir(parents=True, exist_ok=True)
            replace_file(self.record_file, json.dumps(asdict(record)).encode())
