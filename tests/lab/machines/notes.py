"""An application for backups: a loaded image that serves a claim and a host path."""

from __future__ import annotations

from cluster.lab.bare.laboratory import BareLaboratory
from tests.waiting import block_until, expiring

#: No registry has such a name.
IMAGE = "loaded.invalid/notes:1"
LOAD_IMAGE = f"""
docker run --name notes --network none busybox sh -c 'mkdir /www; echo image >/www/note'
docker commit notes {IMAGE}
docker rm notes
docker save {IMAGE} | howbectl image load -
"""
#: Has a line for each start on a host, with what the pod found. No backup has it.
STARTS = "/srv/starts/found"
MANIFESTS = f"""
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: notes}}
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 10Mi}}}}}}
---
apiVersion: v1
kind: Service
metadata: {{name: notes}}
spec: {{type: NodePort, selector: {{app: notes}}, ports: [{{port: 80, nodePort: 30080}}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: notes}}
spec:
  selector: {{matchLabels: {{app: notes}}}}
  template:
    metadata:
      labels: {{app: notes}}
      annotations: {{h9s.io/backup-volumes: folder}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: notes
        image: {IMAGE}
        command: [sh, -c, 'cd /www; echo `cat note */note` | tee -a {STARTS} >index.html; exec httpd -f']
        volumeMounts:
        - {{name: claim, mountPath: /www/claim}}
        - {{name: folder, mountPath: /www/folder}}
        - {{name: starts, mountPath: /srv/starts}}
      volumes:
      - {{name: claim, persistentVolumeClaim: {{claimName: notes}}}}
      - {{name: folder, hostPath: {{path: /srv/notes, type: DirectoryOrCreate}}}}
      - {{name: starts, hostPath: {{path: /srv/starts, type: DirectoryOrCreate}}}}
"""
WRITE = """
howbectl rollout status deployment/notes
howbectl exec deployment/notes -- sh -c 'echo claim >/www/claim/note; echo folder >/www/folder/note'
"""
WHOLE = "image claim folder\n"


def await_answer(lab: BareLaboratory, host: str, port: int = 30080) -> str:
    """What the pod found when it started."""
    ask = f"curl --silent --max-time {expiring(2)} {lab.address(host)}:{port} || true"
    return block_until(lambda: lab.run(host, "sh", "-c", ask))
