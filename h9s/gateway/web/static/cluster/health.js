// How well an object is: a level, a short label and, if it is not well, the cause in one sentence.

import { backupHealth, restoreHealth, targetHealth } from "./health/backups.js";
import { deletionHealth } from "./health/deletion.js";
import { cronJobHealth, jobHealth } from "./health/jobs.js";
import { ingressHealth, serviceHealth } from "./health/network.js";
import * as other from "./health/other.js";
import { podHealth } from "./health/pods.js";
import { workloadHealth } from "./health/workloads.js";
import { resourceOf } from "./resources.js";
import { cluster } from "./state.js";

const RULES = new Map([
  ["Deployment", workloadHealth],
  ["ReplicaSet", workloadHealth],
  ["ReplicationController", workloadHealth],
  ["StatefulSet", workloadHealth],
  ["DaemonSet", workloadHealth],
  ["Job", jobHealth],
  ["CronJob", cronJobHealth],
  ["Service", serviceHealth],
  ["Ingress", ingressHealth],
  ["Node", other.nodeHealth],
  ["PersistentVolumeClaim", other.claimHealth],
  ["PersistentVolume", other.volumeHealth],
  ["ReplicatedVolume", other.replicationHealth],
  ["ClaimSnapshot", other.snapshotHealth],
  ["BackupTarget", targetHealth],
  ["ClusterBackup", backupHealth],
  ["BackupRestore", restoreHealth],
  ["HorizontalPodAutoscaler", other.autoscalerHealth],
  ["PodDisruptionBudget", other.budgetHealth],
  ["ResourceQuota", other.quotaHealth],
  ["Event", other.eventHealth],
]);
const known = new WeakMap();

/**
 * Of an object of any kind. It may depend on other objects and on the time.
 * @param {ApiObject} object
 * @returns {Health}
 */
export function healthOf(object) {
  if (object.kind === "Pod" && resourceOf(object)) return podHealth(object);
  const [revision, second] = [cluster.revision, Math.floor(cluster.now() / 1000)];
  let entry = known.get(object);
  if (entry?.holdsUntil > cluster.now()) return entry.health;
  if (entry?.revision !== revision || entry.second !== second) {
    const rule = RULES.get(resourceOf(object)?.kind) ?? other.conditionHealth;
    entry = { revision, second, health: object.metadata.deletionTimestamp ? deletionHealth(object) : rule(object) };
    entry.holdsUntil = holdsUntil(rule, entry.health);
    known.set(object, entry);
  }
  return entry.health;
}

// A node's health depends only on the node. A ready workload changes itself when one of its pods stops being
// ready, so it is judged again only each second or two, and not all of them in the same frame.
function holdsUntil(rule, { level }) {
  if (rule === other.nodeHealth && level === "ok") return Infinity;
  return rule === workloadHealth && level === "ok" ? cluster.now() + 1000 * (1 + Math.random()) : 0;
}
