// What the rules of health share: verdicts, their wording, and reading conditions and events.

import { capitalized } from "../../core/format.js";
import { cluster } from "../state.js";

/** The worst level sorts first. */
export const RANKS = { error: 0, warning: 1, busy: 2, ok: 3, idle: 4 };
const MAX_CAUSE = 320;

export const isUnwell = ({ level }) => level === "error" || level === "warning";

/**
 * `clause` becomes the cause. It is kept as it is too, so that an owner's cause can quote it.
 * @param {Level} level
 * @param {string} label
 * @returns {Health}
 */
export function verdict(level, label, clause = "") {
  const line = clause.replace(/\s+/g, " ").replace(/[. ]$/, "").trim();
  const cause = line.length > MAX_CAUSE ? `${line.slice(0, MAX_CAUSE)}…` : line && `${line}.`;
  return { level, label, cause: capitalized(cause), clause: line };
}

/** "a", "a and b", "a, b, c and 4 more". */
export function listed(words, limit = 3) {
  const shown = words.length > limit ? [...words.slice(0, limit), `${words.length - limit} more`] : words;
  return shown.length > 1 ? `${shown.slice(0, -1).join(", ")} and ${shown.at(-1)}` : (shown[0] ?? "");
}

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

export const secondsSince = (time) => (cluster.now() - Date.parse(time)) / 1000;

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

/**
 * The latest event of this very object that passes `test`.
 * @param {ApiObject} object
 * @param {(event: ApiObject) => boolean} test
 */
export function latestEvent(object, test = () => true) {
  const isOwn = ({ involvedObject: { uid } }) => !uid || uid === object.metadata.uid;
  return latestFirst(cluster.eventsOf(object).filter((event) => isOwn(event) && test(event)))[0];
}
