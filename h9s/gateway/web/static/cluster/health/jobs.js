// The health of Jobs and CronJobs.

import { count, duration } from "../../core/format.js";
import { cluster, podsOf } from "../state.js";
import { hasEnded, podHealth, troubleOf } from "./pods.js";
import { conditionIs, latestEvent, verdict } from "./verdict.js";
import { refusalOf } from "./workloads.js";

export const newestFirst = (objects) =>
  objects.toSorted((a, b) => Date.parse(b.metadata.creationTimestamp) - Date.parse(a.metadata.creationTimestamp));

export const isFinished = (job) => Boolean(conditionIs(job, "Complete") ?? conditionIs(job, "Failed"));

function lastFailure(job) {
  const [pod] = newestFirst(
    podsOf(job).filter((each) => each.status?.phase === "Failed" && !each.metadata.deletionTimestamp),
  );
  return pod ? `: ${podHealth(pod).clause}` : "";
}

function failureClause(job, { reason, message }) {
  if (reason === "DeadlineExceeded")
    return `it did not finish within its deadline of ${duration(job.spec.activeDeadlineSeconds)}`;
  if (reason !== "BackoffLimitExceeded") return message ?? reason;
  const isInPlace = job.spec.template.spec.restartPolicy === "OnFailure";
  return `it gave up after ${isInPlace ? "too many restarts" : count(job.status.failed ?? 1, "failed attempt")}${lastFailure(job)}`;
}

export function jobHealth(job) {
  if (conditionIs(job, "Complete")) return verdict("ok", "Completed");
  const failure = conditionIs(job, "Failed") ?? conditionIs(job, "FailureTarget");
  if (failure) return verdict("error", "Failed", failureClause(job, failure));
  if (job.spec.suspend) return verdict("idle", "Suspended", "it starts no pods until it is resumed");
  const pods = podsOf(job);
  const active = pods.filter((pod) => !hasEnded(pod) && !pod.metadata.deletionTimestamp);
  const trouble = troubleOf(active);
  if (trouble) return trouble;
  const refusal = !active.length && refusalOf(job, pods);
  if (refusal) return verdict("error", "Blocked", `its pods cannot be created: ${refusal}`);
  const failed = job.status?.failed;
  if (failed)
    return verdict("warning", "Retrying", `${count(failed, "attempt has", "attempts have")} failed${lastFailure(job)}`);
  return verdict("busy", job.status?.active ? "Running" : "Starting");
}

export function cronJobHealth(cronJob) {
  if (cronJob.spec.suspend) return verdict("idle", "Suspended", "it starts no Jobs until it is resumed");
  const jobs = newestFirst(cluster.ownedBy(cronJob).filter((each) => each.kind === "Job"));
  const refusal = refusalOf(cronJob, jobs);
  if (refusal) return verdict("error", "Blocked", `its Job cannot be created: ${refusal}`);
  const last = latestEvent(cronJob);
  if (last?.reason === "UnparseableSchedule") return verdict("error", "Bad schedule", last.message);
  if (!jobs.length) return verdict("ok", "Scheduled");
  const { level, label, clause } = jobHealth(jobs[0]);
  if (label === "Failed") return verdict("warning", "Last run failed", clause);
  return level === "ok" || level === "idle" ? verdict("ok", "Scheduled") : verdict(level, label, clause);
}
