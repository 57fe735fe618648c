"""Variables of real containers, of every source."""

from __future__ import annotations

import pytest

from h9s.api.manifests.codec import load_manifests
from h9s.api.workloads import pods
from tests.integration.kubelet.drivers import IMAGE
from tests.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def create(live, text):
    for obj in load_manifests(text):
        obj.metadata.namespace = "default"
        await live.client.create(obj)


OBJECTS = """
apiVersion: v1
kind: ConfigMap
metadata: { name: settings }
data: { colour: red, SIZE: xl }
---
apiVersion: v1
kind: Secret
metadata: { name: login }
data: { user: Ym9i, word: aHVzaA== }
"""

POD = f"""
apiVersion: v1
kind: Pod
metadata: {{ name: knowing, labels: {{ app: shop }} }}
spec:
  nodeName: n1
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: '{IMAGE}'
    command: [sh, -c, 'echo $(WORD) $0 $1; env; echo end; sleep 1000', '$(COLOUR)', '$$(COLOUR)']
    resources: {{ requests: {{ cpu: 100m }}, limits: {{ memory: 64Mi }} }}
    envFrom:
    - configMapRef: {{ name: settings }}
    - secretRef: {{ name: login }}
      prefix: LOGIN_
    - configMapRef: {{ name: nothing, optional: true }}
    env:
    - {{ name: LITERAL, value: plain }}
    - {{ name: COLOUR, valueFrom: {{ configMapKeyRef: {{ name: settings, key: colour }} }} }}
    - {{ name: WORD, valueFrom: {{ secretKeyRef: {{ name: login, key: word }} }} }}
    - {{ name: NONE, valueFrom: {{ secretKeyRef: {{ name: login, key: none, optional: true }} }} }}
    - {{ name: NAME, valueFrom: {{ fieldRef: {{ fieldPath: metadata.name }} }} }}
    - {{ name: APP, valueFrom: {{ fieldRef: {{ fieldPath: "metadata.labels['app']" }} }} }}
    - {{ name: NODE, valueFrom: {{ fieldRef: {{ fieldPath: spec.nodeName }} }} }}
    - {{ name: ADDRESS, valueFrom: {{ fieldRef: {{ fieldPath: status.podIP }} }} }}
    - {{ name: CPU, valueFrom: {{ resourceFieldRef: {{ resource: requests.cpu, divisor: 1m }} }} }}
    - {{ name: MEMORY, valueFrom: {{ resourceFieldRef: {{ resource: limits.memory, divisor: 1Mi }} }} }}
    - {{ name: GREETING, value: '$(NAME)/$(WORD)/$(SIZE)/$(NO)' }}
"""


async def test_variables_of_every_source_are_there(live):
    await create(live, OBJECTS)
    await create(live, POD)
    pod = await live.until_pod("knowing", pods.is_ready)

    async def said():
        return (await live.logs("knowing")).endswith(b"\nend\n")

    await until(said)
    first, *lines = (await live.logs("knowing")).decode().splitlines()
    assert first == "hush red $(COLOUR)"
    found = dict(line.split("=", 1) for line in lines if "=" in line)
    wanted = {
        "colour": "red",
        "SIZE": "xl",
        "LOGIN_user": "bob",
        "LOGIN_word": "hush",
        "LITERAL": "plain",
        "COLOUR": "red",
        "WORD": "hush",
        "NAME": "knowing",
        "APP": "shop",
        "NODE": "n1",
        "ADDRESS": pod.status.pod_ip,
        "CPU": "100",
        "MEMORY": "64",
        "GREETING": "knowing/hush/xl/$(NO)",
    }
    assert {name: found.get(name) for name in wanted} == wanted
    assert "NONE" not in found


async def test_a_container_waits_for_what_its_variables_come_from_and_starts_when_it_is_there(live):
    await create(
        live,
        f"""
apiVersion: v1
kind: Pod
metadata: {{ name: waiting }}
spec:
  nodeName: n1
  terminationGracePeriodSeconds: 0
  containers:
  - {{ name: ready, image: '{IMAGE}', command: [sleep, '1000'] }}
  - name: main
    image: '{IMAGE}'
    command: [sh, -c, 'echo $WORD; sleep 1000']
    env: [{{ name: WORD, valueFrom: {{ secretKeyRef: {{ name: late, key: word }} }} }}]
""",
    )

    def waits(pod):
        found = {one.name: one for one in pod.status.container_statuses}
        return (
            found
            and found["ready"].state.HasField("running")
            and found["main"].state.waiting.reason == "CreateContainerConfigError"
        )

    pod = await live.until_pod("waiting", waits)
    assert pod.status.container_statuses[1].state.waiting.message == "secret 'late' not found"
    await create(live, "{apiVersion: v1, kind: Secret, metadata: {name: late}, data: {}}")
    await live.until_pod(
        "waiting",
        lambda pod: "has no key 'word'" in pod.status.container_statuses[1].state.waiting.message,
    )
    secret = "{apiVersion: v1, kind: Secret, metadata: {name: late}, data: {word: bm93}}"
    for obj in load_manifests(secret):
        obj.metadata.namespace = "default"
        await live.client.update(obj)
    await live.until_pod("waiting", pods.is_ready)

    async def said():
        return await live.logs("waiting", container="main") == b"now\n"

    await until(said)
