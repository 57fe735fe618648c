"""Finds the folders of a commit that have something to deploy.

- A folder is a stack if it has a Compose file of a usual name, or the option `compose-file`. Otherwise its
  manifests are applied. A file that has an entry in the options is a stack of its own.
- A folder that the options ignore, or that is for Helm or Kustomize, is skipped with all that is below it.
- Hidden folders and `node_modules` are passed over in silence.
- Wrong options fail a folder and all below it, because the wrong one may be a mistyped `ignore`.

Files are recognized by patterns and are not parsed, so that a commit costs only the folders that it changes.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from h9s.api.manifests import text_encoding
from h9s.api.stacks.syncs import OPTIONS_FILE
from h9s.compose.files import within_limit
from h9s.errors import InvalidError
from h9s.stacks.installation.search import USUAL_NAME, defines_services, name_in
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.folders import Folder
from h9s.sync.unprivileged.reading.options import matches, options_of, read_patterns

MAX_FOLDERS = 500
#: The files that mark the folders of other tools.
_TOOLS = {
    "Chart.yaml": "Helm",
    "kustomization.yaml": "Kustomize",
    "kustomization.yml": "Kustomize",
    "Kustomization": "Kustomize",
}
#: The value of `apiVersion` must begin with a letter, because Grafana's files have `apiVersion: 1`.
_MANIFEST = re.compile(
    r"""^["']?(apiVersion["']? *: *["']?[a-zA-Z]|kind["']? *: *["']?[A-Z])""", re.MULTILINE
)
_FLOW_MANIFEST = re.compile(r"""[{,]\s*"?apiVersion"? *: *"?(ENC\[|([\w.-]+/)?v[0-9])""")
_LIKE_OPTIONS_FILE = re.compile(r"\.?h9s\.ya?ml")


class Found(NamedTuple):
    """The folders in the order of the repository, and warnings about the options."""

    folders: list[Folder]
    warnings: list[str]


def find_folders(checkout: Checkout, path: str, namespace: str, applied: Collection[str]) -> Found:
    """Search below the sync's `path`. `namespace` is for the folders whose options name none.

    `applied` has the names of the files that were manifests so far. They stay so, whatever a commit has made
    of their content. Raises InvalidError if the options cannot be read, since any folder may depend on them.
    """
    top = checkout.root / checkout.resolve(checkout.root / path)
    if not checkout.disk.is_folder(top):
        raise InvalidError(f"the repository has no folder {path}")
    patterns = _read_options_file(checkout, top)
    search = _Search(checkout, top, patterns, namespace, applied)
    if not patterns and top != checkout.root and checkout.version(OPTIONS_FILE):
        search.warnings.append(f"the {OPTIONS_FILE} at the top is ignored: move it to {path}")

    folders = []
    for folder in search.folders_from(top):
        folders.append(folder)
        if len(folders) > MAX_FOLDERS:
            raise InvalidError(
                f"the repository has more than {MAX_FOLDERS} folders to deploy: split them among syncs "
                "with --path"
            )
    for pattern in patterns:
        if not any(matches(pattern, folder.path) for folder in folders):
            search.warnings.append(
                f"{OPTIONS_FILE}: no folder with a Compose file or manifests matches {pattern}"
            )
    return Found(folders, search.warnings)


def _read_options_file(checkout: Checkout, top: Path) -> dict[str, Any]:
    file = top / OPTIONS_FILE
    if not checkout.disk.is_file(file):
        return {}
    content = within_limit(checkout.disk.read(file), OPTIONS_FILE)
    return read_patterns(text_encoding.decode(content, OPTIONS_FILE))


class _Search:
    """Walks through the directories at and below `top`."""

    def __init__(
        self,
        checkout: Checkout,
        top: Path,
        patterns: dict[str, Any],
        namespace: str,
        applied: Collection[str],
    ) -> None:
        self._checkout = checkout
        self._disk = checkout.disk
        self._top = top
        self._patterns = patterns
        self._namespace = namespace
        self._applied = applied
        self.warnings: list[str] = []

    def folders_from(self, directory: Path) -> Iterator[Folder]:
        """Yield the folders of this directory, and then those below it."""
        entries = [directory / name for name in self._disk.names(directory)]
        files, subdirectories = [], []
        for entry in entries:
            if self._is_directory(entry):
                subdirectories.append(entry)
            elif entry.name != OPTIONS_FILE:
                files.append(entry)

        folder = self._with_options(Folder(self._path(directory), directory, files))
        if reason := folder.skip_reason or _why_for_another_tool(files):
            yield replace(folder, skip_reason=reason)
            return
        self._check_for_misplaced_options(entries)
        yield from self._classified(folder)
        for subdirectory in subdirectories:
            yield from self._folders_below(folder, subdirectory)

    def _folders_below(self, parent: Folder, directory: Path) -> Iterator[Folder]:
        name = directory.name
        if name.startswith(".") or name == "node_modules":
            return
        # Git has no empty folders, so an empty one is a submodule.
        if self._disk.is_link(directory) or not self._disk.names(directory) or not name.isprintable():
            reason = "a sync does not look into links, submodules, or folders with unprintable names"
            path = self._path(directory).encode(errors="replace").decode()
            yield Folder(path, directory, skip_reason=reason)
            return
        for folder in self.folders_from(directory):
            yield replace(folder, options_error=folder.options_error or parent.options_error)

    def _check_for_misplaced_options(self, entries: Sequence[Path]) -> None:
        """Warn of a file of options that is not read. Raise InvalidError if it was meant to be the one."""
        for file in entries:
            if not _LIKE_OPTIONS_FILE.fullmatch(file.name) or file == self._top / OPTIONS_FILE:
                continue
            is_the_only_one = file.parent == self._top and not self._patterns
            if is_the_only_one and "folders" in self._checkout.rough_text(file):
                raise InvalidError(f"{file.name} would be ignored: rename it to {OPTIONS_FILE}")
            self.warnings.append(
                f"{self._path(file)} is ignored: options belong in {OPTIONS_FILE} at the top of the sync's"
                " path"
            )

    def _classified(self, folder: Folder) -> Iterator[Folder]:
        """Yield the directory's files that are stacks of their own, and itself if it has anything else."""
        is_stack = bool(folder.options.compose_file)
        manifests, other_compose_files = [], []
        for file in folder.files:
            if file.suffix not in (".yaml", ".yml", ".json") or file.name.startswith("."):
                continue
            if self._path(file) in self._patterns:
                yield self._stack_of_one_file(file)
            elif USUAL_NAME.fullmatch(file.name):
                is_stack = True
            else:
                text = self._checkout.rough_text(file)
                if self._is_manifest(file, text):
                    manifests.append(file)
                elif defines_services(text):
                    other_compose_files.append(file)

        # The wrong option may be the `compose-file` that would have made it a stack.
        has_wrong_entry = folder.options_error and folder.path in self._patterns
        if is_stack or manifests or has_wrong_entry:
            yield replace(folder, is_stack=is_stack, manifests=manifests)
        elif other_compose_files:
            reason = (
                f"Compose does not read {other_compose_files[0].name} automatically: list it under"
                f" `compose-file` in {OPTIONS_FILE}"
            )
            yield replace(folder, other_compose_files=other_compose_files, skip_reason=reason)

    def _stack_of_one_file(self, file: Path) -> Folder:
        """Return the stack of a file. Unless it has a `name`, it is named after the file."""
        folder = self._with_options(Folder(self._path(file), file.parent, [file], is_stack=True))
        options = folder.options
        if not options.name and not re.search(r"(?m)^name:", self._checkout.rough_text(file)):
            options = replace(options, name=name_in(file))
        if not options.compose_file:
            options = replace(options, compose_file=(file.name,))
        return replace(folder, options=options)

    def _is_manifest(self, file: Path, text: str) -> bool:
        """Return whether a file is to be applied.

        A spoiled manifest or a broken link counts too. Then its folder fails, and its objects are not pruned.
        """
        if self._checkout.name(file) in self._applied or (not text and self._disk.is_link(file)):
            return True
        if _MANIFEST.search(text):
            return True
        return bool(re.search(r"(?m)^\{", text) and _FLOW_MANIFEST.search(text))

    def _with_options(self, folder: Folder) -> Folder:
        try:
            options = options_of(folder.path, self._patterns)
        except InvalidError as error:
            return replace(folder, options_error=error.message)
        options = replace(options, namespace=options.namespace or self._namespace)
        reason = f"{OPTIONS_FILE} says to ignore it" if options.ignore else ""
        return replace(folder, options=options, skip_reason=reason)

    def _is_directory(self, path: Path) -> bool:
        """A link to the outside counts as a file, because what it leads to is not even looked at."""
        try:
            return self._disk.is_folder(path)
        except InvalidError:
            return False

    def _path(self, path: Path) -> str:
        return os.path.relpath(path, self._top)


def _why_for_another_tool(files: Sequence[Path]) -> str:
    for file in files:
        if file.name in _TOOLS:
            return f"a sync does not run {_TOOLS[file.name]}"
    return ""
