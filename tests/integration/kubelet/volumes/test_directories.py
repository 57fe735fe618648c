"""Directories of pods and of the machine in real containers."""

from __future__ import annotations

import os
import stat

import pytest

from h9s.api.workloads import pods
from h9s.kubelet.kernel import linux_mounts
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.volumes.steps import (
    CONTAINER,
    create,
    pod_manifest,
    remove,
    run,
    sh,
    shell,
    until_event,
    until_shell,
)

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not linux_mounts.may_mount(), reason="this user cannot make mounts"),
]


async def test_containers_of_a_pod_share_an_empty_directory_that_goes_with_it(live):
    pod = await run(
        live,
        "shared",
        f"""
  containers:
  - {{ {CONTAINER}, volumeMounts: [{{ name: scratch, mountPath: /data }}] }}
  - {{ name: reader, image: '{IMAGE}', command: [sleep, '1000'],
       volumeMounts: [{{ name: scratch, mountPath: /seen, readOnly: true }}] }}
  volumes: [{{ name: scratch, emptyDir: {{}} }}]
""",
    )
    assert await sh(live, "shared", "ls -A /data; stat -c %a /data") == "777\n"
    await sh(live, "shared", "echo hello >/data/note")
    folder = live.folder / "data" / "volumes" / pod.metadata.uid / "volumes" / "scratch"
    assert (folder / "note").read_text() == "hello\n"
    out, err, _ = await shell(live, "shared", "cat /seen/note; echo no >/seen/note", container="reader")
    assert out == b"hello\n"
    assert b"Read-only file system" in err
    await remove(live, "shared")
    assert not folder.exists()


async def test_an_empty_directory_survives_its_container(live):
    script = "echo again >>/data/starts; test $(wc -l </data/starts) = 2 && sleep 1000"
    await create(
        live,
        pod_manifest(
            "phoenix",
            f"""
  containers:
  - {{ name: main, image: '{IMAGE}', command: [sh, -c, '{script}'],
       volumeMounts: [{{ name: scratch, mountPath: /data }}] }}
  volumes: [{{ name: scratch, emptyDir: {{}} }}]
""",
        ),
    )
    await live.until_pod(
        "phoenix", lambda pod: pods.is_ready(pod) and pod.status.container_statuses[0].restart_count == 1
    )
    await until_shell(live, "phoenix", "cat /data/starts", "again\nagain\n")


async def test_an_empty_directory_in_memory_is_as_large_as_it_says(live):
    pod = await run(
        live,
        "memory",
        f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: cache, mountPath: /cache }}] }}]
  volumes: [{{ name: cache, emptyDir: {{ medium: Memory, sizeLimit: 2Mi }} }}]
""",
    )
    assert await sh(live, "memory", "grep -c ' /cache tmpfs ' /proc/mounts; stat -c %a /cache") == "1\n777\n"
    _, _, code = await shell(live, "memory", "head -c 3000000 /dev/zero >/cache/big")
    assert code != 0
    assert await sh(live, "memory", "stat -c %s /cache/big") == f"{2 << 20}\n"
    mounted = live.folder / "data" / "volumes" / pod.metadata.uid
    assert linux_mounts.mounts_below(mounted)
    await remove(live, "memory")
    assert not linux_mounts.mounts_below(mounted)


async def test_a_pods_group_owns_its_volumes(live):
    await run(
        live,
        "grouped",
        f"""
  securityContext: {{ fsGroup: 4242 }}
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: scratch, mountPath: /data }},
                                              {{ name: fields, mountPath: /fields }}] }}]
  volumes:
  - {{ name: scratch, emptyDir: {{}} }}
  - name: fields
    downwardAPI: {{ defaultMode: 0400, items: [{{ path: n, fieldRef: {{ fieldPath: metadata.name }} }}] }}
""",
    )
    await sh(live, "grouped", "echo x >/data/file")
    shown = "stat -c '%g %a' /data; stat -c %g /data/file; stat -L -c '%g %a' /fields/n"
    assert await sh(live, "grouped", shown) == "4242 2777\n4242\n4242 440\n"


@pytest.mark.parametrize("kind", ["DirectoryOrCreate", "FileOrCreate", "''"])
async def test_a_path_of_the_machine_is_made_where_its_type_says_so(live, tmp_path, kind):
    name = f"host-{len(kind)}"
    await run(
        live,
        name,
        f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: host, mountPath: /host }}] }}]
  volumes: [{{ name: host, hostPath: {{ path: {tmp_path}/new, type: {kind} }} }}]
""",
    )
    is_file = kind == "FileOrCreate"
    await sh(live, name, "test -f /host && echo x >/host" if is_file else "echo x >/host/file")
    await remove(live, name)
    made = tmp_path / "new" if is_file else tmp_path / "new" / "file"
    assert made.read_text() == "x\n"


async def test_a_path_of_the_machine_that_is_something_else_is_refused_until_it_is_right(live, tmp_path):
    thing = tmp_path / "thing"
    thing.write_text("a file")
    await create(
        live,
        pod_manifest(
            "wrong",
            f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: host, mountPath: /host }}] }}]
  volumes: [{{ name: host, hostPath: {{ path: {thing}, type: Directory }} }}]
""",
        ),
    )
    (message, *_) = await until_event(live, "wrong", "FailedMount")
    assert "is not a directory" in message
    waiting = (await live.pod("wrong")).status.container_statuses[0].state.waiting
    assert waiting.reason == "ContainerCreating"
    thing.unlink()
    thing.mkdir()
    await live.until_pod("wrong", pods.is_ready)


async def test_what_is_kept_for_pods_is_for_the_howbelet_alone(live):
    assert stat.S_IMODE((live.folder / "data").stat().st_mode) == 0o700


async def test_mounts_may_be_anywhere_also_in_each_other(live):
    await create(
        live, "{apiVersion: v1, kind: ConfigMap, metadata: {name: anywhere}, data: {app.conf: colour=red}}"
    )
    paths = ("/etc/h9s-app", "/etc/h9s-app.conf", "/h9s-data", "/var/lib/h9s/deep/down")
    await run(
        live,
        "anywhere",
        f"""
  containers:
  - name: main
    image: '{IMAGE}'
    command: [sleep, '1000']
    workingDir: /h9s-data/inner/work
    volumeMounts:
    - {{ name: inner, mountPath: /h9s-data/inner }}
    - {{ name: outer, mountPath: /h9s-data }}
    - {{ name: config, mountPath: /etc/h9s-app }}
    - {{ name: config, mountPath: /etc/h9s-app.conf, subPath: app.conf }}
    - {{ name: outer, mountPath: /mnt }}
    - {{ name: inner, mountPath: /var/lib/h9s/deep/down }}
  volumes:
  - {{ name: outer, emptyDir: {{}} }}
  - {{ name: inner, emptyDir: {{}} }}
  - {{ name: config, configMap: {{ name: anywhere }} }}
""",
    )
    script = "cat /etc/h9s-app/app.conf; echo; cat /etc/h9s-app.conf; echo; pwd; test -r /etc/passwd"
    assert await sh(live, "anywhere", script) == "colour=red\ncolour=red\n/h9s-data/inner/work\n"
    await sh(live, "anywhere", "echo o >/h9s-data/o; echo i >/h9s-data/inner/i")
    assert await sh(live, "anywhere", "cat /mnt/o /var/lib/h9s/deep/down/i; ls /mnt/inner") == "o\ni\n"
    # What is made for one container's mounts is there for it alone.
    assert [place for place in paths if os.path.exists(place)] == []
