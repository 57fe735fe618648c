// The load of nodes and pods: what they use where that is measured, and else what is requested.

import { allocatableOf, amounts, queryNodeUsage, requestsOf, total } from "../cluster/capacity.js";
import { may } from "../cluster/permissions.js";
import { apiPath, describeResource } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { request } from "../core/api.js";
import { query } from "../core/async.js";
import { bytes, cores } from "../core/format.js";
import { route } from "../core/router.js";

const MIB = 1024 ** 2;
/** `steps`: where each of the map's five shades but the first begins. */
export const MEASURES = new Map([
  ["cpu", { title: "CPU", format: cores, steps: [0.01, 0.1, 0.5, 1] }],
  ["memory", { title: "Memory", format: bytes, steps: [16 * MIB, 64 * MIB, 256 * MIB, 1024 * MIB] }],
]);
/** Measuring more pods again and again would burden the cluster, and reading the answer would stall the page. */
export const MAX_MEASURED_PODS = 2000;
const POD_METRICS = describeResource("metrics.k8s.io/v1beta1", "PodMetrics", "pods");
const POLL_MS = 10_000;

const keyOf = ({ metadata }) => `${metadata.namespace} ${metadata.name}`;

/** Polls until `signal` aborts. Call `follow` at each redraw. */
export class Load {
  #signal;
  #nodes;
  #pods = null;

  constructor(signal) {
    this.#signal = signal;
    this.#nodes = queryNodeUsage(signal);
  }

  /** Measure the pods of the chosen namespace while that is wanted and possible. */
  follow(isWanted) {
    const namespace = route.params.namespace ?? "";
    const isPossible = () => !cluster.isPast && !this.hasTooManyPods && may("list", POD_METRICS, { namespace });
    const wanted = isWanted && isPossible() ? namespace : undefined;
    if (wanted === this.#pods?.namespace) return;
    this.#pods?.polling.abort();
    this.#pods = null;
    if (wanted === undefined) return;
    const polling = new AbortController();
    const signal = AbortSignal.any([this.#signal, polling.signal]);
    this.#pods = { namespace, polling, usage: query(() => podUsage(namespace, signal), signal, { every: POLL_MS }) };
  }

  get hasTooManyPods() {
    return cluster.list("Pod").length > MAX_MEASURED_PODS;
  }

  get arePodsMeasured() {
    return Boolean(this.#pods?.usage.value?.size) && !this.#pods.usage.error;
  }

  /** `{cpu, memory}`; undefined for a pod that is not measured while others are. */
  ofPod(pod) {
    return this.arePodsMeasured ? this.#pods.usage.value.get(keyOf(pod)) : requestsOf(pod);
  }

  /** `{amounts, capacity, isMeasured}`. */
  ofNode(node) {
    const used = cluster.isPast || this.#nodes.error ? undefined : this.#nodes.value?.get(node.metadata.name);
    return { amounts: used ?? requestedOn(node), capacity: allocatableOf(node), isMeasured: Boolean(used) };
  }
}

export const requestedOn = (node) => total(cluster.podsOn(node.metadata.name).map(requestsOf));

/** How full a node is, from what `ofNode` returns. */
export const fractionOf = (load, measure) =>
  load.capacity[measure] ? load.amounts[measure] / load.capacity[measure] : 0;

/** From 1 to 5. */
export const shadeOf = (amount, measure) => 1 + MEASURES.get(measure).steps.filter((step) => amount >= step).length;

async function podUsage(namespace, signal) {
  const { items } = await request(apiPath(POD_METRICS, namespace), { signal });
  return new Map(items.map((each) => [keyOf(each), total(each.containers.map(({ usage }) => amounts(usage)))]));
}
