"""The files of a container's control group, in both versions, below a temporary folder."""

from pathlib import Path

from h9s.kubelet.docker.cgroups import CgroupReader

ID = "5a6d2e43"


def write(root: Path, files: dict[str, str]) -> CgroupReader:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return CgroupReader(proc=root / "proc", mount=root / "cgroup")


def version_1(root: Path) -> CgroupReader:
    return write(
        root,
        {
            "proc/7/cgroup": f"4:memory:/docker/{ID}\n2:cpu,cpuacct:/docker/{ID}\n0::/\n",
            f"cgroup/cpuacct/docker/{ID}/cpuacct.usage": "5000\n",
            f"cgroup/memory/docker/{ID}/memory.usage_in_bytes": "900\n",
            f"cgroup/memory/docker/{ID}/memory.stat": "cache 400\ntotal_inactive_file 300\n",
        },
    )


def version_2(root: Path) -> CgroupReader:
    group = f"system.slice/docker-{ID}.scope"
    return write(
        root,
        {
            "proc/7/cgroup": f"0::/{group}\n",
            f"cgroup/{group}/cpu.stat": "usage_usec 5\nuser_usec 3\n",
            f"cgroup/{group}/memory.current": "900\n",
            f"cgroup/{group}/memory.stat": "anon 500\ninactive_file 300\n",
        },
    )
