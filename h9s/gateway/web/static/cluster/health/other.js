// The health of nodes, storage, autoscalers, budgets, quotas, and of kinds that only have conditions.

import { count, duration, parseQuantity } from "../../core/format.js";
import { cluster } from "../state.js";
import { condition, conditionIs, latestEvent, listed, secondsSince, verdict } from "./verdict.js";

/** The verdict on an object that has no state, such as a ConfigMap. */
export const STATELESS = verdict("ok", "Active");
// New pods have no measurements for a while.
const METRICS_SECONDS = 90;
const NODE_PROBLEMS = [
  ["NetworkUnavailable", "True", "No network", "its pods have no network"],
  ["MemoryPressure", "True", "Low on memory", "it is low on memory"],
  ["DiskPressure", "True", "Low on disk", "it is low on disk space"],
  ["PIDPressure", "True", "Too many processes", "it runs too many processes"],
  ["ServiceProxyReady", "Unknown", "No proxy", "its howbe-proxy does not report, so Services may be out of date there"],
  ["ServiceProxyReady", "False", "Proxy fails"],
  ["IngressControllerReady", "False", "Ingress fails"],
];

// The message of a silent node tells how long it had been silent when the condition was written.
function problemOf({ message = "it does not report", lastTransitionTime }) {
  const [, clause, seconds] = /^(no heartbeat .* for) ([\d.]+) s$/.exec(message) ?? [];
  if (!clause || !lastTransitionTime) return message;
  return `${clause} ${duration(Number(seconds) + Math.max(secondsSince(lastTransitionTime), 0))}`;
}

export function nodeHealth(node) {
  const ready = condition(node, "Ready");
  if (!ready) return verdict("busy", "Joining", "it has not reported yet");
  if (ready.reason === "NodeShutdown") return verdict("warning", "Shut down", "its machine is shut down");
  if (ready.status !== "True") return verdict("error", "Not ready", problemOf(ready));
  if (ready.reason === "HowbeletRestarting") return verdict("warning", "Howbelet down", ready.message);
  const found = NODE_PROBLEMS.find(([type, status]) => conditionIs(node, type, status));
  if (found) return verdict("warning", found[2], found[3] ?? condition(node, found[0]).message);
  return node.spec?.unschedulable ? verdict("idle", "Cordoned", "it takes no new pods") : verdict("ok", "Ready");
}

/** @param {{status?: Fields}} record */
export function replicationHealth({ status: { phase = "Creating", message = "" } = {} }) {
  const level = { Unavailable: "error", Degraded: "warning", Deleting: "busy" }[phase];
  return verdict(level ?? (message ? "warning" : phase === "Replicated" ? "ok" : "busy"), phase, message);
}

/** @param {ApiObject} snapshot */
export const snapshotHealth = ({ status: { phase = "Pending", message } = {} }) =>
  verdict({ Ready: "ok", Failed: "error" }[phase] ?? "busy", phase, message);

export function claimHealth(claim) {
  const { phase } = claim.status ?? {};
  const replicated = phase === "Bound" && condition(claim, "Replicated");
  if (replicated) return replicationHealth({ status: { phase: replicated.reason, message: replicated.message } });
  if (phase === "Bound") return verdict("ok", "Bound");
  if (phase === "Lost")
    return verdict("error", "Lost", `its volume “${claim.spec.volumeName}” is gone or belongs to another claim`);
  const name = claim.spec.storageClassName;
  const storageClass = name && cluster.get("StorageClass", "", name);
  const event = latestEvent(claim);
  const isClassMissing =
    name && !storageClass && (!cluster.isForbidden("StorageClass") || /^storageclass.*not found/.test(event?.message));
  if (isClassMissing) return verdict("error", "Pending", `the StorageClass “${name}” does not exist`);
  const waitsForPod = event
    ? event.reason === "WaitForFirstConsumer"
    : storageClass?.volumeBindingMode === "WaitForFirstConsumer";
  if (waitsForPod) return verdict("idle", "Waiting", "it gets its volume when a pod that uses it is scheduled");
  if (!event) return verdict("busy", "Pending");
  const isLate = secondsSince(claim.metadata.creationTimestamp) > 30;
  return verdict(event.type === "Warning" ? "error" : isLate ? "warning" : "busy", "Pending", event.message);
}

/** @param {ApiObject} volume */
export function volumeHealth({ metadata, status: { phase = "Pending", message } = {} }) {
  const record = phase === "Bound" && cluster.get("ReplicatedVolume", "", metadata.name);
  if (record) return replicationHealth(record);
  if (phase === "Released") return verdict("idle", phase, "its claim is gone, and its data is kept");
  if (phase === "Failed") return verdict("error", phase, message ?? "it could not be reclaimed");
  return verdict({ Bound: "ok", Available: "idle" }[phase] ?? "busy", phase);
}

export function autoscalerHealth(autoscaler) {
  const { scaleTargetRef: target, maxReplicas } = autoscaler.spec;
  const unable = conditionIs(autoscaler, "AbleToScale", "False");
  if (unable?.message?.endsWith("not found"))
    return verdict("error", "No target", `the ${target.kind} “${target.name}” does not exist`);
  if (unable) return verdict("error", "Cannot scale", unable.message);
  const active = condition(autoscaler, "ScalingActive");
  if (!active) return verdict("busy", "Starting");
  if (active.reason === "ScalingDisabled")
    return verdict("idle", "Off", `the ${target.kind} “${target.name}” is scaled to zero`);
  if (active.status === "False") {
    const isEarly =
      secondsSince(active.lastTransitionTime) < METRICS_SECONDS && !/missing request/.test(active.message);
    return verdict(isEarly ? "busy" : "warning", "No metrics", `it cannot measure the load: ${active.message}`);
  }
  if (conditionIs(autoscaler, "ScalingLimited")?.reason === "TooManyReplicas") {
    return verdict("warning", "At maximum", `the load asks for more than its maximum of ${count(maxReplicas, "pod")}`);
  }
  const { currentReplicas = 0, desiredReplicas = 0 } = autoscaler.status;
  return currentReplicas === desiredReplicas ? verdict("ok", "Active") : verdict("busy", "Scaling");
}

export function budgetHealth({ status: { currentHealthy = 0, desiredHealthy = 0, expectedPods = 0 } = {} }) {
  if (!expectedPods) return verdict("idle", "No pods");
  if (currentHealthy >= desiredHealthy) return verdict("ok", "Met");
  return verdict("warning", "Not met", `it wants ${count(desiredHealthy, "healthy pod")}, but has ${currentHealthy}`);
}

export function quotaHealth({ status: { hard = {}, used = {} } = {} }) {
  const isFull = ([name, limit]) => parseQuantity(limit) > 0 && parseQuantity(used[name]) >= parseQuantity(limit);
  const full = Object.entries(hard)
    .filter(isFull)
    .map(([name, limit]) => `${name} (${limit})`);
  return full.length
    ? verdict("warning", "Used up", `its limit is reached for ${listed(full)}`)
    : verdict("ok", "Within limits");
}

export const eventHealth = (event) =>
  event.type === "Warning" ? verdict("warning", "Warning") : verdict("idle", "Normal");

/** By the conventions that most custom resources follow. */
export function conditionHealth(object) {
  const found = ["Ready", "Available", "Established"].map((type) => condition(object, type)).find(Boolean);
  if (!found) return STATELESS;
  if (found.status === "True") return verdict("ok", found.type);
  const clause = [found.message, found.reason].find((each) => each && typeof each === "string");
  return found.status === "False"
    ? verdict("warning", `Not ${found.type.toLowerCase()}`, clause)
    : verdict("busy", "Unknown", clause);
}
