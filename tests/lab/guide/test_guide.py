"""The guide from a Compose file to three machines, with its commands and their output taken from the page."""

from __future__ import annotations

import json
import re

import pytest

from cluster.lab.bare.fresh_machines import on_laptop
from cluster.slowness import scaled
from h9s.concurrency.waiting import becomes_true
from tests.conftest import ROOT
from tests.lab.guide.machines import (
    ACCESS_KEY,
    SECRET_KEY,
    SERVERS,
    SITE_NAME,
    Machines,
    prepared_machines,
)
from tests.lab.guide.page import Command, commands_of
from tests.lab.machines.support import print_journals

pytestmark = [pytest.mark.slow, pytest.mark.timeout(4000)]

PAGE = ROOT / "docs/guides/compose-on-three-machines.md"
#: The page tells the reader to repeat these until they print what it shows.
REPEATED = ("howbectl volume ls", "howbectl backup ls", f"curl -sS https://{SITE_NAME}/healthcheck")
#: The claim of the database, in the namespace of the stack.
NAMESPACE, CLAIM = "reader", "db-data"


class Reader:
    """Follows the page. Only its addresses, names and keys are replaced."""

    def __init__(self, machines: Machines) -> None:
        self.lab = machines.lab
        self.replacements = {
            "192.168.1.240": self.lab.topology.free_address,
            **{f"root@m{number}": f"root@{name}" for number, name in enumerate(SERVERS, start=1)},
            "YOUR_ACCESS_KEY": ACCESS_KEY,
            "YOUR_SECRET_KEY": SECRET_KEY,
        }
        #: The commands whose output was not what the page shows.
        self.differences: list[str] = []
        #: Each command gets a new shell, which has to read these files again.
        self.sourced: list[str] = []
        #: The machines that had the database before the drill, and after it.
        self.drilled = self.after_drill = ""

    def shell(self, script: str, *, text: str = "") -> str:
        return on_laptop(self.lab, script, text=text)

    def primary(self) -> str:
        (volume,) = json.loads(self.shell("howbectl get replicatedvolumes -o json"))["items"]
        return str(volume["status"]["primary"])

    def follow(self, command: Command) -> None:
        if command.text.startswith("howbectl drill"):
            self.drilled = self.replacements["m2"] = self.primary()
        command = Command(self._replaced(command.text), tuple(map(self._replaced, command.shown)))
        print(f"$ {command.text}", flush=True)
        output = self._run(command)
        print(output, flush=True)
        if missing := command.missing(output):
            self.differences.append(f"`{command.text}` does not print {missing}, but:\n{output}")
        if command.text.startswith("howbectl drill"):
            self.after_drill = self.primary()

    def _run(self, command: Command) -> str:
        """Run it on the laptop, and return its output."""
        text = command.text
        if text.startswith("h9s setup"):
            # The reader answers its question. Without a terminal, the answer is not shown.
            return self.shell(text, text="y\n").replace("[y/N]: ", "[y/N]: y\n")
        if text.startswith(REPEATED):
            outputs: list[str] = []

            def is_as_shown() -> bool:
                outputs.append(self.shell(f"{text} || true"))
                return not command.missing(outputs[-1])

            becomes_true(is_as_shown, timeout=scaled(60), interval=2)
            return outputs[-1]
        if text.startswith("howbectl drill"):
            # The page explains this exit code, and the test looks at the results.
            return self.shell(f"{text} || [ $? = 3 ]")
        if "--rehearse" in text:
            # The page rehearses an update that has to be refused.
            return self.shell(f"if {text}; then exit 1; fi")
        if text.startswith(". "):
            self.sourced.append(text)
        return self.shell("\n".join([*self.sourced, text]))

    def _replaced(self, text: str) -> str:
        for old, new in self.replacements.items():
            text = re.sub(rf"(?<!\w){re.escape(old)}(?!\w)", new, text)
        return text


@pytest.fixture(scope="module")
def machines(request, tmp_path_factory):
    failed = request.session.testsfailed
    with prepared_machines(tmp_path_factory.mktemp("guide")) as made:
        yield made
        if request.session.testsfailed > failed:
            print_journals(made.lab)
            print(on_laptop(made.lab, "howbectl why -A || true"))


def test_the_guide_leads_to_an_application_that_survives_a_drill(machines):
    reader = Reader(machines)
    for command in commands_of(PAGE.read_text()):
        reader.follow(command)
    assert reader.differences == []

    results = json.loads(reader.shell("howbectl drill --status -o json || [ $? = 3 ]"))["status"]["results"]
    observed = {f"{each['kind']}/{each['name']}": each.get("observed") for each in results}
    assert observed["Deployment/db"] == observed["Ingress/reader"] == "Pauses"
    assert not {"Stops", "Degraded"} & set(observed.values()), observed

    # The database has left the machine of the drill, and a client outside the cluster gets its rows. curl
    # verifies the certificate, and the only authority that the laptop trusts for it is the laboratory's.
    assert reader.drilled in SERVERS
    assert reader.after_drill in set(SERVERS) - {reader.drilled}
    password = reader.shell('. ./.env; echo "$ADMIN_PASSWORD"').strip()
    rows = reader.shell(f"curl -fsS -u admin:{password} https://{SITE_NAME}/v1/categories")
    # The rollback has taken back what was stored after the update.
    assert {each["title"] for each in json.loads(rows)} == {"All", "Before the drill"}
    assert machines.authority.certificates_issued() == 1

    # The backup is in the bucket, and has the files of the database.
    assert any((machines.bucket / "cluster/snapshots").iterdir())
    assert int(reader.shell(f"howbectl backup get first {CLAIM} PG_VERSION -n {NAMESPACE}")) > 0
