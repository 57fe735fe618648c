// The history in the API, and where the user may read it.

import { may, visibleNamespaces } from "../cluster/permissions.js";
import { OWN_API, describeResource, groupOf } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { fieldSelector, request } from "../core/api.js";
import { route } from "../core/router.js";

const HISTORY = describeResource("h9s.io/v1", "HistoryPoint", "history");
const SECONDS = { s: 1, m: 60, h: 3600, d: 86400 };

/** Whether the user may read the history of a namespace, or without one of all. Undefined until it is known. */
export const mayReadHistory = (namespace) => may("get", HISTORY, { namespace });

/**
 * The namespace whose history to show: the chosen one, or "" for all. A user who may not read all gets the
 * first that is allowed. Null if there is none, undefined until it is known.
 */
export function historyNamespace() {
  const chosen = route.params.namespace ?? "";
  const isAllowed = mayReadHistory(chosen);
  if (isAllowed !== false) return isAllowed && chosen;
  for (const namespace of chosen ? [] : visibleNamespaces()) {
    const answer = mayReadHistory(namespace);
    if (answer !== false) return answer && namespace;
  }
  return cluster.latestRevision ? null : undefined;
}

/** One page of `revisions` or `diffs`. `fields` are those of the field selector. */
export function listPage(plural, namespace, fields, { signal, ...query }) {
  const scope = namespace ? `/namespaces/${encodeURIComponent(namespace)}` : "";
  return request(`${OWN_API}${scope}/${plural}`, { query: { fieldSelector: fieldSelector(fields), ...query }, signal });
}

/** The fields that include or leave out what changes all the time. */
export const routineFields = (isShown) => ({ all: isShown, status: isShown });

/**
 * The `{revision, time}` of a revision, a time, "now", or a duration such as "10m" before now. A duration that
 * reaches beyond the history means its beginning.
 */
export async function findPoint(text, signal) {
  const get = (name) => request(`${OWN_API}/history/${encodeURIComponent(name)}`, { signal });
  const [, number, unit] = /^(\d+)([smhd])$/.exec(text) ?? [];
  if (!unit) return get(text === "now" ? "latest" : text);
  const [oldest, latest] = (await request(`${OWN_API}/history`, { signal })).items;
  const time = Date.parse(latest.time) - Number(number) * SECONDS[unit] * 1000;
  return time > Date.parse(oldest.time) ? get(new Date(time).toISOString()) : oldest;
}

/**
 * Make objects as they were at a revision, all or none. Returns the Undo's status.
 * @param {Fields[]} changes
 * @param {number} toRevision
 * @param {{dryRun?: boolean, signal?: AbortSignal}} options
 */
export async function undo(changes, toRevision, { dryRun, signal } = {}) {
  const objects = changes.map(({ apiVersion, kind, namespace, name }) => ({
    kind: kindName(apiVersion, kind),
    namespace,
    name,
  }));
  const body = { apiVersion: "h9s.io/v1", kind: "Undo", spec: { toRevision, objects } };
  return (await request(`${OWN_API}/undos`, { method: "POST", query: { dryRun: dryRun ? "All" : null }, body, signal }))
    .status;
}

/** "Deployment.apps". */
export const kindName = (apiVersion, kind) => [kind, groupOf(apiVersion)].filter(Boolean).join(".");
