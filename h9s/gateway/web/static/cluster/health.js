// How well an object is. The gateway says that: in the stream, or on request for kinds that are not followed.

import { fieldSelector, request } from "../core/api.js";
import { healthFrom } from "./cache.js";
import { apiPath, describeResource, resourceOf } from "./resources.js";
import { cluster } from "./state.js";
import { conditionsOf } from "./status.js";

/** The worst level sorts first. */
export const RANKS = { error: 0, warning: 1, busy: 2, ok: 3, idle: 4 };
export const DIAGNOSES = describeResource("h9s.io/v1", "Diagnosis", "diagnoses");
const STATELESS = healthFrom({ level: "ok" });
// A diagnosis comes a moment after its new object.
const AWAITED = healthFrom({ level: "busy", state: "Checking" });
const WARNING = healthFrom({ level: "warning", state: "Warning" });
const NORMAL = healthFrom({ level: "idle", state: "Normal" });
const fetched = new WeakMap();

export const isUnwell = ({ level }) => level === "error" || level === "warning";

/**
 * Of an object of any kind.
 * @param {ApiObject} object
 * @returns {Health}
 */
export function healthOf(object) {
  const known = cluster.healthOf(object);
  if (known) return known;
  if (!resourceOf(object)) return fetched.get(object) ?? STATELESS;
  if (object.kind === "Event") return object.type === "Warning" ? WARNING : NORMAL;
  return AWAITED;
}

/** Makes `healthOf` know listed objects of a resource that is not followed. Throws ApiError. */
export async function fetchHealth(resource, namespace, objects, at, signal) {
  const mayHaveState = (each) => each.metadata.deletionTimestamp || conditionsOf(each).length;
  if (resourceOf(resource) || !objects.some(mayHaveState)) return;
  const name = objects.length === 1 ? objects[0].metadata.name : undefined;
  const query = { fieldSelector: fieldSelector({ kind: resource.name, name, at }) };
  const { items } = await request(apiPath(DIAGNOSES, namespace), { query, signal }).catch((error) => {
    // An older gateway has no diagnoses, and the page says so.
    if (error.code !== 404) throw error;
    return { items: [] };
  });
  const keyOf = (named) => `${named.namespace ?? ""} ${named.name}`;
  const found = new Map(items.map((each) => [keyOf(each.subject), healthFrom(each)]));
  for (const object of objects) fetched.set(object, found.get(keyOf(object.metadata)));
}
