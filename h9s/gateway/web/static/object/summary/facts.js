// The facts that matter for each kind, as pairs of term and value.

import { backupFacts, restoreFacts } from "../../backups/cards.js";
import { isHidden } from "../../cluster/permissions.js";
import { autoscalersOf, needsOf, podSpecOf, servicesSelecting } from "../../cluster/relations.js";
import { resourceOf } from "../../cluster/resources.js";
import { cluster } from "../../cluster/state.js";
import { revisionOf } from "../../cluster/status.js";
import { age, chips, text } from "../../components/basics.js";
import { h } from "../../core/dom.js";
import { bytes, duration } from "../../core/format.js";
import { pairsOf } from "../../core/objects.js";
import { linkTo, someLinks } from "../../lists/columns.js";
import { nodesOf } from "../../lists/copies.js";
import { classOf, isDefaultClass, runTime, scheduleText, sizeOf } from "../../lists/wording.js";
import { keepersOf } from "../../storage/cards.js";
import { groupLink } from "../../storage/origins.js";

const NEEDS = [
  ["ConfigMap", "ConfigMaps"],
  ["Secret", "Secrets"],
  ["PersistentVolumeClaim", "Claims"],
  ["ServiceAccount", "Account"],
];

const plain = (value) => value != null && value !== "" && text(value);
const links = (objects) => objects.length > 0 && someLinks(objects, 5);
const ago = (time) => time && age(time, " ago");

/** @param {Fields} selector */
function selector({ matchLabels, matchExpressions = [] } = {}) {
  const expression = ({ key, operator, values = [] }) => `${key} ${operator} ${values.join(", ")}`;
  return chips([...pairsOf(matchLabels), ...matchExpressions.map(expression)]);
}

function needs(object) {
  const { namespace } = object.metadata;
  const item = ([kind, name]) => {
    const isMissing = !cluster.get(kind, namespace, name) && !isHidden(kind, namespace);
    return h(
      "p",
      null,
      isMissing ? [text(name), h("span", { class: "muted" }, " (missing)")] : linkTo(kind, name, namespace),
    );
  };
  const byKind = Map.groupBy(needsOf(object), ([kind]) => kind);
  return NEEDS.map(([kind, term]) => [term, byKind.get(kind)?.map(item)]);
}

const services = (object, pod) => ["Services", links(servicesSelecting(object.metadata.namespace, pod))];

/** @param {Fields} strategy */
function strategy({ type, rollingUpdate: { maxSurge, maxUnavailable, partition } = {} } = {}) {
  const limits = [maxSurge && `${maxSurge} extra`, maxUnavailable && `${maxUnavailable} unavailable`].filter(Boolean);
  const detail = limits.length ? `At most ${limits.join(" and ")}` : partition > 0 && `From pod ${partition} on`;
  return (
    type && [type === "RollingUpdate" ? "Rolling update" : type, detail && h("p", { class: "muted small" }, detail)]
  );
}

function workload(object) {
  const { kind, spec } = object;
  return [
    ["Version", revisionOf(object) || null],
    ["Strategy", strategy(spec.strategy ?? spec.updateStrategy)],
    ["Selector", kind === "ReplicationController" ? chips(pairsOf(spec.selector)) : selector(spec.selector)],
    ["Autoscaler", links(autoscalersOf(object))],
    services(object, spec.template),
  ];
}

function metric({ type, resource }, { currentMetrics = [] } = {}) {
  if (!resource) return type;
  const value = (of) =>
    of?.averageUtilization === undefined ? (of?.averageValue ?? "unknown") : `${of.averageUtilization}%`;
  const current = currentMetrics.find((each) => each.resource?.name === resource.name)?.resource.current;
  return `${resource.name}: ${value(current)}, target ${value(resource.target)}`;
}

const size = (object) => ["Size", sizeOf(object)];
const volume = (object) => [
  ["Access", chips(object.spec.accessModes)],
  ["Class", linkTo("StorageClass", classOf(object))],
];
/** @param {ApiObject} object */
const addresses = ({ status }) => chips(status?.loadBalancer?.ingress?.map((each) => each.ip ?? each.hostname));

/** @type {Record<string, (object: ApiObject) => Child[][]>} */
const FACTS = {
  Deployment: workload,
  StatefulSet: workload,
  DaemonSet: workload,
  ReplicaSet: workload,
  ReplicationController: workload,
  Pod: (pod) => [
    ["Node", linkTo("Node", pod.spec.nodeName)],
    ["Address", plain(pod.status?.podIP)],
    ["Phase", plain(pod.status?.phase)],
    ["Restart policy", pod.spec.restartPolicy],
    ["QoS class", plain(pod.status?.qosClass)],
    services(pod, pod),
  ],
  Job: (job) => [
    ["Started", ago(job.status?.startTime)],
    ["Duration", job.status?.startTime && duration(runTime(job))],
    ["Pods at once", job.spec.parallelism],
    ["Retries allowed", job.spec.backoffLimit],
    ["Deadline", job.spec.activeDeadlineSeconds && duration(job.spec.activeDeadlineSeconds)],
  ],
  CronJob: ({ spec, status }) => [
    [
      "Schedule",
      [
        text(scheduleText(spec)),
        !scheduleText(spec).startsWith(spec.schedule) && h("p", { class: "muted mono" }, spec.schedule),
      ],
    ],
    ["Last run", ago(status?.lastScheduleTime) ?? "Never"],
    ["Last success", ago(status?.lastSuccessfulTime)],
    ["Concurrency", spec.concurrencyPolicy],
  ],
  Service: (service) => [
    ["Type", service.spec.type],
    ["Address", plain(service.spec.externalName ?? service.spec.clusterIP)],
    ["From outside", addresses(service)],
    ["Selector", chips(pairsOf(service.spec.selector))],
  ],
  Ingress: (ingress) => [
    ["Class", plain(ingress.spec.ingressClassName)],
    ["Addresses", addresses(ingress)],
  ],
  Node: ({ spec, status: { addresses: found, nodeInfo = {} } = {} }) => [
    ["Addresses", chips(found?.map((each) => each.address))],
    ["Pod addresses", plain(spec?.podCIDR)],
    ["Runtime", plain(nodeInfo.containerRuntimeVersion)],
    ["Howbelet", plain(nodeInfo.kubeletVersion)],
    ["System", plain([nodeInfo.operatingSystem, nodeInfo.architecture].filter(Boolean).join(", "))],
    ["Taints", chips(spec?.taints?.map(({ key, value, effect }) => `${key}${value ? `=${value}` : ""}:${effect}`))],
  ],
  ConfigMap: ({ immutable }) => [["Immutable", immutable && "Yes"]],
  Secret: ({ type, immutable }) => [
    ["Type", plain(type)],
    ["Immutable", immutable && "Yes"],
  ],
  PersistentVolumeClaim: (claim) => [...volume(claim), ["Volume", linkTo("PersistentVolume", claim.spec.volumeName)]],
  ClaimSnapshot: (snapshot) => [
    ["Claim", linkTo("PersistentVolumeClaim", snapshot.spec.claimName, snapshot.metadata.namespace)],
    ["Group", groupLink(snapshot)],
    ["Kept on", plain(keepersOf(snapshot))],
    ["Size", snapshot.status?.sizeBytes && bytes(Number(snapshot.status.sizeBytes))],
  ],
  ClusterBackup: backupFacts,
  BackupRestore: restoreFacts,
  PersistentVolume: (object) => [
    size(object),
    ...volume(object),
    ["Claim", linkTo("PersistentVolumeClaim", object.spec.claimRef?.name, object.spec.claimRef?.namespace)],
    ["NFS server", plain(object.spec.nfs?.server)],
    ["Path", plain((object.spec.local ?? object.spec.hostPath ?? object.spec.nfs)?.path)],
    ["Nodes", chips(nodesOf(object))],
    ["Reclaim policy", object.spec.persistentVolumeReclaimPolicy],
  ],
  StorageClass: (object) => [
    ["Provisioner", plain(object.provisioner)],
    ["Default", isDefaultClass(object) ? "Yes" : "No"],
    ["Binding", object.volumeBindingMode],
    ["Reclaim policy", object.reclaimPolicy],
    ["Claims", links(cluster.all("PersistentVolumeClaim").filter((claim) => classOf(claim) === object.metadata.name))],
  ],
  HorizontalPodAutoscaler: ({ metadata, spec, status }) => [
    ["Scales", linkTo(spec.scaleTargetRef.kind, spec.scaleTargetRef.name, metadata.namespace)],
    ["Range", `${spec.minReplicas ?? 1} to ${spec.maxReplicas} pods`],
    ["Pods", status?.currentReplicas],
    ["Metrics", chips(spec.metrics?.map((each) => metric(each, status)))],
    ["Last scaled", ago(status?.lastScaleTime)],
  ],
  PodDisruptionBudget: ({ spec, status }) => [
    ["Selector", selector(spec.selector)],
    ["Healthy pods", `${status?.currentHealthy ?? 0}, at least ${status?.desiredHealthy ?? 0} wanted`],
    ["May be evicted", status?.disruptionsAllowed ?? 0],
  ],
};

export function factsOf(object) {
  const kind = resourceOf(object)?.kind;
  if (!kind) return [["API version", text(object.apiVersion)]];
  return [...(FACTS[kind]?.(object) ?? []), ...(podSpecOf(object) || kind === "Ingress" ? needs(object) : [])];
}
