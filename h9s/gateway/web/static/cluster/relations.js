// How objects refer to each other: owners, selectors, and what pods use.

import { pairsOf } from "../core/objects.js";
import { RESOURCES, resourceOf } from "./resources.js";
import { cluster, memoized } from "./state.js";

export const WORKLOAD_KINDS = ["Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController"];
/** The kinds that have pods, and therefore logs. */
export const WITH_PODS = ["Pod", ...WORKLOAD_KINDS, "Job", "CronJob"];
const USER_KINDS = [...WORKLOAD_KINDS, "CronJob", "Job", "Ingress", "Pod"];

/**
 * Enough of an object for a link to its page.
 * @param {Partial<OwnerReference>} reference
 * @param {string} [namespace]
 * @returns {ApiObject}
 */
export function referenceTo({ apiVersion, kind, name, uid }, namespace) {
  const isGlobal = resourceOf({ apiVersion, kind })?.namespaced === false;
  return { apiVersion, kind, metadata: { name, uid, namespace: isGlobal ? undefined : namespace } };
}

/** The followed object that a reference means; undefined if there is none. */
export function resolve(reference) {
  const { namespace, name, uid } = reference.metadata;
  const found = resourceOf(reference) && cluster.get(reference.kind, namespace, name);
  return found && (!uid || uid === found.metadata.uid) ? found : undefined;
}

/**
 * An object's owners, the top one first. One that the page does not have is only a reference.
 * @param {ApiObject} object
 * @returns {ApiObject[]}
 */
export function ownersOf(object) {
  const owners = [];
  for (let current = object; current.metadata.ownerReferences?.length; current = owners[0]) {
    const { ownerReferences, namespace } = current.metadata;
    const reference = referenceTo(controllerOf(current) ?? ownerReferences[0], namespace);
    if ([object, ...owners].some((each) => each.metadata.uid === reference.metadata.uid)) break;
    owners.unshift(resolve(reference) ?? reference);
  }
  return owners;
}

export const controllerOf = ({ metadata }) => metadata.ownerReferences?.find((owner) => owner.controller);

/** Whether a controller that the page follows manages it. */
export const isManaged = ({ metadata }) =>
  metadata.ownerReferences?.some((each) => each.controller && resourceOf(each)) ?? false;

const hasLabels = (object, labels) =>
  Object.entries(labels).every(([key, value]) => object?.metadata?.labels?.[key] === value);

const podsByLabel = memoized(["Pod"], () => new Map());

/** The pods that have all `labels`, of which there is at least one. */
export function podsSelectedBy(namespace, labels) {
  const [[key, value]] = Object.entries(labels);
  const index = podsByLabel();
  if (!index.has(key))
    index.set(
      key,
      Map.groupBy(cluster.all("Pod"), (pod) => pod.metadata.labels?.[key]),
    );
  return (index.get(key).get(value) ?? []).filter(
    (pod) => pod.metadata.namespace === namespace && hasLabels(pod, labels),
  );
}

/** The Services that select a pod, or the pods of a template. */
export const servicesSelecting = (namespace, pod) =>
  cluster
    .allIn("Service", namespace)
    .filter(({ spec }) => pairsOf(spec.selector).length > 0 && hasLabels(pod, spec.selector));

/** The autoscalers that set an object's replicas. */
export const autoscalersOf = ({ kind, metadata }) =>
  cluster
    .allIn("HorizontalPodAutoscaler", metadata.namespace)
    .filter(({ spec: { scaleTargetRef: target } }) => target.kind === kind && target.name === metadata.name);

/** The spec of a pod, or of the pods that a controller makes. */
export function podSpecOf({ kind, spec }) {
  return kind === "Pod" ? spec : (spec?.jobTemplate?.spec ?? spec)?.template?.spec;
}

/** What the pods of an object, or an Ingress, need: `[kind, name]` pairs, each once. */
export function needsOf(object) {
  const spec = podSpecOf(object);
  const containers = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])];
  const volumes = (spec?.volumes ?? []).flatMap((volume) => volume.projected?.sources ?? [volume]);
  const variables = containers.flatMap(({ env = [], envFrom = [] }) => [
    ...envFrom,
    ...env.map((each) => each.valueFrom ?? {}),
  ]);
  const sources = [...volumes, ...variables];
  const names = {
    ConfigMap: sources.map((each) => (each.configMap ?? each.configMapRef ?? each.configMapKeyRef)?.name),
    Secret: [
      ...sources.map((each) => each.secret?.secretName ?? (each.secret ?? each.secretRef ?? each.secretKeyRef)?.name),
      ...(spec?.imagePullSecrets ?? []).map((each) => each.name),
      ...(object.spec?.tls ?? []).map((each) => each.secretName),
    ],
    PersistentVolumeClaim: volumes.map((each) => each.persistentVolumeClaim?.claimName),
    ServiceAccount: [spec && (spec.serviceAccountName ?? "default")],
  };
  return Object.entries(names).flatMap(([kind, all]) => [...new Set(all)].filter(Boolean).map((name) => [kind, name]));
}

const uses = new WeakMap();

function usesOf(object) {
  // The template of its owner speaks for a pod. But a StatefulSet gives each pod its own claims.
  const managed = isManaged(object);
  if (managed && controllerOf(object).kind !== "StatefulSet") return [];
  const own = needsOf(object).filter(([kind]) => !managed || kind === "PersistentVolumeClaim");
  return own.map(([kind, name]) => `${kind} ${object.metadata.namespace} ${name}`);
}

const usersByName = memoized(USER_KINDS, () => {
  const users = new Map();
  for (const object of [].concat(...USER_KINDS.map(cluster.all))) {
    if (!uses.has(object)) uses.set(object, usesOf(object));
    for (const key of uses.get(object)) {
      if (users.has(key)) users.get(key).push(object);
      else users.set(key, [object]);
    }
  }
  return users;
});

/** The workloads, lone pods and Ingresses that use a ConfigMap, a Secret, a claim or a ServiceAccount. */
export const usersOf = ({ kind, metadata }) =>
  usersByName().get(`${kind} ${metadata.namespace} ${metadata.name}`) ?? [];

/** The followed kinds that a namespace can hold, but for events. */
export const CONTENT_KINDS = [...RESOURCES.values()]
  .filter((each) => each.namespaced && each.kind !== "Event")
  .map((each) => each.kind);

/**
 * What a namespace holds, for each kind that it has.
 * @type {(namespace: string) => [kind: string, objects: ApiObject[]][]}
 */
export const contentOf = memoized(CONTENT_KINDS, (namespace) => [
  ...Map.groupBy(
    CONTENT_KINDS.flatMap((kind) => cluster.allIn(kind, namespace)),
    (each) => each.kind,
  ),
]);
