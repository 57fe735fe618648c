// Fields of the API in plain words.

import { cluster } from "../cluster/state.js";
import { conditionIs } from "../cluster/status.js";

const DAYS = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const clock = (hour, minute) => `${hour.padStart(2, "0")}:${minute.padStart(2, "0")}`;
/** @type {[RegExp, (...groups: string[]) => string][]} */
const SCHEDULES = [
  [/^\*(\/1)? \* \* \* \*$/, () => "Every minute"],
  [/^\*\/(2|3|4|5|6|10|12|15|20|30) \* \* \* \*$/, (step) => `Every ${step} minutes`],
  [/^(0 \* \* \* \*|@hourly)$/, () => "Every hour"],
  [/^(\d+) \* \* \* \*$/, (minute) => `Every hour at minute ${minute}`],
  [/^(\d+) (\d+) \* \* \*$/, (minute, hour) => `Every day at ${clock(hour, minute)}`],
  [/^(\d+) (\d+) \* \* ([0-7])$/, (minute, hour, day) => `Every ${DAYS[day]} at ${clock(hour, minute)}`],
];

/** A common schedule of a CronJob in words; any other as it is. */
export function scheduleText({ schedule, timeZone }) {
  const [pattern, words] = SCHEDULES.find(([each]) => each.test(schedule)) ?? [];
  return `${words ? words(...pattern.exec(schedule).slice(1)) : schedule}${timeZone ? ` (${timeZone})` : ""}`;
}

/** How many seconds a Job has run, or ran; undefined if it has not started. */
export function runTime(job) {
  const { startTime, completionTime } = job.status ?? {};
  const end = completionTime ?? (conditionIs(job, "Failed") ?? conditionIs(job, "Suspended"))?.lastTransitionTime;
  return startTime && ((end ? Date.parse(end) : cluster.now()) - Date.parse(startTime)) / 1000;
}

export const keysOf = ({ data, binaryData }) => Object.keys({ ...data, ...binaryData });
/** @param {ApiObject} object */
export function classOf({ metadata, spec }) {
  // The note of a move is only in the page's own copy of a claim, and not in what the REST API shows.
  const claim = cluster.get("PersistentVolumeClaim", metadata.namespace, metadata.name);
  return claim?.metadata.annotations?.["h9s.io/moved-to-class"] ?? spec.storageClassName;
}
export const sizeOf = ({ spec, status }) => (status?.capacity ?? spec.capacity ?? spec.resources?.requests)?.storage;
export const isDefaultClass = ({ metadata }) =>
  metadata.annotations?.["storageclass.kubernetes.io/is-default-class"] === "true";
