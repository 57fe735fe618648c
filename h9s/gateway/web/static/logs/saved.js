// The saved logs of removed containers, which their nodes keep for a week.

import { apiPath, describeResource } from "../cluster/resources.js";
import { STACK_LABEL } from "../cluster/state.js";
import { fieldSelector, request, warningsOf } from "../core/api.js";
import { query } from "../core/async.js";

const SAVED_LOGS = describeResource("h9s.io/v1", "SavedLog", "savedlogs");
// Each request asks all nodes, so the page also asks when a pod has come or gone, and otherwise rarely.
const POLL_MS = 30_000;
// A pod that was starting at a time in the past has its first run a little later.
const START_MS = 600_000;

/** A query for `{items, warnings}`: the saved logs of a pod, workload or stack. `time` is 0 for the present. */
export function savedLogs(signal, kind, namespace, name, time) {
  const whose = { Pod: { pod: name }, Stack: {} }[kind] ?? { owner: `${kind}/${name}` };
  const labelSelector = kind === "Stack" ? `${STACK_LABEL}=${name}` : null;
  const until = time ? new Date(time + START_MS).toISOString() : undefined;
  const read = async (response) => ({ items: (await response.json()).items, warnings: warningsOf(response.headers) });
  const options = { query: { fieldSelector: fieldSelector({ ...whose, until }), labelSelector }, read, signal };
  return query(() => request(apiPath(SAVED_LOGS, namespace), options), signal, { every: POLL_MS });
}

/** One of these items as a source for a LogReader. */
export function savedSource(saved) {
  const { name, namespace } = saved.metadata;
  const pod = { metadata: { name: saved.pod, namespace } };
  return { key: name, pod, container: saved.container, run: "saved", isRunning: false, saved };
}

/** Its lines, each after its time. Throws ApiError. */
export async function savedText({ metadata, pod }, signal) {
  // With the pod's name, the permission for this one pod is enough.
  const options = { query: { fieldSelector: fieldSelector({ pod }) }, signal };
  return (await request(apiPath(SAVED_LOGS, metadata.namespace, metadata.name), options)).text;
}

/** The last lines of a container's latest saved log that has any, without their times; null if there is none. */
export async function lastSavedLines(namespace, pod, container, count, signal) {
  const options = { query: { fieldSelector: fieldSelector({ pod }) }, signal };
  const { items } = await request(apiPath(SAVED_LOGS, namespace), options);
  const runs = items.filter((each) => each.container === container).sort((a, b) => b.attempt - a.attempt);
  for (const run of runs) {
    const lines = (await savedText(run, signal)).split("\n").filter(Boolean);
    if (lines.length) return lines.slice(-count).map((line) => line.slice(line.indexOf(" ") + 1));
  }
  return null;
}
