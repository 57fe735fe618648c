"""Reads the files of a project, with all that they extend and include."""

from __future__ import annotations

import copy
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from h9s.api.manifests import text_encoding, yaml_text
from h9s.compose.files import MAX_BYTES, admitted, disk, read_text, shown, within_limit
from h9s.compose.project import SECTIONS, UPDATE_KEY, KeyPath, Model, Places
from h9s.compose.reading import schema
from h9s.compose.reading.document import Document, read_documents
from h9s.compose.reading.env_files import read_env_file
from h9s.compose.reading.included_variables import IncludedEnvFiles
from h9s.compose.reading.long_syntax import LongSyntax
from h9s.compose.reading.merge import merge
from h9s.compose.reading.short_syntax import boolean, listed
from h9s.compose.reading.variables import PROJECT_NAME, Variables
from h9s.errors import InvalidError
from h9s.syntax.suggestions import suggestion

#: The name of a file that stands for standard input.
STDIN = "-"
_MAX_FILES = 1000
#: How long a chain of `extends` may be.
_MAX_EXTENDS = 50
#: How long a chain of `include` may be.
_MAX_INCLUDES = 100
_MAX_SERVICES = 500
#: How much `extends` may copy in all, in characters.
_MAX_INHERITED = 4 * MAX_BYTES


def _source(file: str) -> str:
    return "standard input" if file == STDIN else shown(file)


def _check_size(model: Model, document: Document) -> None:
    if isinstance(services := model.get("services"), dict) and len(services) > _MAX_SERVICES:
        raise document.places.error(("services",), f"a project can have at most {_MAX_SERVICES} services")


class Loader:
    """One reading of a project, with the files that it extends and includes."""

    def __init__(self, profiles: set[str], stdin: bytes, warnings: list[str]) -> None:
        self.places = Places()
        self.profiles = profiles
        self.stdin = stdin
        self.warnings = warnings
        #: The real paths of the files that were included, and of those whose services were extended.
        self.included: set[str] = set()
        self.extended: set[str] = set()
        #: Messages about invisible characters, which are the likely cause of any error.
        self.stray_characters: list[str] = []
        #: Whether any file mentions COMPOSE_PROJECT_NAME.
        self.uses_name = False
        #: By service and path, the variables that an `env_file` sees: those of the project that names it.
        self._scopes: dict[tuple[str, str], Variables] = {}
        self.included_env_files = IncludedEnvFiles()
        #: The variables that an `env_file` uses, and that have no value.
        self.unset_in_env_files: set[str] = set()
        #: How many files or documents have been read, and how many characters `extends` has copied. Both are
        #: limited.
        self._files = 0
        self._inherited = 0
        #: The documents that were used, each with the path of the part that was used. `()` is the whole
        #: document.
        self._used: list[tuple[Document, KeyPath]] = []
        #: The documents of extended files, by the file and its variables.
        self._extended_documents: dict[object, list[Document]] = {}
        #: The included projects, by their files, folder and variables.
        self._projects: dict[object, Model] = {}

    def is_active(self, service: Model) -> bool:
        wanted = service.get("profiles")
        return not wanted or "*" in self.profiles or not self.profiles.isdisjoint(wanted)

    def unset(self, inactive: Mapping[str, Model]) -> Iterator[tuple[str, KeyPath, Places]]:
        """Yield each use of a variable without a value, except in `inactive` services."""
        for document, part in self._used:
            for name, path in document.unset:
                is_inactive = len(path) > 1 and path[0] == "services" and path[1] in inactive
                if path[: len(part)] == part and not is_inactive:
                    yield name, path, document.places

    def unset_variables(self, inactive: Mapping[str, Model]) -> list[str]:
        """Return one warning about all variables without a value, or an empty list if there are none."""
        first = ""
        # For each variable, the services or other entries that use it.
        users: dict[str, dict[str, None]] = {}
        for name, path, places in self.unset(inactive):
            first = first or places.describe(path, "")
            users.setdefault(name, {})[".".join(map(str, path[:2])).removeprefix("services.")] = None
        named = ", ".join(f"{name} ({', '.join(each)})" for name, each in users.items())
        return [f"{first}: variables that are not set are treated as empty: {named}"] if users else []

    def project(
        self, files: Sequence[str], directory: Path, variables: Variables, parents: tuple[str, ...]
    ) -> Model:
        """Read and merge the files of one project. `parents` are the files that have included these."""
        model: Model = {}
        for file in files:
            chain = (*parents, disk().real_path(file))
            self.included.update(chain[1:])
            if chain[-1] in parents:
                raise InvalidError(f"the files include each other: {' -> '.join(map(shown, chain))}")
            for document in self._documents(file, variables):
                self._used.append((document, ()))
                self._rewrite(document, directory, variables)
                # Merging moves the entries of lists, so their places no longer hold.
                places = document.places.items()
                self.places |= {p: at for p, at in places if not any(isinstance(key, int) for key in p)}
                self._include(document, directory, variables, chain)
                services = document.model.get("services", {})
                for name in services:
                    services[name] = self._service(document, name, chain[-1], directory, variables, ())
                model = merge(model, document.model, document.replaced)
                _check_size(model, document)
        if not self._used:
            raise InvalidError(f"{_source(files[0])} is empty")
        for section in SECTIONS:
            model.setdefault(section, {})
        for name, service in model["services"].items():
            if "build" in service:
                service["build"].setdefault("context", str(directory))
            for entry in service.get("env_file", ()):
                self._scopes.setdefault((name, entry["path"]), variables)
        return model

    def read_files_of(self, services: Mapping[str, Model]) -> None:
        """Read the files of variables and labels that are left after all merging."""
        for name, service in services.items():
            if self.is_active(service):
                self._complete(name, service)

    def _documents(self, file: str, variables: Variables) -> list[Document]:
        source = _source(file)
        if file == STDIN:
            text = text_encoding.decode(within_limit(self.stdin, source), source)
        else:
            text = read_text(file)
        self.stray_characters += filter(None, [yaml_text.stray_problem(text, source)])
        self.uses_name |= PROJECT_NAME in text
        documents = read_documents(text, source, variables, self.warnings.append)
        self._count_files(len(documents) or 1)
        return documents

    def _rewrite(self, document: Document, directory: Path, variables: Variables) -> None:
        """Check the document, and give it the long syntax."""
        # It is obsolete, and often written as a number.
        document.model.pop("version", None)
        _check_size(document.model, document)
        schema.check(document.model, document.places)
        self.warnings += LongSyntax(directory, variables, document.places).rewrite(document.model)

    def _bases(self, file: Path, wanted: str, variables: Variables) -> Document:
        """Return the services of an extended file. Only `wanted` and what it extends there must be valid."""
        if (key := (str(file), variables.key)) not in self._extended_documents:
            self._extended_documents[key] = self._documents(str(file), variables)
        whole = Document({"services": {}}, Places({(): shown(file)}))
        for document in self._extended_documents[key]:
            if not isinstance(services := document.model.get("services"), dict):
                continue
            found, name = dict[str, Model](), wanted
            # Follow `extends` within this file. The loop ends at a service that extends nothing, or one in
            # another file.
            while name in services and name not in found:
                part = Document({"services": {name: copy.deepcopy(services[name])}}, document.places)
                self._rewrite(part, file.parent, variables)
                found |= part.model["services"]
                extends = found[name].get("extends", {})
                name = name if "file" in extends else extends.get("service", name)
            # The other services stay as empty entries, so that an error can suggest their names.
            named = {each: found.get(each, {}) for each in services}
            whole = replace(document, model=merge(whole.model, {"services": named}, document.replaced))
        return whole

    def _service(
        self,
        document: Document,
        name: str,
        file: str,
        directory: Path,
        variables: Variables,
        chain: tuple[tuple[str, str], ...],
    ) -> Model:
        """Return the service on top of the one that it extends.

        `chain` has the file and name of each service that extends this one, directly or through others.
        """
        service: Model = dict(document.model["services"][name])
        if (extends := service.pop("extends", None)) is None:
            return service
        path = ("services", name, "extends")
        if len(chain) > _MAX_EXTENDS:
            raise document.places.error(path, f"nested too deeply: the limit is {_MAX_EXTENDS} levels")
        if (file, name) in chain:
            names = " -> ".join([*(each for _, each in chain), name])
            raise document.places.error(path, f"the services extend each other in a cycle: {names}")
        chain = (*chain, (file, name))
        other, wanted = document, extends["service"]
        if "file" in extends:
            named = Path(admitted(directory / extends["file"]))
            file, directory = disk().real_path(named), named.parent
            if not disk().exists(named):
                raise document.places.error(path, f"the file {shown(named)} does not exist")
            other = self._bases(named, wanted, variables)
            self.extended.add(file)
            if self.is_active(service):
                self._used.append((other, ("services", wanted)))
        if wanted not in (offered := other.model.get("services", {})):
            text = f"{other.places[()]} has no service {wanted!r}{suggestion(wanted, offered)}"
            raise document.places.error(path, text)
        base = self._service(other, wanted, file, directory, variables, chain)
        self._inherited += len(repr(base))
        if self._inherited > _MAX_INHERITED:
            raise document.places.error(path, "the services inherit more than 4 MiB in total")
        return merge(base, service, document.replaced, path[:2])

    def _include(
        self, document: Document, directory: Path, variables: Variables, chain: tuple[str, ...]
    ) -> None:
        """Add the projects that the document includes to its model.

        Its own entries go on top of theirs, and those of an earlier include on top of a later one's.
        """
        included: Model = {}
        for index, entry in enumerate(document.model.pop("include", ())):
            if len(chain) > _MAX_INCLUDES:
                text = f"nested too deeply: the limit is {_MAX_INCLUDES} levels"
                raise document.places.error(("include",), text)
            long = {"path": entry} if isinstance(entry, str) else entry
            files = [admitted(directory / path) for path in listed(long.get("path", []))]
            if remote := [path for path in listed(long.get("path", [])) if re.match(r"\w+://|git@", path)]:
                raise document.places.error(
                    ("include", index), f"h9s reads only local files: download {remote[0]}"
                )
            if missing := [file for file in files if not disk().exists(file)]:
                raise document.places.error(
                    ("include", index), f"the file {shown(missing[0])} does not exist"
                )
            if not files:
                self.warnings.append(document.places.describe(("include", index), "ignored: it has no path"))
                continue
            folder = Path(os.path.normpath(directory / long.get("project_directory", Path(files[0]).parent)))
            env_files = [directory / path for path in listed(long.get("env_file", []))]
            own = self.included_env_files.read(variables, env_files, folder, self.warnings.append)
            for section, entries in self._included_project(files, folder, own, chain).items():
                for name, value in entries.items():
                    known = included.setdefault(section, {})
                    known[name] = merge(value, known.get(name, {}), (), (section, name))
        if included:
            document.model = merge(included, document.model, document.replaced)

    def _included_project(
        self, files: Sequence[str], folder: Path, variables: Variables, chain: tuple[str, ...]
    ) -> Model:
        """Return the sections of an included project, which the caller must not change.

        The result is cached. Otherwise, if every file included the next one twice, the work would double
        with each level.
        """
        key = (tuple(files), folder, variables.key)
        if key in self._projects:
            self._count_files(len(files))
        else:
            model = self.project(files, folder, variables, chain)
            if UPDATE_KEY in model:
                self.warnings.append(
                    f"{shown(files[0])}: {UPDATE_KEY} is ignored in an included file: move it to the file"
                    " that includes this one"
                )
            self._projects[key] = {each: model[each] for each in (*SECTIONS, "jobs") if each in model}
        return self._projects[key]

    def _count_files(self, more: int) -> None:
        self._files += more
        if self._files > _MAX_FILES:
            raise InvalidError(f"the project has more than {_MAX_FILES} files or YAML documents")

    def _complete(self, name: str, service: Model) -> None:
        """Replace a service's `env_file` and `label_file` with the variables and labels in those files."""
        # `key` is the key whose files are being read. An error is reported at that key.
        key = "env_file"
        try:
            found: dict[str, str] = {}
            given = {n: value for n, value in service.get("environment", {}).items() if value is not None}
            for entry in service.pop(key, ()):
                if boolean(entry.get("required")) is not False or disk().exists(entry["path"]):
                    raw = entry.get("format") == "raw"
                    known = self._scopes[name, entry["path"]].with_defaults(given)
                    found |= read_env_file(
                        entry["path"],
                        known,
                        self.warnings.append,
                        raw=raw,
                        earlier=found,
                        on_unset=self.unset_in_env_files.add,
                    )
            if found:
                service["file_variables"] = found
            key = "label_file"
            labels: dict[str, str] = {}
            for path in service.pop(key, ()):
                labels |= read_env_file(path, labels, self.warnings.append, earlier={})
            if labels:
                service["labels"] = labels | service.get("labels", {})
        except InvalidError as error:
            raise self.places.error(("services", name, key), error.message) from error
