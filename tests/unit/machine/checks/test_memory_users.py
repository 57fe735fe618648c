"""What `h9s doctor` says when the memory is used outside pods."""

from __future__ import annotations

from h9s.machine.checks.memory_users import largest_outside_pods
from h9s.machine.checks.node_conditions import node_findings
from tests.builders.nodes import node


def process(proc, pid, name, mebibytes, cgroup="/system.slice/some.service"):
    folder = proc / str(pid)
    folder.mkdir()
    (folder / "cgroup").write_text(f"0::{cgroup}\n")
    memory = "" if mebibytes is None else f"RssAnon:\t{mebibytes << 10} kB\nRssShmem:\t0 kB\n"
    (folder / "status").write_text(f"Name:\t{name}\n{memory}")


def test_the_largest_processes_outside_pods_are_named(tmp_path):
    process(tmp_path, 2, "kthreadd", None)
    process(tmp_path, 10, "postgres", 2000, "/h9spods.slice/docker-1.scope")
    process(tmp_path, 11, "hog\x1b[2J", 900)
    for pid in (20, 21, 22):
        process(tmp_path, pid, "small", pid)
    (tmp_path / "99").mkdir()
    assert largest_outside_pods(tmp_path) == (
        "hog?[2J (process 11, 900 MiB), small (process 22, 22 MiB), small (process 21, 21 MiB)"
    )


def test_the_pods_are_blamed_only_if_they_use_the_memory():
    short = node("n1")
    pressure = short.status.conditions.add(type="MemoryPressure", status="True")
    (finding,) = node_findings(short, has_ingress=False, memory_users="hog")
    assert "limit or move the pods" in finding.next_step
    pressure.details.outside_pods = True
    (finding,) = node_findings(short, has_ingress=False, memory_users="hog")
    assert finding.cause.endswith("the largest processes there are hog")
    assert "pods" not in finding.next_step
