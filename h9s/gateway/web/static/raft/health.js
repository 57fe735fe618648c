// What the resources `replicas` say about the control plane as a whole. Pure.

import { capitalized } from "../core/format.js";

const NAMES = new Intl.ListFormat("en");
/** A follower is always a few entries behind while writes are on their way. */
const USUAL_LAG = 100;

export const nameOf = (replica) => replica.metadata.name;
export const isBehind = ({ status }) => status.lag > USUAL_LAG;
export const latestTerm = (replicas) => Math.max(0, ...replicas.map(({ status }) => status.term ?? 0));

/** A former leader that has not noticed its successor does not count. */
export function leaderOf(replicas) {
  const term = latestTerm(replicas);
  return replicas.find(({ status }) => status.role === "Leader" && status.term === term);
}

/** How many voters there are, how many of them answer, and how many are a majority. */
function quorumOf(replicas) {
  const voters = replicas.filter(({ spec }) => spec.voter);
  const answering = voters.filter(({ status }) => status.answers).length;
  return { voters: voters.length, answering, majority: Math.floor(voters.length / 2) + 1 };
}

/** `{level, label, cause}` as in cluster/health.js. `error`: why the replicas could not be read, if so. */
export function raftHealth(replicas, error) {
  if (error) return unreadable(error);
  const { voters, answering, majority } = quorumOf(replicas);
  const leader = leaderOf(replicas);
  const silent = replicas.filter(({ status }) => !status.answers).map(nameOf);
  const missing = `${NAMES.format(silent)} ${silent.length === 1 ? "does" : "do"} not answer`;
  if (answering < majority && !(leader?.status.connectedTo.length + 1 >= majority)) {
    const cause = `${missing}. Nothing can be written until ${majority} of ${voters} replicas are back. Pods keep running.`;
    return { level: "error", label: "No quorum", cause };
  }
  if (!leader)
    return { level: "busy", label: "No leader", cause: "Writes wait until the replicas have elected a leader." };
  const leads = `${nameOf(leader)} leads in term ${leader.status.term}`;
  if (silent.length) {
    const spare = answering > majority ? "" : ", but one more loss would stop them";
    return { level: "warning", label: "Degraded", cause: `${leads}. ${missing}. Writes go on${spare}.` };
  }
  const unwell = replicas.filter((each) => each.diagnosis);
  if (unwell.length) {
    const causes = unwell.map((each) => `${nameOf(each)}: ${each.diagnosis.cause}`);
    return { level: "warning", label: unwell[0].diagnosis.state, cause: `${leads}. ${causes.join(" ")}` };
  }
  const behind = replicas.filter(isBehind).map(nameOf);
  if (behind.length) {
    return { level: "busy", label: "Catching up", cause: `${leads}. ${NAMES.format(behind)} must catch up.` };
  }
  const safe = voters === 1 ? "it is on its disk" : `${majority} of ${voters} replicas have it on disk`;
  return { level: "ok", label: "Healthy", cause: `${leads}. A write counts once ${safe}.` };
}

function unreadable(error) {
  const reason = error.status?.details?.causes?.[0]?.reason;
  if (reason === "NoLeader") {
    const cause =
      "A majority of the replicas is missing, so nothing can be written. Pods keep running. " +
      "The rest cannot check your permissions now, and answer only the cluster's administrator.";
    return { level: "error", label: "No quorum", cause };
  }
  if (reason === "NoReplica") {
    return {
      level: "error",
      label: "No replica",
      cause: "The gateway runs, but no apiserver answers it. Pods keep running.",
    };
  }
  return { level: "warning", label: "Unknown", cause: capitalized(error.message) };
}

/** Why the leader should not be killed now; "" if the cluster can spare it. The gateway decides again. */
export function reasonAgainstKilling(replicas) {
  if (!leaderOf(replicas)) return "There is no leader.";
  const missing = replicas.filter((each) => !each.status.answers || each.status.lag === undefined || isBehind(each));
  return missing.length ? `Waiting for ${NAMES.format(missing.map(nameOf))} to come back and catch up.` : "";
}

/** "0.42 ms", "31 ms", "1.2 s". */
export function milliseconds(ms) {
  if (ms >= 999.5) return `${Number((ms / 1000).toFixed(ms < 10_000 ? 1 : 0))} s`;
  return `${ms >= 10 ? Math.round(ms) : Number(ms.toPrecision(2))} ms`;
}
