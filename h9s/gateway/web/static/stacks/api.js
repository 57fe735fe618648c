// Reads stacks and acts on them. The gateway makes all decisions, with the code that howbectl uses.

import { healthFrom } from "../cluster/cache.js";
import { may } from "../cluster/permissions.js";
import { OWN_API, RESOURCES, apiPath, describeResource } from "../cluster/resources.js";
import { STACK_LABEL, cluster, memoized } from "../cluster/state.js";
import { fieldSelector, request, send } from "../core/api.js";
import { perArguments, query } from "../core/async.js";
import { href, route } from "../core/router.js";

const STACKS = describeResource("h9s.io/v1", "Stack", "stacks");
const ACTIONS = describeResource("h9s.io/v1", "StackAction", "stackactions");
/** A stack exists as long as it has an object of one of these kinds. */
export const STACK_KINDS = ["Deployment", "StatefulSet", "DaemonSet", "Job", "PersistentVolumeClaim"];
const SOURCES = [...STACK_KINDS, "Pod", "Node", "Service", "EndpointSlice", "Ingress", "Sync"];
const HISTORY_LABEL = "h9s.io/history-of";
const [LOOK_MS, FRESH_MS, REST_FACTOR] = [1000, 15_000, 10];

export const stackHref = ({ namespace, name }, tab = "") =>
  href(`/stacks/${[namespace, name, tab].filter(Boolean).map(encodeURIComponent).join("/")}`);

/** The health of a stack's status, of one of its services, or of its sync. */
export const healthIn = ({ diagnosis }) => healthFrom(diagnosis);

/** A text that changes with the history of any stack, and with no other ConfigMap. */
const historyVersions = memoized(["ConfigMap"], () =>
  cluster
    .all("ConfigMap")
    .filter(({ metadata }) => metadata.labels?.[HISTORY_LABEL])
    .map(({ metadata }) => metadata.resourceVersion)
    .join(),
);

/**
 * Returns a function that gives the query for the stacks in some namespaces, where "" means all. The gateway is
 * asked again when an object has changed. Some states also change with time alone, so it is asked now and then.
 * @param {AbortSignal} signal
 * @returns {(namespaces: string[]) => Query<ApiObject[]>}
 */
export function followStacks(signal) {
  const version = memoized(SOURCES, () => ({}));
  const follow = perArguments(signal, (stop, namespaces, at) => {
    let last = { version: null, time: 0, items: [] };
    let restUntil = 0;
    async function load() {
      const [current, time] = [version(historyVersions()), performance.now()];
      if (current === last.version && (at || time - last.time < FRESH_MS)) return last.items;
      // On a large and busy cluster, this keeps the gateway from working for one tab all the time.
      if (time < restUntil) return last.items;
      const options = { query: { fieldSelector: fieldSelector({ at }) }, signal: stop };
      const lists = await Promise.all(namespaces.map((each) => request(apiPath(STACKS, each), options)));
      restUntil = time + Math.min(REST_FACTOR * (performance.now() - time), FRESH_MS);
      last = { version: current, time, items: lists.flatMap((each) => each.items) };
      return last.items;
    }
    return query(load, stop, { every: LOOK_MS });
  });
  return (namespaces) => follow(namespaces, route.params.at || undefined);
}

/**
 * Where to ask for the list of stacks, or null until that is known. A user who may not list all namespaces gets
 * those in which they see a stack.
 */
export function stackNamespaces() {
  if (route.params.namespace) return [route.params.namespace];
  const answers = STACK_KINDS.map((kind) => may("list", RESOURCES.get(kind)));
  if (!answers.includes(false)) return answers.includes(undefined) ? null : [""];
  const labelled = STACK_KINDS.flatMap(cluster.all).filter((each) => each.metadata.labels?.[STACK_LABEL]);
  return [...new Set(labelled.map((each) => each.metadata.namespace))].sort();
}

/**
 * Create a StackAction, and return its status. A pull can take longer than `request` would wait.
 * @param {ApiObject} stack
 * @param {Fields} spec
 * @param {{dryRun?: boolean, signal?: AbortSignal}} options
 */
export async function act({ metadata }, spec, { dryRun, signal } = {}) {
  const body = { apiVersion: ACTIONS.apiVersion, kind: ACTIONS.kind, spec: { stack: metadata.name, ...spec } };
  /** @type {RequestOptions} */
  const options = { method: "POST", query: { dryRun: dryRun ? "All" : null }, body, signal };
  return (await (await send(apiPath(ACTIONS, metadata.namespace), options)).json()).status;
}

/**
 * Create a Submission, and return its status. A deploy that fills volumes can take longer than `request` would wait.
 * @param {Fields} spec
 * @param {{dryRun?: boolean, signal?: AbortSignal}} options
 */
export async function submit(spec, { dryRun, signal } = {}) {
  const body = { apiVersion: "h9s.io/v1", kind: "Submission", spec };
  /** @type {RequestOptions} */
  const options = { method: "POST", query: { dryRun: dryRun ? "All" : null }, body, signal };
  return (await (await send(`${OWN_API}/submissions`, options)).json()).status;
}

/** The files and variables of a revision. This needs the right to read Secrets. */
export async function readContent({ namespace, name }, revision, signal) {
  const options = { query: { fieldSelector: fieldSelector({ content: revision }) }, signal };
  return (await request(`${apiPath(STACKS, namespace)}/${encodeURIComponent(name)}`, options)).status.content;
}
