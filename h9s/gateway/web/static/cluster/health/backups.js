// The health of backup targets, backups and restores. A target's problems are those of `h9s/api/backups.py`.

import { duration } from "../../core/format.js";
import { secondsSince, verdict } from "./verdict.js";

function overdue(what, last, due) {
  const state = last ? `the last one is ${duration(secondsSince(last))} old` : "there is none";
  return due && secondsSince(due) > 0 && `a ${what} backup is overdue: ${state}`;
}

/** @param {ApiObject} target */
export function targetHealth({ status = {} }) {
  const complete = overdue("complete", status.lastCompleteTime, status.completeDueTime);
  const proven = overdue("proven", status.lastProvenTime, status.provenDueTime);
  const { message, backupProblem, cleanupProblem, warnings = [] } = status;
  const clause = [message, complete, proven, backupProblem, cleanupProblem, ...warnings].filter(Boolean).join("; ");
  if (status.phase === "Failed") return verdict("error", "Failed", clause);
  if (clause) return verdict(complete ? "error" : "warning", complete || proven ? "Overdue" : "Problem", clause);
  return status.phase ? verdict("ok", status.phase) : verdict("busy", "Pending");
}

/** @param {ApiObject} backup */
export function backupHealth({ spec, status: { phase = "Pending", message, trial } = {} }) {
  if (spec.remove) return verdict("busy", "Removing", message);
  if (phase === "Complete" && trial)
    return trial.problem ? verdict("error", "Trial failed", trial.problem) : verdict("ok", "Proven");
  const level = { Complete: "ok", Partial: "warning", Failed: "error", Damaged: "error" }[phase];
  return verdict(level ?? "busy", phase, message);
}

/** @param {ApiObject} restore */
export const restoreHealth = ({ status: { phase = "Pending", message } = {} }) =>
  verdict({ Succeeded: "ok", Planned: "idle", Failed: "error" }[phase] ?? "busy", phase, message);
