"""Compares the contents of two revisions, or of a revision and the files here, for `stack diff`.

What depends on the machine is no difference: the project's folder, the content of data folders, and the
permissions other than that to execute. Neither is another name for a Compose file.
"""

from __future__ import annotations

import copy
import difflib
import io
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from h9s._pb.docker_view_pb2 import StackOptions
from h9s._pb.stack_history_pb2 import RevisionContent, RevisionService, StackRevision, StoredFile
from h9s.api.stacks.syncs import SOPS_MARK
from h9s.cli.stacks.stored_files import is_confidential, ordered_paths, shown_name, shown_text, text_of
from h9s.compose import Project
from h9s.compose.reading.env_files import quoted
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks.deploying.converting import convert_stack
from h9s.stacks.deploying.existing import deployed_of, read_claims
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, read_members
from h9s.stacks.proxies import assumed_surroundings, read_surroundings

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class Side:
    """One of the two things that are compared."""

    content: RevisionContent
    #: None for the files here.
    revision: StackRevision | None = None

    @property
    def title(self) -> str:
        """Its name in the headers of a diff."""
        return f"revision-{self.revision.number}" if self.revision else "here"


async def content_here(
    client: Client, stack: Stack, project: Project, last: StackRevision
) -> RevisionContent:
    """Return what a deploy of the project would store. This only reads.

    The conversion must know the stack's claims: a data folder that one has replaced need not exist here.
    """
    workloads = [it for it in await read_members(client, stack, WORKLOAD_KINDS) if isinstance(it, Workload)]
    try:
        surroundings = await read_surroundings(client, stack, StackOptions())
    except (ForbiddenError, RefusedError):
        surroundings = assumed_surroundings(last.options)
    deployed = deployed_of(stack, await read_claims(client, stack), workloads, surroundings)
    # A deploy would refuse to unmount a volume unasked, but a diff has to show that change.
    return convert_stack(stack, project, replace(deployed, unmounts=True)).content


def without_unknowns(stored: Side, here: RevisionContent) -> tuple[RevisionContent, list[str]]:
    """Return the content here with the stored values for what a checkout cannot tell, and the names of that.

    Only a sync can decrypt variables. And the fingerprint of a large folder depends on the times of its
    files, which differ in each checkout.
    """
    result, unknown = copy.deepcopy(here), []
    for name, variable in stored.content.variables.items():
        if variable.encrypted and name in here.variables and SOPS_MARK.encode() in here.variables[name].value:
            result.variables[name].CopyFrom(variable)
            unknown.append(name)
    if stored.revision is not None and stored.revision.HasField("git"):
        copies_here = _copies(here)
        for path, fingerprint in _copies(stored.content).items():
            if copies_here.get(path, fingerprint) != fingerprint:
                result.left_out[path].fingerprint = fingerprint
                unknown.append(path)
    return result, sorted(unknown)


def stack_diff(old: Side, new: Side, *, show_values: bool) -> str:
    """Return a unified diff that is safe to print, or "" if nothing differs."""
    pairs = _paired_paths(old.content, new.content)
    parts = [_file_diff(old, before, new, after, show_values=show_values) for before, after in pairs]

    renamed = dict(pairs)
    if [renamed.get(path) for path in old.content.compose_files] != list(new.content.compose_files):
        parts.append(
            _list_diff("Compose files", old, new, old.content.compose_files, new.content.compose_files)
        )
    parts.append(_list_diff("variables", old, new, *_variable_lines(old, new, show_values=show_values)))
    parts.append(_list_diff("profiles", old, new, old.content.profiles, new.content.profiles))
    copies = [_lines_of(_copies(side.content)) for side in (old, new)]
    parts.append(_list_diff("checksums of large read-only folders", old, new, *copies))
    if old.revision is not None and new.revision is not None:
        parts.append(_list_diff("images", old, new, *_image_lines(old.revision, new.revision)))
        options = [_option_lines(each.options) for each in (old.revision, new.revision)]
        parts.append(_list_diff("options", old, new, *options))
    return shown_text("".join(parts))


def _paired_paths(old: RevisionContent, new: RevisionContent) -> list[tuple[str, str]]:
    """Return each file's old and new path. Compose files that only one side has are paired by position."""
    renamed = {
        before: after
        for before, after in zip(old.compose_files, new.compose_files, strict=False)
        if before not in new.files and after not in old.files
    }
    pairs = [(path, renamed.get(path, path)) for path in ordered_paths(old)]
    paired = {after for _, after in pairs}
    return pairs + [(path, path) for path in ordered_paths(new) if path not in paired]


def _file_diff(old: Side, old_path: str, new: Side, new_path: str, *, show_values: bool) -> str:
    before, after = old.content.files.get(old_path), new.content.files.get(new_path)
    old_name = "/dev/null" if before is None else f"{old.title}/{shown_name(old_path)}"
    new_name = "/dev/null" if after is None else f"{new.title}/{shown_name(new_path)}"

    mode_line = ""
    if before is not None and after is not None:
        if _is_executable(before) != _is_executable(after) and new_path not in new.content.compose_files:
            mode_line = f"File {new_name} is {'now' if _is_executable(after) else 'no longer'} executable\n"
        if before.content == after.content:
            return mode_line

    old_text, new_text = (text_of(b"" if each is None else each.content) for each in (before, after))
    if old_text is None or new_text is None:
        return f"{mode_line}Binary files {old_name} and {new_name} differ\n"
    if not show_values and (is_confidential(old_path, old.content) or is_confidential(new_path, new.content)):
        return f"{mode_line}Files {old_name} and {new_name} differ: --show-values shows how\n"
    # Equal texts are left if an empty file was added, or only the encoding differs.
    lines = _unified(_split(old_text), _split(new_text), old_name, new_name, context=3)
    return mode_line + (lines or f"Files {old_name} and {new_name} differ\n")


def _is_executable(file: StoredFile) -> bool:
    return bool(file.mode & 0o100)


def _split(text: str) -> list[str]:
    """Split only at line feeds, as `diff` does. `str.splitlines` knows further line ends."""
    return io.StringIO(text, newline="\n").readlines()


def _unified(before: Sequence[str], after: Sequence[str], old_name: str, new_name: str, context: int) -> str:
    lines = difflib.unified_diff(before, after, old_name, new_name, n=context)
    return "".join(
        line if line.endswith("\n") else f"{line}\n\\ No newline at end of file\n" for line in lines
    )


def _list_diff(subject: str, old: Side, new: Side, before: Sequence[str], after: Sequence[str]) -> str:
    """Return the diff of something that is not a file, and so has no line numbers."""
    lines = []
    for tag, old_start, old_end, new_start, new_end in difflib.SequenceMatcher(
        None, before, after
    ).get_opcodes():
        if tag != "equal":
            lines += [f"-{shown_name(each)}\n" for each in before[old_start:old_end]]
            lines += [f"+{shown_name(each)}\n" for each in after[new_start:new_end]]
    return f"--- {subject} ({old.title})\n+++ {subject} ({new.title})\n{''.join(lines)}" if lines else ""


def _variable_lines(old: Side, new: Side, *, show_values: bool) -> tuple[list[str], list[str]]:
    """Return the old and the new lines of the variables that differ."""
    before, after = _values(old.content), _values(new.content)

    def lines(own: Mapping[str, bytes], other: Mapping[str, bytes], word: str) -> Iterator[str]:
        for name, value in sorted(own.items()):
            if other.get(name) == value:
                continue
            if show_values:
                yield f"{name}={quoted(value.decode(errors='backslashreplace'))}"
            else:
                yield f"{name} ({word} value)" if name in other else name

    return list(lines(before, after, "old")), list(lines(after, before, "new"))


def _values(content: RevisionContent) -> dict[str, bytes]:
    # PWD only says where the project was.
    return {name: variable.value for name, variable in content.variables.items() if name != "PWD"}


def _copies(content: RevisionContent) -> dict[str, str]:
    """Return the fingerprint of each read-only folder that is too large to be stored."""
    return {path: each.fingerprint for path, each in content.left_out.items() if each.fingerprint}


def _lines_of(values: Mapping[str, str]) -> list[str]:
    return [f"{name}: {value}" for name, value in sorted(values.items())]


def _image_lines(old: StackRevision, new: StackRevision) -> tuple[list[str], list[str]]:
    before = {name: each.image for name, each in old.services.items()}
    after = {name: each.image for name, each in new.services.items()}
    for name in before.keys() & after.keys():
        if before[name] == after[name]:
            old_version, new_version = _versions(old.services[name], new.services[name])
            before[name] += old_version
            after[name] += new_version
    return _lines_of(before), _lines_of(after)


def _versions(old: RevisionService, new: RevisionService) -> tuple[str, str]:
    """Return the suffixes that tell two images of the same name apart. They are equal for the same image."""
    if old.digest and new.digest:
        return f"@{old.digest}", f"@{new.digest}"
    return "", "" if old.new_image_at == new.new_image_at else " (another version)"


def _option_lines(options: StackOptions) -> list[str]:
    flags = {
        "--copy-files": options.copied_files,
        "--docker-socket": options.docker_socket,
        "--harmless-middlewares": options.harmless_middlewares,
        "--prefer-node": options.preferred_node,
        "--routing": options.routing,
        "--share-networks": options.shared_networks,
    }
    return [f"{flag} {value}" for flag, value in flags.items() if value]
