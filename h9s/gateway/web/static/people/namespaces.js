// What a namespace holds, and how to confine it without breaking what runs there. The apiservers judge that.

import { WITH_PODS, controllerOf } from "../cluster/relations.js";
import { RESOURCES, apiPath } from "../cluster/resources.js";
import { STACK_LABEL, cluster, isOfRehearsal, memoized } from "../cluster/state.js";
import { request, warningsOf } from "../core/api.js";
import { STACK_KINDS } from "../stacks/api.js";
import { MERGE_PATCH } from "./api.js";

const CONFINED = "h9s.io/confined";
const SHARED_NETWORKS = "h9s.io/shared-networks";
const RESERVED_HOSTS = "h9s.io/ingress-hosts";
const NETWORK_LABEL = "shared-network.h9s.io/";
const HISTORY_LABEL = "h9s.io/history-of";

const distinct = (values) => [...new Set(values)].sort();
const stackOf = (object) => object.metadata.labels?.[STACK_LABEL] ?? "";

/** The names of the stacks, by namespace. */
export const stacksByNamespace = memoized(STACK_KINDS, () => {
  const parts = STACK_KINDS.flatMap(cluster.all).filter((each) => stackOf(each) && !isOfRehearsal(each));
  const groups = Map.groupBy(parts, (each) => each.metadata.namespace);
  return new Map([...groups].map(([namespace, objects]) => [namespace, distinct(objects.map(stackOf))]));
});

/** Whether the namespace has the cluster's own keys and settings. */
export const isOfSystem = (namespace) =>
  ["h9s-system", "kube-system", "kube-public", "kube-node-lease"].includes(namespace);

export const isConfined = ({ metadata }) => (metadata.labels?.[CONFINED] ?? "false") !== "false";

/** The workloads, volumes and Secrets of a namespace that belong to no stack, as "Secret token". */
export const objectsOutsideStacks = (namespace) =>
  [...WITH_PODS, "PersistentVolumeClaim", "Secret"]
    .flatMap((kind) => cluster.allIn(kind, namespace))
    .filter((each) => !stackOf(each) && !each.metadata.labels?.[HISTORY_LABEL] && !each.metadata.ownerReferences)
    .map((each) => `${each.kind} ${each.metadata.name}`);

/** The nodes whose runtime does not isolate pods, whether or not their namespace is confined. */
export const nodesWithoutIsolation = () =>
  cluster
    .all("Node")
    .filter(({ status }) => status?.nodeInfo?.containerRuntimeVersion?.startsWith("process://"))
    .map(({ metadata }) => metadata.name);

/** The shared networks of the pods, and of the workloads, which may have no pods now. */
function networksInUse(namespace) {
  const workloads = WITH_PODS.flatMap((kind) => cluster.allIn(kind, namespace));
  const labels = workloads.flatMap((each) => {
    if (each.kind === "Pod") return Object.keys(each.metadata.labels ?? {});
    // A Deployment keeps ReplicaSets of its earlier revisions, whose networks do not count.
    if (controllerOf(each)) return [];
    return Object.keys((each.spec.jobTemplate ?? each).spec.template?.metadata?.labels ?? {});
  });
  const joined = labels.filter((label) => label.startsWith(NETWORK_LABEL));
  return distinct(joined.map((label) => label.slice(NETWORK_LABEL.length)));
}

/** With the DNS challenge, a confined namespace gets certificates only for the hosts that are reserved for it. */
function hostsToReserve({ metadata }) {
  const usesDns = cluster.get("Secret", "h9s-system", "h9s-acme-dns");
  if (!usesDns || metadata.annotations?.[RESERVED_HOSTS] !== undefined) return [];
  const specs = cluster.allIn("Ingress", metadata.name).map((each) => each.spec);
  const certified = specs.flatMap(({ tls = [] }) => tls.flatMap((each) => each.hosts ?? []));
  const routed = specs.flatMap(({ rules = [] }) => rules.flatMap((each) => each.host ?? []));
  return certified.length ? distinct([...certified, ...routed]) : [];
}

/** Change a namespace's labels and annotations, and return the warnings of the apiserver. */
function patch(name, metadata, options = {}) {
  const read = async (response) => warningsOf(response.headers);
  const path = apiPath(RESOURCES.get("Namespace"), "", name);
  return request(path, { method: "PATCH", type: MERGE_PATCH, body: { metadata }, read, ...options });
}

/** A list without entries is left out, so that the namespace keeps what it has. */
const confinedMetadata = (networks, hosts) => ({
  labels: { [CONFINED]: "true" },
  annotations: { [SHARED_NETWORKS]: networks.join() || undefined, [RESERVED_HOSTS]: hosts.join() || undefined },
});

/**
 * @typedef {object} Confinement
 * @property {boolean} isInPlace The namespace is confined already.
 * @property {string[]} obstacles What breaks the rules of a confined namespace, or why it cannot be confined.
 * @property {string[]} networks The shared networks to allow, so that the pods stay on them.
 * @property {string[]} hosts The hosts to reserve, so that their certificates are renewed.
 */

/**
 * Find out with a dry run whether the namespace can be confined.
 * @returns {Promise<Confinement>}
 */
export async function planConfinement(name, signal) {
  const namespace = await request(apiPath(RESOURCES.get("Namespace"), "", name), { signal });
  const isInPlace = isConfined(namespace);
  const allowed = namespace.metadata.annotations?.[SHARED_NETWORKS]?.match(/[^\s,]+/g) ?? [];
  const networks = isInPlace ? [] : distinct([...allowed, ...networksInUse(name)]);
  const hosts = isInPlace ? [] : hostsToReserve(namespace);
  try {
    // The hosts are left out, since reserving one would hide that another namespace uses it too.
    const obstacles = await patch(name, confinedMetadata(networks, []), { query: { dryRun: "All" }, signal });
    return { isInPlace, obstacles, networks, hosts };
  } catch (error) {
    if (error.code !== 403) throw error;
    return { isInPlace, obstacles: isInPlace ? [] : ["You may not change this namespace"], networks, hosts };
  }
}

/** Confine the namespace as planned. Returns a function that undoes it. */
export async function confine(name, { networks, hosts }) {
  const { labels = {}, annotations = {} } = (await request(apiPath(RESOURCES.get("Namespace"), "", name))).metadata;
  await patch(name, confinedMetadata(networks, hosts));
  const before = {
    labels: { [CONFINED]: labels[CONFINED] ?? null },
    annotations: {
      [SHARED_NETWORKS]: annotations[SHARED_NETWORKS] ?? null,
      [RESERVED_HOSTS]: annotations[RESERVED_HOSTS] ?? null,
    },
  };
  return () => patch(name, before);
}
