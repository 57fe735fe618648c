"""A kernel update without DRBD, and a fence handler that cannot run.

Both need a guest, since other hosts have no DRBD, and a cluster that uses replicated volumes.
"""

from __future__ import annotations

import re

from cluster.lab.bare.laboratory import BareLaboratory
from h9s.api.volumes.replication import NODE_OFFER
from tests.lab.volumes.support import FOLDER, TIMEOUT, eventually

HELPER = f"{FOLDER}/drbd-helper"
NOEXEC = "mounted with noexec"
_RELEASE = "99.1.0-1-small"
_INSTALL_KERNEL = f"""
cd "$(mktemp -d)"
mkdir -p kernel/DEBIAN kernel/boot
touch kernel/boot/vmlinuz-{_RELEASE}
echo '# CONFIG_BLK_DEV_DRBD is not set' >kernel/boot/config-{_RELEASE}
printf '%s\\n' 'Package: linux-image-{_RELEASE}' 'Version: 1' 'Architecture: all' 'Maintainer: nobody' \
  'Description: a kernel without DRBD' >kernel/DEBIAN/control
dpkg-deb --build kernel
dpkg --install kernel.deb
"""


def kernel_without_drbd(lab: BareLaboratory, host: str) -> None:
    """An update installs such a kernel, and doctor's command removes it."""
    _shell(lab, host, _INSTALL_KERNEL)
    _follow_advice(lab, host, f"Linux {_RELEASE} was built without DRBD")
    assert "after a reboot, this machine" not in _doctor(lab, host)


def handler_on_noexec(lab: BareLaboratory, host: str) -> None:
    """Somebody hardens a mount, and doctor's command undoes that."""
    forbid_handler(lab, host)
    allow_handler(lab, host)


def forbid_handler(lab: BareLaboratory, host: str) -> None:
    """Return when the node has reported that its kernel cannot run the handler."""
    _shell(lab, host, f"mount --bind {HELPER} {HELPER}; mount -o remount,bind,noexec {HELPER}")
    eventually(lambda: NOEXEC in _node(lab, host))


def allow_handler(lab: BareLaboratory, host: str) -> None:
    """Return when doctor's command has let the node take copies again."""
    _follow_advice(lab, host, NOEXEC)
    eventually(lambda: "fence_problem" not in _node(lab, host))
    _shell(lab, host, f"umount {HELPER}")


def _follow_advice(lab: BareLaboratory, host: str, cause: str) -> None:
    print(said := _doctor(lab, host))
    advice = re.search(rf"{re.escape(cause)}[^`]*`([^`]+)`", " ".join(said.split()))
    assert advice, said
    _shell(lab, host, f"echo y | {advice[1]}")


def _node(lab: BareLaboratory, host: str) -> str:
    text = _shell(lab, "h1", f"howbectl get node {host} -o json")
    assert NODE_OFFER in text
    return text


def _doctor(lab: BareLaboratory, host: str) -> str:
    return _shell(lab, host, "h9s doctor 2>&1 || true")


def _shell(lab: BareLaboratory, host: str, script: str) -> str:
    return lab.run(host, "sh", "-ec", script, timeout=TIMEOUT)
