"""The guide from a Compose file to three machines, with its commands and their output taken from the page."""

from __future__ import annotations

import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.lab.bare.four_machines import join_commands
from cluster.slowness import scaled
from h9s.concurrency.waiting import becomes_true
from tests.conftest import ROOT
from tests.lab.guide.machines import (
    ACCESS_KEY,
    ACME_CA_FILE,
    LAPTOP,
    SECRET_KEY,
    SERVERS,
    SITE_NAME,
    Machines,
    prepared_machines,
)
from tests.lab.guide.page import Command, commands_of
from tests.lab.machines.support import print_journals

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

PAGE = ROOT / "docs/guides/compose-on-three-machines.md"
FIRST, *OTHERS = SERVERS
TIMEOUT = scaled(600)
#: The page tells the reader to repeat these until they print what it shows.
REPEATED = ("howbectl volume ls", "howbectl backup ls", f"curl -sS https://{SITE_NAME}/healthcheck")
#: The claim of the database, in the namespace of the stack.
NAMESPACE, CLAIM = "reader", "db-data"


class Reader:
    """Follows the page. Only its addresses, names and keys are replaced."""

    def __init__(self, machines: Machines) -> None:
        self.lab = machines.lab
        acme = f"--acme-server {machines.authority.settings.server} --acme-ca-file {ACME_CA_FILE}"
        self.replacements = {
            "192.168.1.240": self.lab.topology.free_address,
            "192.168.1.11": self.lab.address(FIRST),
            "--acme-email": f"{acme} --acme-email",
            "YOUR_ACCESS_KEY": ACCESS_KEY,
            "YOUR_SECRET_KEY": SECRET_KEY,
        }
        #: The commands whose output was not what the page shows.
        self.differences: list[str] = []
        #: Each command gets a new shell, which has to read these files again.
        self.sourced: list[str] = []
        #: The machines that had the database before the drill, and after it.
        self.drilled = self.after_drill = ""

    def shell(self, script: str, on: str = FIRST) -> str:
        return self.lab.run(on, "sh", "-ec", f"exec 2>&1; cd /root\n{script}", timeout=TIMEOUT)

    def primary(self) -> str:
        (volume,) = json.loads(self.shell("howbectl get replicatedvolumes -o json"))["items"]
        return str(volume["status"]["primary"])

    def follow(self, command: Command) -> None:
        if command.text.startswith("howbectl drill"):
            self.drilled = self.replacements["m2"] = self.primary()
        command = Command(self._replaced(command.text), tuple(map(self._replaced, command.shown)))
        print(f"$ {command.text}", flush=True)
        for output in self._run(command):
            print(output, flush=True)
            if missing := command.missing(output):
                self.differences.append(f"`{command.text}` does not print {missing}, but:\n{output}")
        if command.text.startswith("howbectl drill"):
            self.after_drill = self.primary()

    def _run(self, command: Command) -> list[str]:
        """Run it where the page says, and return its output on each machine."""
        text = command.text
        if text.startswith("apt-get install"):
            # The laboratory reaches no mirror, so its machines come with these packages.
            return [self.shell(text.replace("apt-get install", "dpkg-query --show"), on) for on in SERVERS]
        if text == "./scripts/install":
            # `install_everywhere` has run it.
            return [self.shell("h9s --version", on) for on in SERVERS]
        if text.startswith("systemctl"):
            return [self.shell(text, on) for on in SERVERS]
        if "--join" in text:
            with ThreadPoolExecutor() as pool:
                return list(pool.map(lambda on: self.shell(text, on), OTHERS))
        if text.startswith(REPEATED):
            outputs = []

            def is_as_shown() -> bool:
                outputs.append(self.shell(f"{text} || true"))
                return not command.missing(outputs[-1])

            becomes_true(is_as_shown, timeout=scaled(60), interval=2)
            return outputs[-1:]
        if text.startswith("howbectl drill"):
            # The page explains this exit code, and the test looks at the results.
            return [self.shell(f"{text} || [ $? = 3 ]")]
        if "--rehearse" in text:
            # The page rehearses an update that has to be refused.
            return [self.shell(f"if {text}; then exit 1; fi")]
        if text.startswith(". "):
            self.sourced.append(text)
        output = self.shell("\n".join([*self.sourced, text]))
        if text.startswith("h9s server"):
            joining, _ = join_commands(output)
            self.replacements["TOKEN"] = joining.split()[1]
            return [output.replace(self.replacements["TOKEN"], "TOKEN")]
        return [output]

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
            print(made.lab.run(FIRST, "sh", "-c", "howbectl why -A || true", timeout=TIMEOUT))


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
    rows = reader.shell(f"curl -fsS -u admin:{password} https://{SITE_NAME}/v1/categories", LAPTOP)
    # The rollback has taken back what was stored after the update.
    assert {each["title"] for each in json.loads(rows)} == {"All", "Before the drill"}
    assert machines.authority.certificates_issued() == 1

    # The backup is in the bucket, and has the files of the database.
    assert any((machines.bucket / "cluster/snapshots").iterdir())
    assert int(reader.shell(f"howbectl backup get first {CLAIM} PG_VERSION -n {NAMESPACE}")) > 0
