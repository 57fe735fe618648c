// Acts on syncs. The gateway makes all decisions, with the code that howbectl uses.

import { may } from "../cluster/permissions.js";
import { OWN_API, RESOURCES } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { ApiError, send } from "../core/api.js";

const SYNCS = RESOURCES.get("Sync");

/**
 * Send a SyncAction, and return its status. The gateway limits how long a test takes, and ends it when `signal`
 * aborts. Throws ApiError.
 * @param {string} action
 * @param {Fields} spec
 * @param {AbortSignal} [signal]
 */
export async function syncAction(action, spec, signal) {
  const body = { apiVersion: "h9s.io/v1", kind: "SyncAction", spec: { action, ...spec } };
  try {
    return (await (await send(`${OWN_API}/syncactions`, { method: "POST", body, signal })).json()).status;
  } catch (error) {
    // Kubernetes' answer for an unknown path has details without a name.
    const isUnknown = error.code === 404 && error.status.details && !error.status.details.name;
    throw isUnknown ? new ApiError(404, "This server cannot do that before it is upgraded.") : error;
  }
}

/** A test creates a sync, follows it and removes it again. */
export function mayTest() {
  // All questions are asked at once, instead of one after each answer.
  const answers = ["get", "list", "watch", "create", "update", "delete"].map((verb) => may(verb, SYNCS));
  return !cluster.isPast && answers.every(Boolean);
}

/** Whoever writes a sync must also be allowed to act as its account, and to read its keys. */
export function mayWrite(verb, { metadata: { name }, spec }) {
  const [namespace, account] = spec.serviceAccount.split(":");
  return Boolean(
    !cluster.isPast &&
    may(verb, SYNCS, { name }) &&
    may("impersonate", RESOURCES.get("ServiceAccount"), { namespace, name: account }) &&
    may("get", RESOURCES.get("Secret"), { namespace, name: `sync-${name}` }),
  );
}
