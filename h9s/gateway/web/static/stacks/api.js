// Reads stacks and acts on them. The gateway makes all decisions, with the code that howbectl uses.

import { healthFrom } from "../cluster/cache.js";
import { may } from "../cluster/permissions.js";
import { OWN_API, RESOURCES, apiPath, describeResource } from "../cluster/resources.js";
import { STACK_LABEL, cluster, isOfRehearsal, memoized } from "../cluster/state.js";
import { ApiError, fieldSelector, linesOf, request, send, unanswered } from "../core/api.js";
import { perArguments, query } from "../core/async.js";
import { href, route } from "../core/router.js";

const STACKS = describeResource("h9s.io/v1", "Stack", "stacks");
const ACTIONS = describeResource("h9s.io/v1", "StackAction", "stackactions");
/** A stack exists as long as it has an object of one of these kinds. */
export const STACK_KINDS = ["Deployment", "StatefulSet", "DaemonSet", "Job", "PersistentVolumeClaim"];
const SOURCES = [...STACK_KINDS, "Pod", "Node", "Service", "EndpointSlice", "Ingress", "Sync", "ClaimSnapshot"];
const HISTORY_LABEL = "h9s.io/history-of";
const [LOOK_MS, FRESH_MS, REST_FACTOR] = [1000, 15_000, 10];

/** The gateway sends a line of progress at least every 2 s. */
const SILENCE_MS = 30_000;
/** It grows when this page has changed something that its stream of changes does not show. */
let ownChanges = 0;

/** Have the stacks read again. */
export const outdateStacks = () => (ownChanges += 1);

/** Whether a stack is in a state that ends without a change of a kind that the page follows. */
const isInFlux = ({ status: { rehearsing, restore, checkpoints = [] } }) =>
  rehearsing ||
  (restore && restore.phase !== "Failed") ||
  checkpoints.some((each) => !["Ready", "Incomplete", "Empty", "Failed"].includes(each.state));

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
      const [current, time] = [version(historyVersions(), ownChanges), performance.now()];
      const isFresh = time - last.time < FRESH_MS && !last.items.some(isInFlux);
      if (current === last.version && (at || isFresh)) return last.items;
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
  const real = labelled.filter((each) => !isOfRehearsal(each));
  return [...new Set(real.map((each) => each.metadata.namespace))].sort();
}

/**
 * @typedef {object} WriteOptions
 * @property {boolean} [dryRun]
 * @property {AbortSignal} [signal]
 * @property {import("./progress.js").Progress} [progress] With it, the request has no time limit.
 */

/**
 * Create a StackAction, and return its status.
 * @param {ApiObject} stack
 * @param {Fields} spec
 * @param {WriteOptions} options
 */
export function act({ metadata }, spec, options = {}) {
  const body = { apiVersion: ACTIONS.apiVersion, kind: ACTIONS.kind, spec: { stack: metadata.name, ...spec } };
  return create(apiPath(ACTIONS, metadata.namespace), body, options);
}

/**
 * Create a Submission, and return its status.
 * @param {Fields} spec
 * @param {WriteOptions} options
 */
export function submit(spec, options = {}) {
  return create(`${OWN_API}/submissions`, { apiVersion: "h9s.io/v1", kind: "Submission", spec }, options);
}

/**
 * Even without `progress`, the answer can take longer than `request` would wait.
 * @param {string} path
 * @param {Fields} body
 * @param {WriteOptions} options
 */
async function create(path, body, { dryRun, signal, progress }) {
  if (progress) return (await createWithProgress(path, body, progress).finally(outdateStacks)).status;
  const response = await send(path, { method: "POST", query: { dryRun: dryRun ? "All" : null }, body, signal });
  return (await response.json()).status;
}

/** Return the created object, and pass on to `progress` what the gateway says until then. Throws ApiError. */
export async function createWithProgress(path, body, progress) {
  const silence = new AbortController();
  const signal = AbortSignal.any([progress.signal, silence.signal]);
  let timer;
  try {
    const response = await send(path, { method: "POST", query: { progress: true }, body, signal });
    // A gateway of 0.4.0 ignores the parameter, and answers with the object itself.
    if (response.status === 201) return await response.json();
    for await (const line of linesOf(response)) {
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE_MS);
      const message = JSON.parse(line);
      if (message.type === "RESULT") return message.object;
      if (message.type === "ERROR") throw new ApiError(message.status.code, message.status.message, message.status);
      if (message.text) progress.add(message.text, message.type === "PROGRESS");
    }
  } catch (error) {
    if (error instanceof ApiError) throw error;
  } finally {
    clearTimeout(timer);
  }
  throw unanswered("POST");
}

/** The files and variables of a revision. This needs the right to read Secrets. */
export async function readContent({ namespace, name }, revision, signal) {
  const options = { query: { fieldSelector: fieldSelector({ content: revision }) }, signal };
  return (await request(`${apiPath(STACKS, namespace)}/${encodeURIComponent(name)}`, options)).status.content;
}
