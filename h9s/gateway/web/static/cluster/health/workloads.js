// The health and the rollout of Deployments, StatefulSets, DaemonSets, ReplicaSets and ReplicationControllers.

import { count, integer } from "../../core/format.js";
import { podsOf } from "../state.js";
import { refusalClause } from "./messages.js";
import { hasEnded, troubleOf } from "./pods.js";
import { conditionIs, eventTime, latestEvent, verdict } from "./verdict.js";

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

/** Why a controller cannot create what it owns, unless it has created one of `owned` since; else "". */
export function refusalOf(owner, owned) {
  const event = latestEvent(owner, ({ reason }) => reason === "FailedCreate");
  const isCurrent = event && !owned.some((each) => each.metadata.creationTimestamp > eventTime(event));
  return isCurrent ? refusalClause(event.message) : "";
}

function missingPods(workload, pods, wanted) {
  const failure = conditionIs(workload, "ReplicaFailure");
  const refusal = failure ? refusalClause(failure.message) : pods.length < wanted && refusalOf(workload, pods);
  if (!refusal) return null;
  const subject =
    pods.length && pods.length < wanted ? `${integer(wanted - pods.length)} of ${count(wanted, "pod")}` : "its pods";
  return verdict("error", "Blocked", `${subject} cannot be created: ${refusal}`);
}

// The pods on lost nodes that may be the reason why others are missing, or find no node.
function strandedPods(workload, pods, wanted) {
  if (pods.filter((pod) => pod.spec.nodeName).length >= wanted) return [];
  const isBound = (pod) =>
    workload.kind === "StatefulSet" || pod.spec.volumes?.some((one) => one.persistentVolumeClaim);
  return podsOf(workload).filter((pod) => pod.status?.reason === "NodeLost" && isBound(pod));
}

// Whether the strategy leaves the old pods alone.
function isHeld({ spec }, { wanted, updated }) {
  const { type, rollingUpdate } = spec.updateStrategy ?? {};
  return type === "OnDelete" || (rollingUpdate?.partition > 0 && updated >= wanted - rollingUpdate.partition);
}

export function workloadHealth(workload) {
  const rollout = rolloutOf(workload);
  const { wanted, ready, updated, old } = rollout;
  const pods = podsOf(workload).filter((pod) => !pod.metadata.deletionTimestamp && !hasEnded(pod));
  const stranded = strandedPods(workload, pods, wanted);
  const shown = stranded.length ? [...stranded, ...pods.filter((pod) => pod.spec.nodeName)] : pods;
  const trouble = troubleOf(shown) ?? missingPods(workload, pods, wanted);
  if (trouble)
    return verdict(ready ? "warning" : trouble.level, ready && old ? "Rollout stuck" : trouble.label, trouble.clause);
  const progress = `${integer(updated)} of ${count(wanted, "pod")} ${updated === 1 ? "has" : "have"} the new version`;
  if (conditionIs(workload, "Progressing", "False")) {
    return verdict("warning", "Rollout stuck", `the rollout has made no progress within its deadline: ${progress}`);
  }
  if (workload.spec?.paused) {
    const level = ready < wanted ? "busy" : "ok";
    return verdict(wanted ? level : "idle", "Paused", "changes are not rolled out until it is resumed");
  }
  if ((workload.status?.observedGeneration ?? 0) < workload.metadata.generation) {
    return verdict("busy", workload.metadata.generation > 1 ? "Updating" : "Starting");
  }
  if (old && !isHeld(workload, rollout)) return verdict("busy", "Rolling out", progress);
  if (ready < wanted)
    return verdict(
      "busy",
      "Starting",
      `${integer(ready)} of ${count(wanted, "pod")} ${ready === 1 ? "is" : "are"} ready`,
    );
  if (ready > wanted) return verdict("busy", "Scaling down");
  if (wanted) return verdict("ok", "Ready");
  return workload.kind === "DaemonSet"
    ? verdict("idle", "No nodes", "no node matches it")
    : verdict("idle", "Scaled to zero");
}
