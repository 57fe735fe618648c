"""Three machines with the files of `stacks`, their administrator, and a visitor from the office."""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from cluster.lab.bare.four_machines import join_commands
from cluster.lab.bare.installation import install_everywhere
from cluster.lab.bare.lifecycle import start_bare_laboratory, start_guests
from cluster.lab.engines import create_engine_data
from cluster.lab.lifecycle import LabOptions, remove_abandoned_laboratories, remove_laboratory
from cluster.lab.machines import pipe_through
from cluster.slowness import scaled
from h9s.concurrency.waiting import becomes_true
from h9s.programs.progress import NoProgress
from tests.lab.installation.images import provide_images
from tests.lab.machines.support import print_journals

TIMEOUT = scaled(300)


class Site:
    """Commands run in the folder of the stacks, on the first machine that has power."""

    def __init__(self, lab, machines):
        self.lab, self.machines = lab, machines
        self.virtual_address = lab.topology.free_address
        self.office = lab.topology.neighbour_address

    def run(self, script, *, on="", timeout=TIMEOUT):
        on = on or next(filter(self.lab.is_running, self.machines))
        return self.lab.run(on, "sh", "-ec", f"exec 2>&1; cd /root/stacks; {script}", timeout=timeout)

    def copy(self, folder, *names, to, on):
        archive = pipe_through(["tar", "--create", "--dereference", f"--directory={folder}", *names])
        pipe_through(self.lab.command(on, ["tar", "--extract", f"--directory={to}"]), archive)

    def install(self, options=""):
        """Make all three servers."""
        joining, _ = join_commands(self.run(f"h9s server --install --vip {self.virtual_address} {options}"))
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda name: self.run(f"{joining}; sync", on=name), self.machines[1:]))

    def pods(self, stack):
        return json.loads(self.run(f"howbectl get pods -n {stack} -o json"))["items"]

    def proxy_machine(self):
        (pod,) = (each for each in self.pods("proxy") if "deletionTimestamp" not in each["metadata"])
        return pod["spec"]["nodeName"]

    def ask(self, host, *options, at="", path="/", scheme="http", seconds=None):
        """The status and the text of an answer; the status is 0 without one. Every answer of a service has
        passed the entry point's middleware."""
        command = ["curl", "-sk", "--noproxy", "*", "--connect-timeout", "1" if seconds else "20"]
        command += [
            "--max-time",
            str(seconds or scaled(20)),
            "--connect-to",
            f"::{at or self.virtual_address}:",
        ]
        command += [
            "-w",
            r"\n%{http_code} %header{x-frame-options}",
            *options,
            f"{scheme}://{host}.example.test{path}",
        ]
        text, _, last = self.lab.neighbour.run(["sh", "-c", '"$@" || true', "-", *command]).rpartition("\n")
        assert last != "200 ", "the entry point's middleware has not acted"
        return int(last[:3]), text.strip()

    def targets(self, job, *labels, at=""):
        """These labels and the health of each target that Prometheus has found."""
        status, text = self.ask("prometheus", at=at, path=f"/api/v1/targets?state=active&scrapePool={job}")
        found = json.loads(text)["data"]["activeTargets"] if status == 200 else []
        return sorted((*(each["labels"][name] for name in labels), each["health"]) for each in found)


def await_equal(read, expected):
    """Return the seconds until `read` gave this, or fail with what it gives."""
    begin = time.monotonic()
    if not becomes_true(lambda: read() == expected, timeout=scaled(120), interval=0.5):
        raise AssertionError(f"got {read()}\nexpected {expected}")
    return time.monotonic() - begin


@contextmanager
def three_machines(request, *, guests):
    """They have the programs of h9s, and no cluster. Only guests have DRBD and SMB."""
    remove_abandoned_laboratories()
    images, failed = provide_images(), request.session.testsfailed
    options = LabOptions(
        near=1 if guests else 3, bare=True, guests=3 * guests, smb=guests, image_cache=images
    )
    lab = start_bare_laboratory(options, progress=NoProgress())
    try:
        site = Site(lab, list(lab.topology.hosts)[-3:])
        install_everywhere(lab)
        for name in site.machines:
            create_engine_data(images, lab.layout.engine_dir(name))
        start_guests(lab)
        machines = ",".join([*map(lab.address, site.machines), site.virtual_address])
        for name in site.machines:
            site.copy(Path(__file__).parent, "stacks", "swarm.yaml", to="/root", on=name)
            variables = f"OFFICE={site.office} NAS={site.office} MACHINES={machines}"
            site.run(f"printf '%s\\n' {variables} | tee proxy/.env >scans/.env", on=name)
        yield site
        if request.session.testsfailed > failed:
            print_journals(lab)
            print(
                site.run(
                    "set +e; howbectl get pods -A -o wide; howbectl why -A; howbectl logs -n proxy"
                    " deploy/traefik"
                    " --tail 40; true"
                )
            )
    finally:
        remove_laboratory(lab.layout, wait=False)
