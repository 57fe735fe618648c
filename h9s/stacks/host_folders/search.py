"""Rules 5 and 6: looks for the files of a folder whose node no home decides. Pure.

For a folder that is written, the search takes these steps among the nodes that the placement allows:

1. It refuses if a writer has lost its home and none of the nodes has files, unless the user accepts that.
2. It refuses if there is a choice of nodes, and one that may have the files does not answer.
3. If none has files, the folder starts empty.
4. It refuses if the files are only where the services cannot mount their other volumes.
5. It refuses if several nodes have files, each its own.
6. Otherwise the folder is where the files are.

The same steps serve readers that must have a node, because they were tied before or have to stay apart.

Otherwise a folder that is only read may well be on each machine, as configuration often is. It is tied only
if all allowed nodes have answered, and just one machine has files. In doubt, the deploy warns and goes on.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from h9s.api.volumes import host_folders, storage
from h9s.api.volumes.host_folders import EMPTY, FILLED, UNKNOWN
from h9s.errors import RefusedError
from h9s.stacks.data import ADVICE
from h9s.stacks.host_folders.folders import Folder
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.host_folders.services import Service
from h9s.stacks.host_folders.wording import choose_the_machine, listed


@dataclass(frozen=True)
class _Findings:
    """What the nodes have of one folder, for the services that it is looked for."""

    path: str
    #: The name of the first service, which messages speak of.
    service: str
    #: All paths of the services in the folder.
    mounted_paths: set[str]
    #: The paths whose files count: the written ones, or all if none is written.
    deciding_paths: set[str]
    #: The nodes that the placement allows.
    allowed: set[str]
    #: The allowed nodes that can also mount the other volumes of the services.
    usable: set[str]
    #: The nodes that have files, whether they are allowed or not.
    filled: set[str]


@dataclass(frozen=True)
class Search:
    """Finds the nodes that will do for a folder."""

    nodes: Nodes
    #: Whether the user accepts that a writer goes to a node without its files.
    may_lose: bool
    warn: Callable[[str], None]

    def for_tie(self, folder: Folder, services: Sequence[Service], *, is_moving: bool) -> set[str]:
        """Return the nodes on which these services may have the folder. Raises RefusedError.

        `is_moving` says that a writer among them has lost its home. The result is empty only if the
        placement allows no node.
        """
        findings = self._look(folder, services)
        if is_moving and not self.may_lose:
            self._refuse_loss(findings)
        self._refuse_silent_nodes(findings)
        if not findings.filled & findings.allowed:
            return self._nodes_for_empty_start(findings)
        self._refuse_distant_volumes(findings)
        self._refuse_several_copies(findings)
        return findings.filled & findings.usable

    def _look(self, folder: Folder, services: Sequence[Service]) -> _Findings:
        mounted_paths = folder.paths_mounted_by(services)
        deciding_paths = folder.paths_written_by(services) or mounted_paths
        filled = self.nodes.having(FILLED, deciding_paths)
        if not filled:
            # Nothing has been written yet. Files that are only read decide if just one machine has them.
            with_files_to_read = self.nodes.having(FILLED, mounted_paths)
            if self.nodes.see_same_folders(with_files_to_read, mounted_paths):
                filled = with_files_to_read
        candidates = self.nodes.candidates(services)
        return _Findings(
            path=folder.path,
            service=services[0].name,
            mounted_paths=mounted_paths,
            deciding_paths=deciding_paths,
            allowed=candidates.nodes,
            usable=candidates.nodes & self.nodes.reachable(candidates.services),
            filled=filled,
        )

    def _refuse_loss(self, findings: _Findings) -> None:
        if not findings.filled & findings.allowed:
            raise RefusedError(
                f"service {findings.service} would lose the files in {findings.path}: its machine is gone or"
                " no longer allowed, and no machine that it may run on has any. Copy them there, restore them"
                f" from a backup, or move them with `howbectl volume move`; or {ADVICE}"
            )

    def _refuse_silent_nodes(self, findings: _Findings) -> None:
        if len(findings.allowed) <= 1:
            return
        silent = self.nodes.having(UNKNOWN, findings.deciding_paths) & findings.allowed
        if findings.filled & findings.usable:
            # There are files beside the other volumes, so a node without these volumes does not matter.
            silent &= findings.usable
        if silent:
            cause = self.nodes.why_unknown(min(silent), findings.deciding_paths)
            raise RefusedError(
                f"cannot tell which machine has {findings.path}: {cause}. Deploy again when that is mended,"
                f" or {choose_the_machine()}"
            )

    def _nodes_for_empty_start(self, findings: _Findings) -> set[str]:
        if findings.filled:
            self.warn(
                f"{findings.path} has files on {listed(findings.filled)}, where the placement does not let"
                f" service {findings.service} run: it starts without them"
            )
        # Somebody may have prepared an empty folder, with the owner that the service needs.
        prepared = findings.usable & self.nodes.having(EMPTY, findings.deciding_paths)
        return prepared or findings.usable or findings.allowed

    def _refuse_distant_volumes(self, findings: _Findings) -> None:
        if not findings.filled & findings.usable:
            raise RefusedError(
                f"{findings.path} is on {listed(findings.filled & findings.allowed)}, but other volumes of"
                " its services are not: bring them there with `howbectl volume move --node`"
            )

    def _refuse_several_copies(self, findings: _Findings) -> None:
        with_files = findings.filled & findings.usable
        if not self.nodes.see_same_folders(with_files, findings.mounted_paths):
            raise RefusedError(
                f"{findings.path} has files on {listed(with_files)}, and each machine has its own:"
                f" {choose_the_machine(min(with_files))}. If all have the same files, say so with `howbectl"
                f" annotate storageclass {storage.LOCAL_PATH_CLASS} {host_folders.SHARED}=PATH,...`"
            )

    def for_optional_tie(self, folder: Folder) -> set[str]:
        """Return the nodes that have a folder which is only read. An empty set means that it ties nothing."""
        paths = folder.paths_mounted_by(folder.services)
        allowed = self.nodes.candidates(folder.services).nodes
        filled = self.nodes.having(FILLED, paths) & allowed
        silent = self.nodes.having(UNKNOWN, paths) & allowed
        if len(allowed) <= 1:
            # The user has chosen the machine, so there is nothing to warn of.
            return set() if silent else filled
        if silent:
            self._warn_of_empty_folder(folder, self.nodes.why_unknown(min(silent), paths))
            return set()
        if not filled or filled == allowed:
            # No node is better than another.
            return set()
        if not self.nodes.see_same_folders(filled, paths):
            self._warn_of_empty_folder(folder, f"only {listed(filled)} have files there")
            return set()
        return filled

    def _warn_of_empty_folder(self, folder: Folder, cause: str) -> None:
        self.warn(
            f"{folder.path} may be empty where service {folder.services[0].name} starts ({cause}):"
            f" {choose_the_machine()}"
        )
