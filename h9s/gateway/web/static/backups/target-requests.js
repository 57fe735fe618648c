// Asks the gateway to add, test or remove a backup target. It does that with the code that howbectl uses.

import { may } from "../cluster/permissions.js";
import { OWN_API, RESOURCES } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { request } from "../core/api.js";
import { createWithProgress } from "../stacks/api.js";

const PATH = `${OWN_API}/backuptargetactions`;
const SECRETS_NAMESPACE = "h9s-system";

const actionOf = (spec) => ({ apiVersion: "h9s.io/v1", kind: "BackupTargetAction", spec });

/** Whether the user may store a target with its credentials, and take both back if the test fails. */
export function mayManageTargets() {
  if (cluster.isPast || cluster.isForbidden("BackupTarget") || cluster.isForbidden("ClusterBackup")) return false;
  const [targets, secrets] = [RESOURCES.get("BackupTarget"), RESOURCES.get("Secret")];
  const verbs = ["get", "create", "update", "delete"];
  const answers = [
    ...verbs.map((verb) => may(verb, targets)),
    may("update", targets, { subresource: "status" }),
    ...verbs.map((verb) => may(verb, secrets, { namespace: SECRETS_NAMESPACE })),
  ];
  return answers.every(Boolean);
}

/**
 * Carry out an action that tests a target, and return `{warnings, backups}`. If `signal` aborts first, the gateway
 * takes the new target or credentials back, and the result is null. Throws ApiError.
 */
export async function runTest(spec, signal) {
  try {
    return (await createWithProgress(PATH, actionOf(spec), { signal, add() {} })).status;
  } catch (error) {
    if (signal.aborted) return null;
    throw error;
  }
}

export const requestRemoval = (name) => request(PATH, { method: "POST", body: actionOf({ action: "Remove", name }) });
