"""The table of troubled objects, with what a diagnosis must say of each."""

from h9s._pb.apps_pb2 import DaemonSet, Deployment, ReplicaSet, StatefulSet
from h9s._pb.autoscaling_pb2 import HorizontalPodAutoscaler
from h9s._pb.batch_pb2 import CronJob, Job
from h9s._pb.config_pb2 import ResourceQuota, Secret
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.networking_pb2 import Ingress, IngressClass, NetworkPolicy
from h9s._pb.policy_pb2 import PodDisruptionBudget
from h9s._pb.services_pb2 import EndpointSlice, Service
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.details import Check, Details, Fault
from h9s.api.volumes import storage
from h9s.api.workloads.pod_templates import REVISION_ANNOTATION
from h9s.controllers import lost_pods
from tests.builders.metadata import START
from tests.builders.volumes import volume_on
from tests.unit.diagnosis.objects import (
    LOST,
    READY,
    asking,
    backing_off,
    deployment,
    event,
    job,
    made,
    pending,
    shop_pod,
    sized_node,
)

LONG_AGO = "2020-01-01T00:00:00Z"
RUNS = {"state": {"running": {"startedAt": LONG_AGO}}}
SILENT = {
    "type": "Ready",
    "status": "Unknown",
    "reason": "NodeStatusUnknown",
    "message": "no heartbeat from its howbelet for 8 s",
}
STOPPED = {
    **SILENT,
    "reason": "HowbeletStopped",
    "message": "its howbelet has been down for 40 s; its machine is up",
    "lastTransitionTime": LONG_AGO,
}
GONE = {"deletionTimestamp": LONG_AGO}
HELD = {**GONE, "finalizers": ["example.com/hold"]}
TAKEN = {"type": "IngressControllerReady", "status": "False", "message": "port 80 is taken"}
PREEMPTED = {"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler"}
SERVICE = made(Service, "shop", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]})
SLICE = made(
    EndpointSlice,
    "shop-1",
    metadata={"labels": {"kubernetes.io/service-name": "shop"}},
    endpoints=[{}],
    ports=[{"port": 8080}],
)
INGRESS = made(
    Ingress, "front", spec={"defaultBackend": {"service": {"name": "shop", "port": {"number": 80}}}}
)
ALIAS = made(Service, "shop", spec={"type": "ExternalName", "externalName": "shop.example"})
OTHER_DEFAULT = made(
    IngressClass,
    "other",
    metadata={"annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}},
    spec={"controller": "example.com/other"},
)
DB = made(StatefulSet, "db", spec={"replicas": 1})
TEMPLATE = {"template": {"metadata": {"labels": {"app": "web"}}}}
CLAIM = made(PersistentVolumeClaim, "data", spec={"storageClassName": "ssd"})
VOLUMES = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
OVER_QUOTA = {"fault": Fault.QUOTA_EXCEEDED, "kind": "ResourceQuota", "name": "q", "value": "storage=1Mi"}
UNBOUND = pending('persistentvolumeclaim "data" is not bound yet', volumes=VOLUMES)
ASKED = {"volume.kubernetes.io/storage-provisioner": "a.test/b"}
AWAITING = asking(volumes=VOLUMES)
AWAITING.status.nominated_node_name = "n2"
AWAITING.status.conditions.add(
    type="PodScheduled",
    status="False",
    reason="WaitingForVolume",
    message="waiting for the provisioner a.test/b",
)


def unready(container, **spec):
    return shop_pod("a", "web-1", container=container, conditions=(), **spec)


def waiting(reason, message=""):
    return unready({"state": {"waiting": {"reason": reason, "message": message}}})


def failing(reason, fault, **details):
    """Return a pod that waits, and the event that says why."""
    details |= {"container": "app", "waiting": reason.replace("ImagePullBackOff", "ErrImagePull")}
    return [waiting(reason, "it fails"), event("a", "it has failed", "Failed", fault=fault, **details)]


def creating(seconds, owner="web-1"):
    found = shop_pod(
        "a",
        owner,
        phase="Pending",
        conditions=(),
        container={"state": {"waiting": {"reason": "ContainerCreating"}}},
    )
    found.metadata.creation_timestamp.seconds = START - seconds
    return found


def told(seconds, details):
    """Return the event that the controller of nodes wrote about `stranded` so many seconds ago."""
    found = event("db-0", lost_pods.message_of(details), "NodeNotReady", **details._asdict())
    found.last_timestamp.seconds = START - seconds
    return found


def denied(fault, **details):
    found = event("web", "Error creating: no", "FailedCreate", fault=fault, **details)
    return [refused("no"), found]


def unbindable():
    found = event("new", "no", "FailedBinding", **OVER_QUOTA)
    found.count = 2
    return found


def autoscaler(condition, fault):
    failed = {"type": condition, "status": "False", "reason": "Failed", "message": "it cannot"}
    found = made(HorizontalPodAutoscaler, "h", status={"conditions": [failed]})
    return [found, event("h", "it cannot", "Failed", fault=fault)]


def daemon_set(**spec):
    return made(DaemonSet, "agent", spec={"template": {"spec": spec}})


def refused(message):
    failure = {"type": "ReplicaFailure", "status": "True", "message": message}
    return made(Deployment, "web", spec={"replicas": 1}, status={"conditions": [failure]})


def guarded(*ports):
    policy = made(NetworkPolicy, "guard", spec={"ingress": [{"ports": [each]} for each in ports]})
    return [SERVICE, SLICE, policy, shop_pod("a", ports=[{"name": "http", "containerPort": 8080}])]


def stranded():
    found = made(Pod, "db-0", "db", metadata=GONE, spec={"nodeName": "n1"}, status={"reason": "NodeLost"})
    found.metadata.owner_references[0].kind = "StatefulSet"
    found.status.message = lost_pods.message_of(lost_pods.outlook(found, []))
    return found


def with_local_volume(seconds, *, provisioner=storage.LOCAL_PATH, home="n1"):
    """Return a StatefulSet whose node has been away for so long. It has no events, as after their expiry."""
    lost, silent = stranded(), sized_node("n1", conditions=[SILENT])
    lost.spec.volumes.add().persistent_volume_claim.claim_name = "data"
    silent.status.conditions[0].last_transition_time.seconds = START - seconds
    volume = volume_on(home, namespace="shop", provisioner=provisioner)
    volume.metadata.name = "pv"
    return [DB, lost, silent, volume, made(PersistentVolumeClaim, "data", spec={"volumeName": "pv"})]


def served_from(*nodes):
    endpoints = [{"nodeName": name} for name in nodes]
    piece = made(
        EndpointSlice, "shop-1", metadata={"labels": dict(SLICE.metadata.labels)}, endpoints=endpoints
    )
    return [SERVICE, piece, sized_node("n1", conditions=[SILENT]), sized_node("n2")]


def rolling(old, new):
    """Return a Deployment with a pod of each version, of which one is ready."""
    old.metadata.owner_references[0].uid = "web-0"
    web, current, *below = deployment(old, new, ready=1)
    for each in (web, current):
        each.metadata.annotations[REVISION_ANNOTATION] = "2"
    web.status.replicas, web.status.updated_replicas = 2, 1
    return [web, current, made(ReplicaSet, "web-0", "web"), *below]


def initializing(**spec):
    ready = {"type": "Ready", "status": "False", "lastTransitionTime": LONG_AGO}
    status = {"conditions": [ready], "initContainerStatuses": [{"name": "wait", **RUNS}]}
    spec |= {"nodeName": "n1", "initContainers": [{"name": "wait"}]}
    return made(Pod, "db-0", "db", spec=spec, status=status)


ON_ITS_NODE = Details(text="its volume is there", advice="start n1")
#: Objects, and what is said of the first: `level/label: cause => next step`.
CASES = [
    (
        [sized_node("n1", conditions=[STOPPED])],
        r"error/Not ready: .* down for \d+[dy].*, but its machine is up => start h9s on n1",
    ),
    ([creating(119)], "busy/Starting:  => $"),
    (
        [creating(120), sized_node("n1")],
        "warning/Not started: the node n1 has not started it .* => .* doctor",
    ),
    (deployment(creating(210)), "warning/Not started: its pod still waits"),
    (deployment(creating(5), sized_node("n1", conditions=[SILENT])), "error/Node lost: .* n1 is not ready"),
    (deployment(shop_pod("a", "web-1"), sized_node("n1", conditions=[SILENT]), ready=1), "warning/Node lost"),
    ([made(Job, "once", status={"active": 1}), creating(5, "once")], "busy/Starting"),
    (
        [daemon_set(nodeSelector={"gpu": "yes"}), sized_node("n1")],
        "warning/No nodes: .* the only node lacks the label gpu=yes",
    ),
    (
        [daemon_set(), sized_node("n1", taints=[{"key": "db", "effect": "NoSchedule"}])],
        "warning/No nodes: .* has the taint db",
    ),
    (
        [daemon_set(nodeSelector={"node-role.kubernetes.io/control-plane": "true"})],
        "warning/.* => .* h9s.io/server",
    ),
    ([made(Service, "shop", spec={"type": "LoadBalancer"}), SLICE], "warning/No address"),
    ([UNBOUND], "error/Unschedulable: .* PersistentVolumeClaim “data” does not exist"),
    (autoscaler("AbleToScale", Fault.NOT_FOUND), "error/No target"),
    (
        autoscaler("ScalingActive", Fault.REQUEST_MISSING),
        "warning/No metrics: .* => set that resource request on each container",
    ),
    ([DB, stranded(), told(5, ON_ITS_NODE)], "error/.* its volume is there => start n1$"),
    (with_local_volume(599), "error/Node lost: .* => start the machine .* on n1$"),
    (
        with_local_volume(600),
        "error/.* => start n1 again; .* volume restore .* backup ls.* discard the data .* pvc -n shop data",
    ),
    (
        with_local_volume(86_400, provisioner=""),
        "error/.* => start n1 again; if it is permanently lost, discard",
    ),
    (
        with_local_volume(600, home="n2"),
        "error/.* => start n1 again; .* it is powered off, .* delete node n1`$",
    ),
    (with_local_volume(599, home="n2"), "error/Node lost: .* => start the machine .* on n1$"),
    (served_from("n1"), "warning/Node lost: its endpoints are only on nodes that are not ready: n1"),
    (served_from("n1", "n2"), "ok/Ready"),
    (served_from("n1", ""), "ok/Ready"),
    (denied(Fault.WEBHOOK_FAILED), "error/Blocked: .* => bring the webhook's Service back"),
    (
        [made(PersistentVolumeClaim, "big"), event("big", "no", **OVER_QUOTA)],
        "error/.* => .* increase the quota",
    ),
    (
        [asking(), unbindable()],
        "error/.* is not allowed to assign it a node: the quota “q” .* => .* increase the quota",
    ),
    ([creating(5), event("a", "restore it", "VolumeInBackup")], "busy/Starting:  => $"),
    # Older versions write no details, and newer ones may write others.
    ([waiting("ErrImagePull", "access denied")], "error/No image: access denied => check the image name"),
    (failing("ErrImagePull", "Novel"), "error/No image: it fails => check"),
    ([waiting("Any", "secret 'db' not found")], "error/Cannot start: .* secret 'db' not found =>"),
    ([refused("over the quota")], "error/Blocked: .* over the quota => .* fix the cause of the rejection"),
    ([DB, stranded()], "error/Node lost: .* is not replaced. Start n1 again"),
    ([unready(RUNS), event("a", "Health check failed: no db", "Unhealthy")], r"warning/.* failed: no db\)"),
    # The details of an earlier failure say nothing of this one.
    ([waiting("Other", "no device"), failing("Any", Fault.NOT_FOUND)[1]], "error/.* no device =>"),
    ([shop_pod("a", container=RUNS)], "ok/Running:  => $"),
    (
        [unready(backing_off(reason="OOMKilled"), resources={"limits": {"memory": "16Mi"}})],
        "error/Out of memory: .* its limit of 16Mi => raise its memory limit",
    ),
    ([unready(backing_off(exitCode=127))], r"error/.* not found\) => .*logs -c app --previous pod/a -n shop"),
    ([unready(backing_off(reason="Completed"))], "error/.* expected to keep running => .* Job"),
    (failing("ImagePullBackOff", Fault.IMAGE_NOT_FOUND), "error/.* shop:2 does not exist in its registry"),
    (failing("ErrImagePull", Fault.PULL_DENIED), "error/.* requires a login => .* imagePullSecrets"),
    (failing("ErrImagePull", Fault.REGISTRY_UNREACHABLE), "error/.* cannot be reached"),
    (
        failing("Any", Fault.KEY_NOT_FOUND, kind="Secret", name="db", value="url"),
        "error/.* => add that key to the Secret “db”",
    ),
    (failing("Any", Fault.COMMAND_NOT_FOUND, value="srve"), "error/.* “srve” was not found in its image"),
    ([unready(RUNS, readinessProbe={})], "warning/Not ready: the readiness probe of container app fails =>"),
    ([unready(RUNS, readinessProbe={"initialDelaySeconds": 2**31 - 1})], "busy/Starting"),
    (
        [
            unready(RUNS),
            event("a", "Health check failed: no db", container="app", check=Check.HEALTH, text="no db"),
        ],
        r"warning/.* health check .* \(no db\)",
    ),
    (
        [
            unready(backing_off(exitCode=137), livenessProbe={}),
            event(
                "a",
                "Stopping container app: its liveness probe failed",
                "Killing",
                "Normal",
                container="app",
                check=Check.LIVENESS,
            ),
            event(
                "a",
                "Liveness probe failed: refused",
                container="app",
                check=Check.LIVENESS,
                text="nothing listens on port 80",
            ),
        ],
        r"error/.* its liveness probe fails \(nothing listens on port 80\)",
    ),
    (
        [shop_pod("a", conditions=[LOST]), sized_node("n1", conditions=[SILENT])],
        "error/Node lost: the node n1 is not ready => start the machine",
    ),
    ([asking(nodeName="n9")], "error/.* the node n9 does not exist"),
    ([asking(schedulerName="mine")], "warning/.* the scheduler “mine”"),
    ([made(Pod, "a", status={"nominatedNodeName": "n2"})], "busy/.* make room for it on n2"),
    ([AWAITING], "busy/.* it is waiting for the provisioner a.test/b"),
    (
        [AWAITING, made(PersistentVolumeClaim, "data", metadata={"annotations": ASKED})],
        "warning/.* => check that the provisioner a.test/b is installed",
    ),
    ([shop_pod("a", phase="Failed", conditions=[PREEMPTED])], "error/Preempted: .* => .* priorityClassName"),
    (
        [pending("1 Insufficient cpu", requests={"cpu": "3"}), sized_node("n1")],
        "error/.* the only node has too little free cpu => lower .* from 3 to 2; then it fits on n1",
    ),
    (
        [
            pending("1 Too many pods"),
            sized_node("n1"),
            event("new", "full", "FailedScheduling", text="it is full of pods"),
        ],
        "error/.* of pods => it fits on n1 now",
    ),
    (
        [DB, stranded(), told(5, lost_pods.outlook(stranded(), []))],
        "error/Node lost: .* is not replaced => start n1 again; .* see docs/operating/machine-failure.md$",
    ),
    (
        rolling(shop_pod("b", "web-1"), waiting("InvalidImageName")),
        "warning/Rollout stuck: 1 of 2 pods cannot start: .* rollout undo deployment/web -n shop",
    ),
    (rolling(waiting("InvalidImageName"), shop_pod("b", "web-1")), "warning/No image: (?!.*undo)"),
    (
        rolling(shop_pod("b", "web-1"), shop_pod("a", "web-1", conditions=[LOST])),
        "warning/Node lost: (?!.*undo)",
    ),
    (
        [DB, initializing()],
        "warning/Not ready: .* init container wait has to finish first => .* logs -c wait",
    ),
    ([initializing(restartPolicy="Never")], "busy/Initializing"),
    (
        [DB, made(Pod, "db-0", "db", metadata=HELD)],
        "warning/Terminating: its pod does not stop: .* finalizer",
    ),
    (
        [made(Pod, "a", metadata=GONE, spec={"nodeName": "n1"}, status={"conditions": [LOST]})],
        "error/Node lost: the node n1 is not ready",
    ),
    ([SERVICE, made(ReplicaSet, "web-0", "web", spec=TEMPLATE)], "warning/.* no pod has the label app=web"),
    ([SERVICE, made(Deployment, "blue", spec=TEMPLATE)], "idle/.* “blue” is scaled to zero"),
    (
        [
            SERVICE,
            made(Deployment, "blue", spec=TEMPLATE),
            made(Deployment, "green", spec=TEMPLATE | {"replicas": 1}),
        ],
        "warning/.* “green” has no pods",
    ),
    (
        denied(Fault.QUOTA_EXCEEDED, kind="ResourceQuota", name="q", value="pods=2"),
        "error/Blocked: .* allows only pods=2 => .* edit resourcequota/q",
    ),
    (
        denied(Fault.NOT_ADMITTED, kind="ValidatingAdmissionPolicy", name="p"),
        "error/Blocked: .* => .* validatingadmissionpolicy/p",
    ),
    ([made(Deployment, "web", metadata={"generation": 1})], "warning/Not started: .* cluster status"),
    ([made(CronJob, "nightly"), job("one", "Failed", "nightly")], "warning/Last run failed"),
    ([sized_node("n1", conditions=[SILENT])], "error/Not ready: no heartbeat from its howbelet for 8 s"),
    (
        [sized_node("n1", conditions=[SILENT | {"lastTransitionTime": LONG_AGO}])],
        r"error/.* howbelet for \d+y",
    ),
    ([sized_node("n1", conditions=[READY, TAKEN])], "warning/Ingress fails: port 80 is taken"),
    ([made(Secret, "any", metadata=HELD)], "warning/Terminating: .* the finalizer example.com/hold"),
    ([made(Namespace, "shop", metadata=GONE), CLAIM], "warning/.* contains PersistentVolumeClaim data"),
    ([made(PersistentVolumeClaim, "data", metadata=GONE), UNBOUND], "warning/.* still used by Pod new"),
    ([made(PersistentVolume, "v", status={"phase": "Failed"})], "error/.* reclaimed => read its status"),
    ([INGRESS], "error/No Service: the Service “shop” does not exist"),
    (
        [INGRESS, made(Service, "shop", spec={"ports": [{"port": 80, "protocol": "UDP"}]}), SLICE],
        "error/Port missing: .* no TCP port 80",
    ),
    ([INGRESS, ALIAS], "error/Bad backend: .* ExternalName"),
    ([INGRESS, ALIAS, OTHER_DEFAULT], "ok/Ready"),
    ([INGRESS, SERVICE, UNBOUND, CLAIM], "error/No endpoints: .* the StorageClass “ssd” does not exist"),
    ([made(Ingress, "front", spec={"ingressClassName": "nginx"})], "error/Not served"),
    ([INGRESS, SERVICE, SLICE], "warning/Not served: no ingress controller is running"),
    ([INGRESS, SERVICE, SLICE, sized_node("n1", conditions=[READY, TAKEN | {"status": "True"}])], "ok/Ready"),
    ([SERVICE], "warning/.* no pod has the label app=web"),
    (guarded(), "warning/Blocked"),
    (guarded({"port": {"intValue": 80}}, {"protocol": "UDP"}), "warning/Blocked: .* port 8080/TCP"),
    (guarded({"port": {"intValue": 8000}, "endPort": 9000}), "ok/Ready"),
    (guarded({"port": {"stringValue": "http"}}), "ok/Ready"),
    (
        [made(ResourceQuota, "q", status={"hard": {"pods": "1", "secrets": "0"}, "used": {"pods": "1"}})],
        r"warning/.* for pods \(1\) =>",
    ),
    ([made(PodDisruptionBudget, "b", status={"expectedPods": 2, "desiredHealthy": 2})], "warning/Not met"),
    (
        [
            made(
                HorizontalPodAutoscaler,
                "h",
                status={"conditions": [{"type": "ScalingActive", "status": "False"}]},
            )
        ],
        "warning/No metrics",
    ),
]
