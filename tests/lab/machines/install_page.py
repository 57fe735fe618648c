"""Reads the commands of the manual's page about installing on machines."""

from __future__ import annotations

from tests.conftest import ROOT

PAGE = ROOT / "docs/install/machines.md"
#: The example's names, and what stands for them here.
PAGE_ADDRESS, PAGE_FIRST, PAGE_IMAGE = "192.168.1.240", "192.168.1.11", "nginx:1.29"


def commands_of_page() -> list[str]:
    """Return the commands that lead from three machines to an application, without the installation."""
    section = PAGE.read_text().partition("### Create the cluster\n")[2]
    block = section.partition("```sh\n")[2].partition("```")[0]
    install, *commands = (line.partition("  #")[0].strip() for line in block.splitlines())
    assert install == "./scripts/install"
    return commands
