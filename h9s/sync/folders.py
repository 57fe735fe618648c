"""Finds the folders of a commit that have something to deploy. It parses none, so that a commit costs only
the folders that it changes."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from h9s.api.manifests import text_encoding
from h9s.api.stacks.syncs import OPTIONS_FILE
from h9s.compose.files import MAX_BYTES, within_limit
from h9s.errors import InvalidError
from h9s.stacks.installation.search import USUAL_NAME, defines_services, name_in
from h9s.sync.checkout import Checkout
from h9s.sync.options import Options, matches, options_of, read_patterns

MAX_FOLDERS = 500
_TOOLS = {
    "Chart.yaml": "Helm",
    **dict.fromkeys(("kustomization.yaml", "kustomization.yml", "Kustomization"), "Kustomize"),
}
#: Grafana's files have `apiVersion: 1`.
_MANIFEST = re.compile(
    r"""^["']?(apiVersion["']? *: *["']?[a-zA-Z]|kind["']? *: *["']?[A-Z])""", re.MULTILINE
)
_FLOW_MANIFEST = re.compile(r"""[{,]\s*"?apiVersion"? *: *"?(ENC\[|([\w.-]+/)?v[0-9])""")


@dataclass(frozen=True)
class Folder:
    """`path`: as the status and the options name it; that of a file, if the options make this a stack of its
    own."""

    path: str
    directory: Path
    #: The files that lie directly in it.
    files: Sequence[Path] = ()
    options: Options = field(default_factory=Options)
    is_stack: bool = False
    manifests: Sequence[Path] = ()
    #: Compose files that Compose would not read by itself.
    unnamed: Sequence[Path] = ()
    #: Why it is not deployed: on purpose, or because its options are wrong.
    skipped: str = ""
    problem: str = ""

    def fingerprint(self, checkout: Checkout, inputs: Iterable[str]) -> str:
        """Return a hash that changes with its files, with these inputs, and with its options."""
        names = sorted({*inputs, *map(checkout.name, self.files)})
        # Without the defaults, so that an option of a later version changes no hash.
        chosen = sorted(vars(self.options).items() - vars(Options()).items())
        facts = [chosen, self.problem, [(name, checkout.version(name)) for name in names]]
        return hashlib.sha256(ascii(facts).encode()).hexdigest()[:16]


def rough_text(checkout: Checkout, file: Path) -> str:
    """Return the first MiB of a file, good enough to search for ASCII; "" for a link that leads outside or
    nowhere."""
    try:
        return checkout.disk.read(file, MAX_BYTES).replace(b"\0", b"").decode("ascii", "ignore")
    except (InvalidError, OSError):
        return ""


class Search:
    """Raises InvalidError if the options cannot be read, since any folder may depend on them.

    `applied`: the files that were manifests so far. They stay so, whatever a commit has made of their
    content.
    """

    def __init__(self, checkout: Checkout, path: str, namespace: str, applied: Collection[str]) -> None:
        self._checkout, self._namespace, self._applied = checkout, namespace, applied
        self._disk = checkout.disk
        self._top = checkout.root / checkout.resolve(checkout.root / path)
        if not self._disk.is_folder(self._top):
            raise InvalidError(f"the repository has no folder {path}")
        file = self._top / OPTIONS_FILE
        content = within_limit(self._disk.read(file), OPTIONS_FILE) if self._disk.is_file(file) else b""
        self._patterns = read_patterns(text_encoding.decode(content, OPTIONS_FILE))
        self.warnings: list[str] = []
        if not self._patterns and self._top != checkout.root and checkout.version(OPTIONS_FILE):
            self.warnings.append(f"the {OPTIONS_FILE} at the top is ignored: move it to {path}")
        self.folders: list[Folder] = []
        for folder in self._below(self._top):
            self.folders.append(folder)
            if len(self.folders) > MAX_FOLDERS:
                raise InvalidError(
                    f"the repository has more than {MAX_FOLDERS} folders to deploy: split them among syncs "
                    "with --path"
                )
        self.warnings += (
            f"{OPTIONS_FILE}: no folder with a Compose file or manifests matches {pattern}"
            for pattern in self._patterns
            if not any(matches(pattern, each.path) for each in self.folders)
        )

    def _below(self, directory: Path) -> Iterator[Folder]:
        entries = [directory / name for name in self._disk.names(directory)]
        files = [each for each in entries if each.name != OPTIONS_FILE and not self._is_folder(each)]
        folder = self._with_options(Folder(self._path(directory), directory, files))
        tool = next((_TOOLS[each.name] for each in files if each.name in _TOOLS), "")
        if folder.skipped or tool:
            yield replace(folder, skipped=folder.skipped or f"a sync does not run {tool}")
            return
        for each in entries:
            if re.fullmatch(r"\.?h9s\.ya?ml", each.name) and each != self._top / OPTIONS_FILE:
                if (
                    directory == self._top
                    and not self._patterns
                    and "folders" in rough_text(self._checkout, each)
                ):
                    raise InvalidError(f"{each.name} would be ignored: rename it to {OPTIONS_FILE}")
                self.warnings.append(
                    f"{self._path(each)} is ignored: options belong in {OPTIONS_FILE} at the top of the"
                    " sync's path"
                )
        yield from self._classified(folder)
        for each in filter(self._is_folder, entries):
            if each.name[0] == "." or each.name == "node_modules":
                continue
            if self._disk.is_link(each) or not self._disk.names(each) or not each.name.isprintable():
                why = "a sync does not look into links, submodules, or folders with unprintable names"
                yield Folder(self._path(each).encode(errors="replace").decode(), each, skipped=why)
            else:
                # The wrong option may be a mistyped `ignore`.
                yield from (replace(it, problem=it.problem or folder.problem) for it in self._below(each))

    def _classified(self, folder: Folder) -> Iterator[Folder]:
        manifests, unnamed, is_stack = [], [], bool(folder.options.compose_file)
        for file in folder.files:
            if file.suffix not in (".yaml", ".yml", ".json") or file.name[0] == ".":
                continue
            text = rough_text(self._checkout, file)
            if (path := self._path(file)) in self._patterns:
                own = self._with_options(Folder(path, folder.directory, [file], is_stack=True))
                name = own.options.name or ("" if re.search(r"(?m)^name:", text) else name_in(file))
                yield replace(
                    own,
                    options=replace(
                        own.options, name=name, compose_file=own.options.compose_file or (file.name,)
                    ),
                )
            elif USUAL_NAME.fullmatch(file.name):
                is_stack = True
            elif (
                _is_manifest(text)
                or self._checkout.name(file) in self._applied
                or (self._disk.is_link(file) and not text)
            ):
                manifests.append(file)
            elif defines_services(text):
                unnamed.append(file)
        if is_stack or manifests or (folder.problem and folder.path in self._patterns):
            yield replace(folder, is_stack=is_stack, manifests=manifests)
        elif unnamed:
            advice = f"list it under `compose-file` in {OPTIONS_FILE}"
            yield replace(
                folder,
                unnamed=unnamed,
                skipped=f"Compose does not read {unnamed[0].name} automatically: {advice}",
            )

    def _with_options(self, folder: Folder) -> Folder:
        try:
            options = options_of(folder.path, self._patterns)
        except InvalidError as error:
            return replace(folder, problem=error.message)
        options = replace(options, namespace=options.namespace or self._namespace)
        return replace(folder, options=options, skipped=f"{OPTIONS_FILE} says to ignore it" * options.ignore)

    def _is_folder(self, path: Path) -> bool:
        """What a link to the outside leads to is not even looked at."""
        try:
            return self._disk.is_folder(path)
        except InvalidError:
            return False

    def _path(self, path: Path) -> str:
        return os.path.relpath(path, self._top)


def _is_manifest(text: str) -> bool:
    return bool(_MANIFEST.search(text) or (re.search(r"(?m)^\{", text) and _FLOW_MANIFEST.search(text)))
