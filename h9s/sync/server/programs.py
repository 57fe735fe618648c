"""The programs that a server needs to run a sync."""

from __future__ import annotations

import shutil

from h9s.api.stacks import syncs


def missing_programs(url: str, *, with_sops: bool) -> str:
    """Return the programs that this server lacks for a repository, each with where to get it, or ""."""
    sources = {"git": "apt-get install git"}
    if syncs.remote_of(url).is_ssh:
        sources["ssh"] = "apt-get install openssh-client"
    if with_sops:
        sources["sops"] = "its release, or conda-forge's go-sops, in /usr/local/bin"
    return " and ".join(f"{name} ({source})" for name, source in sources.items() if not shutil.which(name))
