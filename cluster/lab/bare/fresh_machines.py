"""Machines as Debian's installer leaves them, and a laptop that reaches them by SSH: what `h9s setup` starts
from. They have no way out, so folders take the place of Debian's mirror and of PyPI."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from cluster.lab.bare.installation import install
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import start_bare_laboratory
from cluster.lab.bare.system import FRESH, OLDER_SUITE, SUITE
from cluster.lab.bare.wheels import HOSTS_WHEELS, publish_as_pypi
from cluster.lab.lifecycle import LabOptions, remove_abandoned_laboratories, remove_laboratory
from cluster.slowness import scaled
from h9s.programs.progress import NoProgress

#: How long `h9s setup` may take, also with guests.
TIMEOUT = scaled(900)
DEBIAN_12, DEBIAN_13 = FRESH + OLDER_SUITE, FRESH + SUITE
#: The only host that has h9s. It is no part of the cluster.
LAPTOP = "h1"
#: The laptop's user, who is not root.
USER = "reader"
#: On each fresh machine, this user may run everything with sudo, after entering the password.
ADMIN, ADMIN_PASSWORD = "admin", "it's a pass phrase"
_ADD_ADMIN = f"""
useradd --create-home --groups sudo {ADMIN}
echo {shlex.quote(f"{ADMIN}:{ADMIN_PASSWORD}")} | chpasswd
key=$(cat)
for user in root {ADMIN}; do
  runuser -u $user -- sh -c 'mkdir -p ~/.ssh; echo "$0" >>~/.ssh/authorized_keys' "$key"
done
"""


@contextmanager
def fresh_machines(suites: Mapping[str, str]) -> Iterator[BareLaboratory]:
    """Yield `LAPTOP` and bare hosts with these systems, which are named h2, h3 and so on."""
    remove_abandoned_laboratories()
    options = LabOptions(near=len(suites) + 1, bare=True, suites=suites)
    lab = start_bare_laboratory(options, progress=NoProgress())
    try:
        provide_software(lab)
        allow_ssh(lab)
        yield lab
    finally:
        remove_laboratory(lab.layout, wait=False)


def provide_software(lab: BareLaboratory) -> None:
    """Install h9s on the laptop, and give the fresh machines what they would find on PyPI. Guests must not
    have started yet."""
    install(lab, [LAPTOP])
    publish_as_pypi(lab.layout)
    for name, host in lab.topology.hosts.items():
        if host.guest:
            folder = lab.layout.host_dir(name) / "upper" / HOSTS_WHEELS.relative_to("/")
            shutil.copytree(lab.layout.wheels_dir, folder, dirs_exist_ok=True)


def allow_ssh(lab: BareLaboratory) -> None:
    """Let the laptop's user sign in to all fresh machines, as root and as `ADMIN`. They must be running."""
    lab.run(LAPTOP, "useradd", "--create-home", USER)
    key = on_laptop(lab, "mkdir .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/*.pub")
    for name in lab.settings.suites:
        lab.run(name, "sh", "-ec", _ADD_ADMIN, text=key)
        host_key = lab.run(name, "cat", "/etc/ssh/ssh_host_ed25519_key.pub")
        on_laptop(lab, "cat >>.ssh/known_hosts", text=f"{name} {host_key}")


def as_user(script: str) -> list[str]:
    """Return the command that runs a script in the home directory of the laptop's user."""
    return ["runuser", "-u", USER, "--", "sh", "-ec", f"exec 2>&1; cd\n{script}"]


def on_laptop(lab: BareLaboratory, script: str, *, text: str = "", timeout: float = TIMEOUT) -> str:
    """Run a script as the laptop's user, and return both of its streams. Raises MachineError if it fails."""
    return lab.run(LAPTOP, *as_user(script), text=text, timeout=timeout)
