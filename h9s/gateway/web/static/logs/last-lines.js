// The last lines of the log that a diagnosis points to, as `howbectl why` prints them.

import { DIAGNOSES } from "../cluster/health.js";
import { may } from "../cluster/permissions.js";
import { RESOURCES, apiPath } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { text } from "../components/basics.js";
import { fieldSelector, request } from "../core/api.js";
import { query } from "../core/async.js";
import { h } from "../core/dom.js";
import { plain } from "./lines.js";

/** The log is read again when its container has changed, and otherwise after `FRESH_MS`. */
const [LOOK_MS, FRESH_MS] = [2000, 30_000];

/** The end of a log, or nothing if it has no lines. */
export function lastLinesView(lines) {
  const props = { class: "last-lines", tabindex: 0, role: "group", "aria-label": "Last lines of the log" };
  return lines?.length > 0 && h("pre", { ...props, translate: "no" }, lines.map(plain).join("\n"));
}

/** A text that changes when a container of the log's pod starts or ends. */
function versionOf(namespace, log) {
  const status = cluster.get("Pod", namespace, log.pod)?.status;
  return JSON.stringify([log, status?.initContainerStatuses, status?.containerStatuses]);
}

/** Props: as for `lastLines`. The subject must not change. */
function LastLines(first, signal) {
  const { kind, metadata } = first.subject;
  const options = { query: { fieldSelector: fieldSelector({ kind, name: metadata.name, lastLines: true }) }, signal };
  let { log } = first;
  let last = { version: "", time: 0, lines: [] };

  async function load() {
    const [version, time] = [versionOf(metadata.namespace, log), performance.now()];
    if (version !== last.version || time - last.time > FRESH_MS) {
      const { items } = await request(apiPath(DIAGNOSES, metadata.namespace), options);
      // Between two crashes, the diagnosis may point to no log for a moment.
      last = { version, time, lines: items[0]?.lastLines ?? last.lines };
    }
    return last.lines;
  }

  const lines = query(load, signal, { every: LOOK_MS });
  return (props) => {
    log = props.log;
    const failure = lines.error && h("p", { class: "muted" }, "Its log cannot be read: ", text(lines.error.message));
    return h("div", null, lastLinesView(lines.value?.slice(-props.most)) || failure);
  };
}

/**
 * The end of the log that explains the health of an object or a stack. Nothing if there is no such log, if the user
 * may not read it, or in the past.
 * @param {ApiObject} subject
 * @param {Health} health
 * @param {number} most how many lines to show
 */
export function lastLines(subject, { log }, most = Infinity) {
  const { namespace, name } = subject.metadata;
  if (!log || cluster.isPast) return null;
  if (!may("get", RESOURCES.get("Pod"), { namespace, name: log.pod, subresource: "log" })) return null;
  return h(LastLines, { key: `${subject.kind} ${namespace} ${name}`, subject, log, most });
}
