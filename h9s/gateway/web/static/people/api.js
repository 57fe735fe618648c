// Reads and writes Users, their role bindings and their tokens, with the rights of whoever is signed in.

import { may } from "../cluster/permissions.js";
import { apiPath, describeResource } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { request } from "../core/api.js";
import { isUserSubject } from "./grants.js";

const RBAC = "rbac.authorization.k8s.io";
const USERS = describeResource("h9s.io/v1", "User", "users", false);
const BINDINGS = describeResource(`${RBAC}/v1`, "RoleBinding", "rolebindings");
const CLUSTER_BINDINGS = describeResource(`${RBAC}/v1`, "ClusterRoleBinding", "clusterrolebindings", false);
const ROLES = describeResource(`${RBAC}/v1`, "Role", "roles");
const CLUSTER_ROLES = describeResource(`${RBAC}/v1`, "ClusterRole", "clusterroles", false);
export const MERGE_PATCH = "application/merge-patch+json";

/** It grows with each write, so that the list knows when to read again. */
export let ownWrites = 0;

const bindingsIn = (namespace) => (namespace ? BINDINGS : CLUSTER_BINDINGS);

/** Whether the user may list people and their bindings. It is undefined until that is known. */
export const maySeePeople = () => may("list", USERS) && may("list", BINDINGS) && may("list", CLUSTER_BINDINGS);

export const mayRevoke = () => !cluster.isPast && maySeePeople() && may("delete", USERS);

/** Whoever gets a user's token acts as that user, and so needs the right to impersonate them. */
export const mayMakeTokens = () =>
  mayRevoke() &&
  may("create", USERS) &&
  may("create", USERS, { subresource: "token" }) &&
  may("impersonate", { group: "", plural: "users" });

export const mayGiveAccess = (namespace) => mayMakeTokens() && may("create", BINDINGS, { namespace });

export const mayDoEverything = () => may("*", { group: "*", plural: "*" });

/** @param {ApiObject} binding */
export function mayUnbind({ metadata: { namespace, name }, subjects }) {
  return !cluster.isPast && may(subjects.length > 1 ? "patch" : "delete", bindingsIn(namespace), { namespace, name });
}

/** All Users, and all bindings of both kinds. */
export async function readPeople(signal) {
  const read = async (resource) => (await request(apiPath(resource), { signal })).items;
  const [users, local, everywhere] = await Promise.all([USERS, BINDINGS, CLUSTER_BINDINGS].map(read));
  return { users, bindings: [...everywhere, ...local] };
}

/**
 * The rules of a binding's role. There are none if the role does not exist.
 * @param {ApiObject} binding
 * @param {AbortSignal} [signal]
 */
export async function readRules({ metadata, roleRef }, signal) {
  const path = apiPath(roleRef.kind === "Role" ? ROLES : CLUSTER_ROLES, metadata.namespace, roleRef.name);
  try {
    return (await request(path, { signal })).rules ?? [];
  } catch (error) {
    if (error.code !== 404) throw error;
    return [];
  }
}

export async function readOwnName(signal) {
  const body = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" };
  const review = await request("/apis/authentication.k8s.io/v1/selfsubjectreviews", { method: "POST", body, signal });
  return review.status.userInfo.username;
}

async function write(path, { dryRun = false, ...options }) {
  try {
    return await request(path, { ...options, query: { dryRun: dryRun ? "All" : null } });
  } finally {
    if (!dryRun) ownWrites += 1;
  }
}

/** The uid and the version make sure that this deletes only what the page has read. */
function remove(resource, metadata, resourceVersion, options) {
  const { namespace, name, uid } = metadata;
  const body = { preconditions: { uid, resourceVersion } };
  return write(apiPath(resource, namespace, name), { method: "DELETE", body, ...options });
}

/**
 * Create a User. One that was deleted can be given, to create it again with its groups and labels.
 * @param {{metadata: ObjectMeta, spec?: Fields}} user
 */
export function createUser({ metadata: { name, labels, annotations }, spec }, options = {}) {
  const body = { apiVersion: USERS.apiVersion, kind: USERS.kind, metadata: { name, labels, annotations }, spec };
  return write(apiPath(USERS), { method: "POST", body, ...options });
}

/** Delete a User, which ends all its tokens and certificates. */
export const deleteUser = (user) => remove(USERS, user.metadata);

/** @returns {Promise<{token: string, expirationTimestamp: string}>} */
export async function createToken(name, expirationSeconds) {
  const body = { apiVersion: "authentication.k8s.io/v1", kind: "TokenRequest", spec: { expirationSeconds } };
  return (await request(apiPath(USERS, "", name, "token"), { method: "POST", body })).status;
}

/** Give a user a ClusterRole in a namespace, or with "" in the whole cluster. Returns the new binding. */
export function bind(name, role, namespace, options = {}) {
  const resource = bindingsIn(namespace);
  const body = {
    apiVersion: resource.apiVersion,
    kind: resource.kind,
    metadata: { generateName: `${name}-${role}-` },
    roleRef: { apiGroup: RBAC, kind: "ClusterRole", name: role },
    subjects: [{ apiGroup: RBAC, kind: "User", name }],
  };
  return write(apiPath(resource, namespace), { method: "POST", body, ...options });
}

/**
 * Take a user out of a binding. The binding is deleted if it names nobody else.
 * @param {string} name
 * @param {ApiObject} binding
 */
export function unbind(name, { metadata, subjects: before }, options = {}) {
  const { namespace, resourceVersion } = metadata;
  const subjects = before.filter((each) => !isUserSubject(each, name));
  if (!subjects.length) return remove(bindingsIn(namespace), metadata, resourceVersion, options);
  const patch = { method: "PATCH", type: MERGE_PATCH, body: { metadata: { resourceVersion }, subjects } };
  return write(apiPath(bindingsIn(namespace), namespace, metadata.name), { ...patch, ...options });
}
