"""Which areas a change touches. The basic steps always run, so they are not named here.

Imports cannot tell: every test with a cluster reaches nearly every module. So each part of the project names
the areas that are about it, and the gate covers what a change does to the others. A file of `h9s` touches:

1. the areas of its folder (`AREAS_OF`),
2. the areas of the subjects in its path (`AREAS_OF_SUBJECT`), because a subject has one name in all layers,
3. the area of each package that imports it directly (`AREA_OF_IMPORTER`).

The table of features in `docs/architecture.md` shows the result, and a unit test compares the two.

A helper of the tests touches the areas of the tests that use it.
"""

from __future__ import annotations

import functools
import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Mapping
from pathlib import Path, PurePosixPath

from tests.steps.table import AREAS, SLOW_AREAS, SOAK, Step, is_within, runs_file

ROOT = Path(__file__).resolve().parents[2]
_ALL = (*AREAS, *SLOW_AREAS, *SOAK)
_EVERYTHING = " ".join(step.name for step in _ALL)
_SOAK = " ".join(step.name for step in SOAK)
_VOLUMES = (
    "power-cut five-stacks drbd volume-faults volume-many volume-chaos volume-operations volume-moves"
    " reboots smb qemu year release-upgrade sick-network sick-resources outages one-copy-left pools"
)
_INSTALLED = (
    "machines hosts clones upgrade debian-upgrade newer-programs firewalls addresses restore reboots year"
    " hangs"
    " release-upgrade setup"
)
_API = "properties api access controllers kubernetes comparison fuzzing"
_COMMON = "properties store api controllers nodes network machines"

#: The areas for each file or folder. The longest path that fits a file counts.
AREAS_OF: Mapping[str, str] = {
    "h9s/__init__.py": "local upgrade",
    "h9s/_pb": f"{_COMMON} access formats kubernetes upgrade",
    "h9s/api": _API,
    "h9s/api/access": f"{_API} web machines",
    "h9s/api/backups": f"{_API} sim restore-faults restore",
    "h9s/api/cluster": f"{_API} sim machines",
    "h9s/api/images": f"{_API} sim nodes",
    "h9s/api/ingress": f"{_API} network compose",
    "h9s/api/machines": f"{_API} machines",
    "h9s/api/network": f"{_API} network",
    "h9s/api/nodes": f"{_API} sim nodes power-cut",
    "h9s/api/scheduling": f"{_API} sim",
    "h9s/api/stacks": f"{_API} nodes",
    "h9s/api/stacks/updates.py": f"{_API} nodes backups images updates",
    "h9s/api/volumes": f"{_API} sim backups power-cut",
    "h9s/api/volumes/replication_records.py": f"{_API} sim soak-seeds {_VOLUMES}",
    "h9s/api/workloads": f"{_API} sim nodes compose",
    "h9s/apiserver": "properties sim api access formats controllers kubernetes long-waits churn",
    "h9s/apiserver/commit": f"properties sim store api access formats controllers kubernetes {_SOAK}",
    "h9s/apiserver/data": "store api formats clones upgrade restore",
    "h9s/apiserver/nodes": "sim api controllers network machines clones power-cut patroni",
    "h9s/backups": "properties sim restore-faults backups hosts restore volume-moves qemu churn",
    "h9s/cel": "properties api fuzzing",
    "h9s/applying": "properties controllers local sync",
    "h9s/cli": "properties controllers local sync",
    "h9s/cli/commands": "controllers local compose backups long-waits volume-operations volume-moves",
    "h9s/cli/commands/sync": "sync sync-machines",
    "h9s/cli/login": "api controllers web",
    "h9s/cli/stacks": "controllers compose sync volume-moves",
    "h9s/client": f"{_COMMON} sim power-cut churn",
    "h9s/clock.py": f"{_COMMON} sim",
    "h9s/compose": "properties controllers compose sync fuzzing own-proxy twelve-stacks",
    "h9s/concurrency": _COMMON,
    "h9s/config.py": "store controllers local machines upgrade",
    "h9s/constraints.txt": _EVERYTHING,
    "h9s/controllers": "properties sim controllers kubernetes soak-clusters churn",
    "h9s/controllers/endpoint_slice": "properties controllers network patroni",
    "h9s/controllers/image_pins.py": "sim images",
    "h9s/controllers/image_pulls.py": "sim images",
    "h9s/controllers/replication": f"properties sim controllers soak-seeds {_VOLUMES}",
    "h9s/controllers/unfit_images.py": "sim images",
    "h9s/controllers/volumes": (
        "properties sim controllers backups power-cut restore-faults volume-operations volume-moves"
    ),
    "h9s/diagnosis": "properties sim controllers ingress web",
    "h9s/errors.py": "store api controllers",
    "h9s/files/staging.py": "backups compose volume-moves twelve-stacks",
    "h9s/files": "properties store formats nodes machines",
    "h9s/gateway": "properties api access kubernetes web comparison fuzzing long-waits patroni",
    "h9s/gateway/web": "api web page-machines",
    "h9s/git_commit.py": "local upgrade",
    "h9s/manual_files.py": "local web",
    "h9s/machine_parts": f"local {_INSTALLED}",
    "h9s/ingress": "properties ingress network hosts long-waits churn",
    "h9s/kubelet": "properties sim nodes formats kubernetes hosts churn",
    "h9s/kubelet/backups": "backups restore volume-moves",
    "h9s/kubelet/containers": "properties nodes formats compose hosts guests",
    "h9s/kubelet/docker": "images nodes formats kubernetes compose hosts guests newer-programs churn",
    "h9s/kubelet/docker_view": "own-proxy twelve-stacks",
    "h9s/kubelet/eviction": "properties nodes hosts guests",
    "h9s/kubelet/images": "properties sim images nodes formats network five-stacks",
    "h9s/kubelet/kernel": "properties nodes compose backups smb qemu hosts guests churn",
    "h9s/kubelet/kernel/pool_disks.py": "nodes backups pools",
    "h9s/kubelet/network": "properties network machines firewalls addresses guests",
    "h9s/kubelet/pod_workers": "properties nodes formats compose hosts guests",
    "h9s/kubelet/replication": f"sim soak-seeds {_VOLUMES}",
    "h9s/kubelet/saved_logs": "access nodes compose web churn",
    "h9s/kubelet/settings": "properties images nodes hosts guests",
    "h9s/kubelet/stats": "nodes hosts guests",
    "h9s/kubelet/volume_snapshots": "sim restore-faults backups long-waits volume-moves",
    "h9s/kubelet/volumes": "properties nodes compose backups smb qemu churn",
    "h9s/local_cluster": "local upgrade",
    "h9s/machine": f"local long-waits {_INSTALLED}",
    "h9s/machine/bundle.py": "setup",
    "h9s/machine/commands/setup.py": "setup guide",
    "h9s/machine/setup": "setup guide long-benchmarks",
    "h9s/machine/maintenance": "sim maintenance year guide",
    "h9s/monitoring": "api network",
    "h9s/network": "network machines firewalls addresses guests",
    "h9s/pki.py": "api access machines",
    "h9s/notifier": "controllers machines",
    "h9s/placement": "properties sim controllers soak-clusters",
    "h9s/planning": "sim controllers web",
    "h9s/presentation": "properties controllers kubernetes web",
    "h9s/programs": "api local local-hangs machines churn",
    "h9s/programs/forked_job.py": "api local machines churn sync",
    "h9s/programs/worker_processes.py": "api local machines churn sync",
    "h9s/proxy": "properties network machines own-proxy fuzzing churn",
    "h9s/py.typed": "local",
    "h9s/raft": f"properties sim store api formats upgrade power-cut {_SOAK}",
    "h9s/restic": "backups restore",
    "h9s/scheduler": "properties sim controllers soak-clusters",
    "h9s/server_names.py": "api machines",
    "h9s/settings": "sim api access controllers ingress web",
    "h9s/stacks": "api controllers compose sync images web hosts five-stacks twelve-stacks guide churn",
    "h9s/stacks/updating": "api controllers compose sync images updates guide",
    "h9s/store": f"properties sim store api formats {_SOAK}",
    "h9s/sync": "controllers sync sync-machines restore",
    "h9s/transfers": "controllers local compose sync backups volume-operations volume-moves",
    "h9s/syntax": "properties api fuzzing",
    "h9s/testing": "properties sim store controllers",
    "h9s/virtual_ip": "network machines maintenance",
    "proto": f"{_COMMON} access formats kubernetes upgrade",
    "benchmarks": "benchmarks long-benchmarks",
    "benchmarks/volumes": "drbd long-benchmarks",
    "benchmarks/web": "web",
    "cluster/__init__.py": "",
    "cluster/browser.py": "web",
    "cluster/comparison": "kubernetes comparison",
    "cluster/compose.yaml": "machines",
    "cluster/conformance": "kubernetes",
    "cluster/examples": "controllers nodes local network",
    "cluster/examples/gateway-api": "comparison",
    "cluster/failover": "local machines upgrade",
    "cluster/images": "nodes kubernetes compose network power-cut",
    "cluster/kubernetes_apiserver.py": "kubernetes comparison",
    "cluster/git_server.py": "sync sync-machines updates restore long-benchmarks",
    "cluster/lab": f"network benchmarks power-cut {_INSTALLED}",
    "cluster/lab/bare": f"benchmarks long-benchmarks guests {_INSTALLED} {_VOLUMES}",
    "cluster/lab/bare/arm64.py": "arm64",
    "cluster/lab/bare/sick_machines": "sick-network sick-resources outages long-benchmarks",
    "cluster/lab/guests": f"guests {_VOLUMES}",
    "cluster/monitoring": "network",
    "cluster/registry.py": "images five-stacks updates benchmarks",
    "cluster/releases.py": "formats upgrade",
    "cluster/shared.py": "nodes kubernetes power-cut",
    "cluster/shop": "updates benchmarks long-benchmarks",
    "cluster/sim": f"sim store {_SOAK}",
    "cluster/slowness.py": "network machines power-cut",
    "docs": "",
    "docs/extending/admission.md": "api",
    "docs/guides/compose-on-three-machines.md": "guide",
    "docs/storage/read-a-copy.md": "drbd",
    "docs/security/identity-providers.md": "api",
    "docs/install/machines.md": "machines newer-programs",
    "docs/networking/firewalls.md": "machines firewalls",
    "docs/reference/access.md": "access",
    "docs/reference/kubectl.md": "kubernetes",
    "docs/getting-started.md": "local",
    "docs/tour.md": "local",
    "scripts": "local",
    "scripts/_backups.sh": "backups",
    "scripts/_browser.sh": "web",
    "scripts/_compose.sh": "compose",
    "scripts/_docker.sh": "nodes",
    "scripts/_network.sh": "network power-cut",
    "scripts/conformance": "kubernetes",
    "scripts/install": "machines upgrade arm64",
    "tests/steps": "",
    "tools": "",
    "tools/reference/access": "access",
    "pyproject.toml": _EVERYTHING,
    ".python-version": _EVERYTHING,
    ".node-version": "web kubernetes",
    "requirements-lowest.txt": "local",
    "setup.py": "local machines upgrade",
    ".prettierrc": "web",
    **dict.fromkeys((".ci", ".gitattributes", ".gitignore", "mkdocs.yml", "tox.ini"), ""),
    **dict.fromkeys(("CHANGELOG.md", "LICENSE", "README.md"), ""),
}

#: The areas for whole words in the path of a module. A word may have an "s" or "es" at its end.
AREAS_OF_SUBJECT: Mapping[str, str] = {
    "acme ingress routing front_proxy": "ingress",
    "backup snapshot restore restored": "backups",
    "landlock linux_mount mount_namespace netlink nftables_batch pause_image shim": "arm64",
    "access auth": "access",
    "checkpoints rehearsal updating group_job group_restore": "backups updates",
    "pull": "backups images updates",
    "bad_path own_path path_fault path_gauge path_health path_meter path_watch network_path": "sick-network",
    "blackout holding replacement shutdown": "outages",
    "clock fitness memory_user": "sick-resources",
    "client_address": "network firewalls",
    "cluster_network load_balancer virtual_ip path_probe": "network",
    "docker_view": "access own-proxy",
    "drain": "controllers reboots",
    "hang supervisor": "local-hangs hangs",
    "haproxy_watch virtual_ip": "hangs",
    "host_folder": "backups hosts",
    "image": "images",
    "loaded_image": "nodes",
    "machine": "machines",
    "join joining join_token": "machines",
    "machine_name": "clones addresses",
    "maintenance reboot drill": "maintenance",
    "node_address": "network addresses",
    "oidc session": "api web",
    "replicated replication last_copies": "sim volume-faults volume-operations",
    "saved_log": "compose",
    "smb": "smb",
    "stack": "compose sync",
    "sync": "sync",
    "upgrade feature_level": "formats upgrade",
    "volume": "controllers nodes",
}

#: The area that tests a package through and through, with the modules that it imports.
AREA_OF_IMPORTER: Mapping[str, str] = {
    "h9s/backups": "backups",
    "h9s/compose": "compose",
    "h9s/ingress": "ingress",
    "h9s/machine/upgrade": "upgrade",
    "h9s/proxy": "network",
    "h9s/stacks": "compose",
    "h9s/sync": "sync",
    "h9s/virtual_ip": "network",
}


def areas_of(path: str, tests: Collection[str]) -> set[str] | None:
    """Return the names of the areas that a file touches; None if nothing says so. `tests`: all test files."""
    if places := [place for place in AREAS_OF if is_within(path, place)]:
        areas = set(AREAS_OF[max(places, key=len)].split())
        if is_within(path, "h9s") and path.endswith(".py"):
            areas |= _areas_of_subjects(path) | _areas_of_importers(path)
        return areas
    if not is_within(path, "tests"):
        return None
    users, waiting = {path}, [path]
    while waiting:
        waiting += (new := _importers("tests", "tests").get(waiting.pop(), set()) - users)
        users |= new
    if is_within(path, "tests/builders"):
        # No test lies beside them, so they would count as serving every test.
        users = {user for user in users if not is_within(user, "tests/builders")}
    files = {test.removeprefix("tests/") for user in users for test in _served_by(user, tests)}
    return {step.name for step in _ALL if any(runs_file(step, file) for file in files)}


def _areas_of_subjects(path: str) -> set[str]:
    found = set()
    for subjects, areas in AREAS_OF_SUBJECT.items():
        if re.search(rf"[/_]({'|'.join(subjects.split())})(e?s)?[/_.]", path):
            found.update(areas.split())
    return found


def _areas_of_importers(path: str) -> set[str]:
    return {area for folder, area in AREA_OF_IMPORTER.items() if path in _importers(folder, "h9s")}


def _served_by(path: str, tests: Collection[str]) -> list[str]:
    """A file that is no test serves the tests in its folder, or in the nearest one above that has any."""
    for place in (path, *map(str, PurePosixPath(path).parents)):
        if served := [test for test in tests if is_within(test, place)]:
            return served
    return []


@functools.cache
def _importers(folder: str, top: str) -> Mapping[str, set[str]]:
    """Return for each module of the package `top` the files in a folder that import it, or start it by its
    name."""
    found = defaultdict(set)
    for file in (ROOT / folder).rglob("*.py"):
        for package, names in re.findall(rf"\b({top}(?:\.\w+)*)(?: import (\([^)]*|.*))?", file.read_text()):
            for module in (package, *(f"{package}.{name}" for name in re.findall(r"\w+", names))):
                found[f"{module.replace('.', '/')}.py"].add(str(file.relative_to(ROOT)))
    return found


def touched_areas(changed: Collection[str], tests: Collection[str]) -> list[Step]:
    """Return the areas that a change of these files touches, slow ones too. An unknown file touches all."""
    found = [areas_of(path, tests) for path in changed]
    return [step for step in _ALL if any(names is None or step.name in names for names in found)]


def changed_files(base: str) -> list[str]:
    """Return what differs from the merge base with `base`, in the working tree too. Raises
    CalledProcessError."""
    (since,) = _git("merge-base", base, "HEAD")
    return _git("diff", "--name-only", "--no-renames", since) + _git(
        "ls-files", "--others", "--exclude-standard"
    )


def all_test_files() -> list[str]:
    """Return their paths from the root of the checkout."""
    return sorted(str(path.relative_to(ROOT)) for path in (ROOT / "tests").rglob("test_*.py"))


def _git(*words: str) -> list[str]:
    command = ["git", "-c", "core.quotePath=false", *words]
    return subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
