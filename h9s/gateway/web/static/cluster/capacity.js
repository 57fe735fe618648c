// What nodes offer, what their pods request, and what they use.

import { request } from "../core/api.js";
import { query } from "../core/async.js";
import { parseQuantity } from "../core/format.js";
import { cluster } from "./state.js";
import { hasEnded } from "./status.js";

/** From this fraction on, a meter warns. */
export const NEARLY_FULL = 0.9;
const POLL_MS = 10_000;
const NOTHING = { cpu: 0, memory: 0 };
const known = new WeakMap();

export const amounts = (list) => ({ cpu: parseQuantity(list?.cpu), memory: parseQuantity(list?.memory) });
const add = (one, other) => ({ cpu: one.cpu + other.cpu, memory: one.memory + other.memory });
const larger = (one, other) => ({ cpu: Math.max(one.cpu, other.cpu), memory: Math.max(one.memory, other.memory) });

export function total(all) {
  let [cpu, memory] = [0, 0];
  for (const each of all) {
    cpu += each.cpu;
    memory += each.memory;
  }
  return { cpu, memory };
}

/**
 * What a pod takes of its node, as the scheduler counts it.
 * @param {ApiObject} pod
 * @returns {Amounts}
 */
export function requestsOf(pod) {
  if (!known.has(pod)) known.set(pod, hasEnded(pod) ? NOTHING : computeRequests(pod.spec));
  return known.get(pod);
}

function computeRequests({ containers = [], initContainers = [], overhead, resources }) {
  let [sidecars, peak] = [NOTHING, NOTHING];
  for (const container of initContainers) {
    const running = add(sidecars, amounts(container.resources?.requests));
    if (container.restartPolicy === "Always") sidecars = running;
    peak = larger(peak, running);
  }
  const main = total(containers.map((each) => amounts(each.resources?.requests)));
  // What a pod requests as a whole is never less than its containers' requests.
  return add(larger(larger(add(main, sidecars), peak), amounts(resources?.requests)), amounts(overhead));
}

/** @returns {Amounts} */
export function allocatableOf(node) {
  if (!known.has(node)) known.set(node, amounts(node.status?.allocatable));
  return known.get(node);
}

/** Poll what nodes use. The query's value is a Map by node name; it is empty in the past. */
export function queryNodeUsage(signal) {
  const load = async () => {
    if (cluster.isPast || cluster.isForbidden("Node")) return new Map();
    const { items } = await request("/apis/metrics.k8s.io/v1beta1/nodes", { signal });
    return new Map(items.map((each) => [each.metadata.name, amounts(each.usage)]));
  };
  return query(load, signal, { every: POLL_MS });
}
