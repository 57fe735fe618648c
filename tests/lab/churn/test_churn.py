"""Three installed machines churn pods, stacks and backups for half an hour, and what they hold comes to rest.

The test adds a line to `samples.jsonl` in its temporary folder after each round.
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from pathlib import Path

import pytest

from cluster.lab.bare.four_machines import SERVERS, open_client
from cluster.lab.bare.laboratory import BareLaboratory
from h9s._pb.core_pb2 import Event
from h9s.api.kinds.descriptions import BUILT_IN
from h9s.machine_parts.inventory import PROGRAMS
from h9s.machine_parts.layout import Ports
from tests.lab.churn import probe, workload
from tests.lab.churn.growth import FEWEST_ROUNDS
from tests.lab.churn.report import Sample, judge, table
from tests.lab.machines.support import installed_laboratory, print_journals

SECONDS = 60 * float(os.environ.get("H9S_CHURN_MINUTES", "30"))
#: On a busy machine, rounds take longer, and there are fewer.
ROUND_SECONDS = 60

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2 * SECONDS + 1800)]


async def count_objects(lab: BareLaboratory) -> dict[str, float]:
    found: dict[str, float] = {}
    async with open_client(lab) as client:
        for kind in BUILT_IN:
            if kind.message is not Event and (items := (await client.list(kind.message)).items):
                found[f"objects: {kind.kind}"] = len(items)
        # The number of events follows the pace of the rounds, so their age is judged.
        times = [each.last_timestamp.seconds for each in (await client.list(Event)).items]
    return found | {"seconds: age of the oldest event": time.time() - min(times, default=time.time())}


def take_sample(lab: BareLaboratory, target: Path) -> Sample:
    program = Path(probe.__file__).read_text()
    ports = json.dumps({kind: Ports().metrics(kind) for kind in PROGRAMS})
    hosts = {host: json.loads(lab.run(host, "python3", "-", ports, text=program)) for host in SERVERS}
    cluster = asyncio.run(count_objects(lab))
    # Clients move between the apiservers.
    cluster["watches: apiservers"] = sum(each.pop("watches: apiserver") for each in hosts.values())
    sizes = lab.neighbour.run(["find", str(target), "-ignore_readdir_race", "-type", "f", "-printf", "%k\n"])
    cluster["disk KiB: backup target"] = sum(map(int, sizes.split()))
    return {**hosts, "cluster": cluster}


def churn(lab: BareLaboratory, folder: Path) -> list[Sample]:
    workload.form_cluster(lab)
    workload.add_backup_target(lab, folder / "target")
    asyncio.run(workload.fill_caches(lab))
    samples: list[Sample] = []
    begin = time.monotonic()
    while time.monotonic() - begin < SECONDS or len(samples) < FEWEST_ROUNDS:
        workload.run_round(lab, len(samples))
        print(f"round {len(samples)} ended after {time.monotonic() - begin:.0f} s")
        time.sleep(max(begin + (len(samples) + 1) * ROUND_SECONDS - time.monotonic(), 0))
        samples.append(take_sample(lab, folder / "target"))
        with (folder / "samples.jsonl").open("a") as file:
            print(json.dumps(samples[-1]), file=file)
    return samples


def test_what_machines_hold_comes_to_rest(tmp_path: Path, capsys: pytest.CaptureFixture[str]):
    with installed_laboratory(len(SERVERS)) as lab:
        try:
            samples = churn(lab, tmp_path)
        finally:
            print_journals(lab)
    rows = judge(samples)
    with capsys.disabled():
        print(f"\n{len(samples)} rounds, in {tmp_path}/samples.jsonl\n{table(rows)}")
    growing = [row for row in rows if row.problem]
    assert not growing, f"these have not come to rest:\n{table(growing)}"
