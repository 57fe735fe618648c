from h9s._pb import core_pb2
from h9s.api.manifests.codec import load_manifests
from h9s.cli.describe.containers import add_environment, add_mounts, add_volumes
from h9s.cli.describe.description import Section

POD = """
apiVersion: v1
kind: Pod
metadata: { name: web }
spec:
  containers:
  - name: main
    image: app
    envFrom:
    - { configMapRef: { name: settings }, prefix: P_ }
    - { secretRef: { name: login, optional: true } }
    env:
    - { name: A, value: plain }
    - { name: B, valueFrom: { configMapKeyRef: { name: settings, key: b } } }
    - { name: C, valueFrom: { secretKeyRef: { name: login, key: c, optional: true } } }
    - { name: D, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
    - { name: E, valueFrom: { resourceFieldRef: { resource: limits.cpu, containerName: side } } }
    volumeMounts:
    - { name: config, mountPath: /config, readOnly: true }
    - { name: disk, mountPath: /disk, subPath: part }
  volumes:
  - { name: config, configMap: { name: settings, optional: true, items: [{ key: a, path: x/a }] } }
  - { name: login, secret: { secretName: login } }
  - { name: scratch, emptyDir: { medium: Memory, sizeLimit: 1Gi } }
  - { name: host, hostPath: { path: /var/log, type: Directory } }
  - { name: disk, persistentVolumeClaim: { claimName: disk, readOnly: true } }
  - { name: own, ephemeral: { volumeClaimTemplate: { spec: { accessModes: [ReadWriteOnce] } } } }
  - name: all
    projected:
      sources:
      - configMap: { name: settings }
      - secret: { name: login, items: [{ key: c, path: c }] }
      - downwardAPI: { items: [{ path: name, fieldRef: { fieldPath: metadata.name } }] }
      - serviceAccountToken: { path: token }
  - name: fields
    downwardAPI: { items: [{ path: cpu, resourceFieldRef: { containerName: main, resource: limits.cpu } }] }
"""


def loaded() -> core_pb2.Pod:
    (pod,) = load_manifests(POD)
    assert isinstance(pod, core_pb2.Pod)
    return pod


def described(put, *arguments):
    section = Section()
    put(section, *arguments)
    return [" ".join(line.split()) for line in section.lines()]


def test_variables_show_their_source_but_no_secrets():
    pod = loaded()
    assert described(add_environment, pod.spec.containers[0]) == [
        "Environment From: configmap settings, each with the prefix P_",
        "secret login, optional",
        "Environment: A: plain",
        "B: <key b of configmap settings>",
        "C: <key c of secret login, optional>",
        "D: (metadata.name)",
        "E: (limits.cpu of side)",
    ]


def test_mounts():
    pod = loaded()
    assert described(add_mounts, pod.spec.containers[0]) == [
        "Mounts: /config from config (ro)",
        "/disk from disk (rw, part part)",
    ]


def test_volumes_show_their_source():
    pod = loaded()
    assert described(add_volumes, pod.spec.volumes) == [
        "Volumes:",
        "config: configmap settings, optional",
        "a at x/a",
        "login: secret login",
        "scratch: initially empty, in memory, at most 1Gi; deleted with the pod",
        "host: path on the node: /var/log (Directory)",
        "disk: claim disk (ro)",
        "own: a claim of its own, which is deleted with the pod",
        "all: several sources",
        "configmap settings",
        "secret login",
        "c at c",
        "the pod's own fields",
        "metadata.name at name",
        "a token for the service account, at token",
        "fields: the pod's own fields",
        "limits.cpu of main at cpu",
    ]
    assert described(add_volumes, []) == []
