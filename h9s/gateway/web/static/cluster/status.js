// Reads conditions, events, containers and numbers of pods from objects. Pure.

/** A custom resource may have anything in its status. */
export function conditionsOf(object) {
  const found = object.status?.conditions;
  return Array.isArray(found) ? found.filter((each) => typeof each?.type === "string") : [];
}

export const condition = (object, type) => conditionsOf(object).find((each) => each.type === type);

/** The condition, if it has this status. */
export function conditionIs(object, type, status = "True") {
  const found = condition(object, type);
  return found?.status === status ? found : undefined;
}

/** When an event was last seen, as a timestamp of the API. */
export const eventTime = (event) =>
  event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp;

const orders = new WeakMap();

function orderOf(event) {
  if (!orders.has(event)) {
    // An event's name ends with the microsecond at which it was first seen.
    const { name } = event.metadata;
    orders.set(event, { event, time: Date.parse(eventTime(event)), suffix: name.slice(name.lastIndexOf(".")) });
  }
  return orders.get(event);
}

/** Events, the latest first. */
export function latestFirst(events) {
  const byTime = (one, other) => other.time - one.time || (one.suffix < other.suffix ? 1 : -1);
  return events
    .map(orderOf)
    .sort(byTime)
    .map((each) => each.event);
}

export const hasEnded = (pod) => pod.status?.phase === "Succeeded" || pod.status?.phase === "Failed";

/** Each init container and container as `{spec, status, isInit, isSidecar, title}`. */
export function containersOf(pod) {
  const join = (specs = [], statuses = [], isListedAsInit = false) =>
    specs.map((spec) => {
      const isSidecar = isListedAsInit && spec.restartPolicy === "Always";
      const isInit = isListedAsInit && !isSidecar;
      const status = statuses.find((each) => each.name === spec.name) ?? {};
      return { spec, status, isInit, isSidecar, title: `${isInit ? "init " : ""}container ${spec.name}` };
    });
  const { spec = {}, status = {} } = pod;
  return [
    ...join(spec.initContainers, status.initContainerStatuses, true),
    ...join(spec.containers, status.containerStatuses),
  ];
}

export const newestFirst = (objects) =>
  objects.toSorted((a, b) => Date.parse(b.metadata.creationTimestamp) - Date.parse(a.metadata.creationTimestamp));

export const isFinished = (job) => Boolean(conditionIs(job, "Complete") ?? conditionIs(job, "Failed"));

/**
 * Numbers of pods: `wanted`, `ready`, and those of the current template (`updated`) and of earlier ones (`old`).
 * @param {ApiObject} workload
 */
export function rolloutOf({ kind, spec = {}, status = {} }) {
  const isDaemon = kind === "DaemonSet";
  const wanted = isDaemon ? (status.desiredNumberScheduled ?? 0) : (spec.replicas ?? 1);
  const present = (isDaemon ? status.currentNumberScheduled : status.replicas) ?? 0;
  const hasRevisions = kind !== "ReplicaSet" && kind !== "ReplicationController";
  const updated = hasRevisions ? ((isDaemon ? status.updatedNumberScheduled : status.updatedReplicas) ?? 0) : present;
  const ready = (isDaemon ? status.numberReady : status.readyReplicas) ?? 0;
  return { wanted, ready, updated, old: Math.max(present - updated, 0) };
}

/** A Deployment's or ReplicaSet's number in the order of rollouts; 0 for others. */
export const revisionOf = ({ metadata }) => Number(metadata.annotations?.["deployment.kubernetes.io/revision"]) || 0;
