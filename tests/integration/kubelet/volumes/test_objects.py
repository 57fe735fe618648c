"""What of objects is shown in real containers, and followed."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.api.access.token_volume import PATH
from h9s.api.workloads import pods
from h9s.kubelet.kernel import linux_mounts
from tests.integration.apiserver.serving import CA
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import Live, pod_on_n1
from tests.integration.kubelet.volumes.steps import (
    CONTAINER,
    create,
    pod_manifest,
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


FOLLOWED = """
apiVersion: v1
kind: ConfigMap
metadata: { name: followed }
data: { colour: red, size: xl }
binaryData: { raw: /w== }
"""


async def test_a_config_map_is_shown_and_followed_but_not_where_a_part_of_it_is_mounted(live):
    await create(live, FOLLOWED)
    await run(
        live,
        "follower",
        f"""
  containers: [{{ {CONTAINER}, volumeMounts: [
    {{ name: all, mountPath: /all }}, {{ name: some, mountPath: /some }},
    {{ name: all, mountPath: /one, subPath: colour }}] }}]
  volumes:
  - {{ name: all, configMap: {{ name: followed }} }}
  - name: some
    configMap: {{ name: followed, defaultMode: 0600,
                  items: [{{ key: colour, path: a/b/colour, mode: 0444 }}, {{ key: size, path: s }}] }}
""",
    )
    await check_keys_are_files_with_their_modes(live)
    await check_the_files_are_read_only(live)
    await check_a_volume_that_misses_a_key_stays_as_it_was(live)
    await check_volumes_follow_a_change_but_a_sub_path_does_not(live)


async def check_keys_are_files_with_their_modes(live):
    assert await sh(live, "follower", "cd /all; ls; cat colour size") == "colour\nraw\nsize\nredxl"
    assert (await sh(live, "follower", "od -An -tx1 /all/raw")).strip() == "ff"
    modes = await sh(live, "follower", "cd /some; stat -L -c %a a/b/colour s /all/size; cat a/b/colour /one")
    assert modes == "444\n600\n644\nredred"


async def check_the_files_are_read_only(live):
    _, refusal, code = await shell(live, "follower", "echo x >/all/colour")
    assert code != 0
    assert b"Read-only" in refusal


async def check_a_volume_that_misses_a_key_stays_as_it_was(live):
    changed = await live.client.get(config_pb2.ConfigMap, "followed")
    changed.data["colour"], changed.data["new"] = "green", "1"
    del changed.data["size"]
    await live.client.update(changed)
    # A volume that asks for a key that is gone stays as it was.
    await until_event(live, "follower", "FailedMount")
    assert await sh(live, "follower", "cat /one; cat /some/a/b/colour") == "redred"


async def check_volumes_follow_a_change_but_a_sub_path_does_not(live):
    changed = await live.client.get(config_pb2.ConfigMap, "followed")
    changed.data["size"] = "s"
    await live.client.update(changed)
    await until_shell(live, "follower", "cat /some/a/b/colour /some/s", "greens")
    await until_shell(live, "follower", "cat /all/colour; ls /all", "greencolour\nnew\nraw\nsize\n")
    assert await sh(live, "follower", "cat /one") == "red"


async def test_a_secret_is_shown_from_memory_and_followed_by_a_restarted_howbelet(live):
    await create(
        live,
        """
apiVersion: v1
kind: Secret
metadata: { name: login }
data: { user: Ym9i, word: aHVzaA== }
""",
    )
    pod = await run(
        live,
        "keeper",
        f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: login, mountPath: /login, readOnly: true }}] }}]
  volumes: [{{ name: login, secret: {{ secretName: login, defaultMode: 0400 }} }}]
""",
    )
    shown = await sh(live, "keeper", "cd /login; cat user word; stat -L -c %a word")
    assert shown == "bobhush400\n"
    assert await sh(live, "keeper", "grep -c ' /login tmpfs ' /proc/mounts") == "1\n"
    on_disk = [path for path in (live.folder / "data").glob("volumes/**/*") if path.name == "word"]
    assert on_disk == [], pod.metadata.uid
    await live.stop()
    await live.start()
    secret = await live.client.get(config_pb2.Secret, "login")
    secret.data["word"] = b"loud"
    await live.client.update(secret)
    await until_shell(live, "keeper", "cat /login/word", "loud")


async def test_a_pod_waits_for_its_config_map_and_starts_when_it_is_there(live):
    await create(
        live,
        pod_manifest(
            "waiter",
            f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: late, mountPath: /late }},
                                              {{ name: maybe, mountPath: /maybe }}] }}]
  volumes:
  - {{ name: late, configMap: {{ name: late }} }}
  - {{ name: maybe, configMap: {{ name: never, optional: true }} }}
""",
        ),
    )
    (message, *_) = await until_event(live, "waiter", "FailedMount")
    assert message == "volume 'late': configmap 'late' not found"

    def says_why(pod):
        waiting = [one.state.waiting for one in pod.status.container_statuses]
        return [(one.reason, one.message) for one in waiting] == [("ContainerCreating", message)]

    await live.until_pod("waiter", says_why)
    await create(live, "{apiVersion: v1, kind: ConfigMap, metadata: {name: late}, data: {a: '1'}}")
    await live.until_pod("waiter", pods.is_ready)
    assert await sh(live, "waiter", "cat /late/a; ls /maybe") == "1"
    # What is optional is shown once it is there.
    await create(live, "{apiVersion: v1, kind: ConfigMap, metadata: {name: never}, data: {b: '2'}}")
    await until_shell(live, "waiter", "cat /maybe/* 2>/dev/null || true", "2")


async def test_a_pods_own_fields_are_shown_and_followed(live):
    await run(
        live,
        "introspective",
        f"""
  containers: [{{ {CONTAINER}, resources: {{ limits: {{ cpu: 250m, memory: 32Mi }} }},
                 volumeMounts: [{{ name: fields, mountPath: /fields }}] }}]
  volumes:
  - name: fields
    downwardAPI:
      items:
      - {{ path: labels, fieldRef: {{ fieldPath: metadata.labels }} }}
      - {{ path: deep/note, mode: 0400, fieldRef: {{ fieldPath: "metadata.annotations['note']" }} }}
      - {{ path: cpu, resourceFieldRef: {{ containerName: main, resource: limits.cpu, divisor: 1m }} }}
""",
        metadata='labels: { b: "2", a: "1" }, annotations: { note: hi }',
    )
    assert await sh(live, "introspective", "cd /fields; cat labels deep/note cpu") == 'a="1"\nb="2"hi250'
    pod = await live.pod("introspective")
    pod.metadata.annotations["note"] = "bye"
    await live.client.update(pod)
    await until_shell(live, "introspective", "cat /fields/deep/note", "bye")


async def test_a_projected_volume_shows_several_sources_together(live):
    await create(
        live,
        """
apiVersion: v1
kind: ConfigMap
metadata: { name: part }
data: { a: "1" }
---
apiVersion: v1
kind: Secret
metadata: { name: part }
data: { b: Mg== }
""",
    )
    await run(
        live,
        "projecting",
        f"""
  containers: [{{ {CONTAINER}, volumeMounts: [{{ name: all, mountPath: /all }}] }}]
  volumes:
  - name: all
    projected:
      defaultMode: 0440
      sources:
      - configMap: {{ name: part }}
      - secret: {{ name: part, items: [{{ key: b, path: sub/b, mode: 0400 }}] }}
      - downwardAPI: {{ items: [{{ path: name, fieldRef: {{ fieldPath: metadata.name }} }}] }}
""",
    )
    shown = await sh(live, "projecting", "cd /all; cat a sub/b name; stat -L -c %a a sub/b")
    assert shown == "12projecting440\n400\n"


async def test_host_aliases_and_a_resolver_of_its_own(live):
    await run(
        live,
        "named",
        f"""
  hostname: box
  subdomain: rack
  hostAliases: [{{ ip: 192.0.2.7, hostnames: [db.example, db] }}]
  dnsPolicy: None
  dnsConfig:
    nameservers: [192.0.2.53]
    searches: [example.org]
    options: [{{ name: ndots, value: '2' }}, {{ name: rotate }}]
  containers: [{{ {CONTAINER} }}]
""",
    )
    pod = await live.pod("named")
    hosts = await sh(live, "named", "cat /etc/hosts")
    assert "192.0.2.7\tdb.example\tdb\n" in hosts
    assert f"{pod.status.pod_ip}\tbox.rack.default.svc.cluster.local\tbox\n" in hosts
    resolver = await sh(live, "named", "cat /etc/resolv.conf")
    assert resolver == "nameserver 192.0.2.53\nsearch example.org\noptions ndots:2 rotate\n"


NESTED = """
apiVersion: v1
kind: ConfigMap
metadata: { name: whole }
data: { app.ini: a }
---
apiVersion: v1
kind: Secret
metadata: { name: nested-part }
stringData: { one.ini: b }
"""


async def test_volumes_and_parts_of_them_can_be_mounted_below_one_that_shows_objects(live):
    await create(live, NESTED)
    await run(
        live,
        "nested",
        f"""
  containers: [{{ {CONTAINER}, volumeMounts: [
    {{ name: whole, mountPath: /opt/app }}, {{ name: part, mountPath: /opt/app/conf.d/secret }},
    {{ name: part, mountPath: /opt/app/one.ini, subPath: one.ini }},
    {{ name: scratch, mountPath: /opt/app/cache }}] }}]
  volumes:
  - {{ name: whole, configMap: {{ name: whole }} }}
  - {{ name: part, secret: {{ secretName: nested-part }} }}
  - {{ name: scratch, emptyDir: {{}} }}
""",
    )
    script = "cd /opt/app; cat app.ini conf.d/secret/one.ini one.ini; echo c > cache/file; cat cache/file"
    assert await sh(live, "nested", script) == "abbc\n"
    changed = await live.client.get(config_pb2.ConfigMap, "whole")
    changed.data["app.ini"] = "new"
    await live.client.update(changed)
    await until_shell(live, "nested", "cat /opt/app/app.ini", "new")
    assert await sh(live, "nested", "cat /opt/app/conf.d/secret/one.ini") == "b"


def sleeper(name: str) -> core_pb2.Pod:
    return pod_on_n1(name, core_pb2.Container(name="main", image=IMAGE, command=["sleep", "1000"]))


async def read(live: Live, pod: str, path: str) -> bytes:
    out, err, code = await live.exec(pod, "cat", path)
    assert (err, code) == (b"", 0)
    return out


async def test_a_valid_token_is_in_the_container_and_not_on_the_host(live: Live):
    before = [os.path.lexists(path) for path in ("/run/secrets", PATH)]
    pod = sleeper("asker")
    pod.spec.security_context.run_as_user = 4321
    await live.run(pod)
    assert await read(live, "asker", f"{PATH}/ca.crt") == CA.certificate
    assert await read(live, "asker", f"{PATH}/namespace") == b"default"
    review = await live.client.access.review_token((await read(live, "asker", f"{PATH}/token")).decode())
    assert review.user.username == "system:serviceaccount:default:default"
    assert (await live.exec("asker", "stat", "-L", "-c", "%a %u", f"{PATH}/token"))[0] == b"600 4321\n"
    assert [os.path.lexists(path) for path in ("/run/secrets", PATH)] == before
    if live.runtime == "process":
        # An overlay would show other inodes, and nobody could connect to the sockets.
        entries = [entry for entry in Path("/run").iterdir() if entry.is_socket() or entry.name == "lock"]
        expected = "".join(f"{entry.stat().st_dev} {entry.stat().st_ino}\n" for entry in entries)
        shown, _, _ = await live.exec("asker", "stat", "-L", "-c", "%d %i", *map(str, entries))
        assert shown.decode() == expected


async def test_a_secret_may_be_mounted_above_the_token(live: Live):
    metadata = meta_pb2.ObjectMeta(name="composed", namespace="default")
    await live.client.create(config_pb2.Secret(metadata=metadata, data={"word": b"hush"}))
    pod = sleeper("composed")
    pod.spec.volumes.add(name="composed").secret.secret_name = "composed"
    pod.spec.containers[0].volume_mounts.add(name="composed", mount_path="/run/secrets")
    await live.run(pod)
    assert await read(live, "composed", "/run/secrets/word") == b"hush"
    assert await read(live, "composed", f"{PATH}/namespace") == b"default"
