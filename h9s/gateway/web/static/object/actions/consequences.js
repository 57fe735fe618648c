// What follows from deleting an object, as far as the user can see it.

import { RESOURCES, resourceOf } from "../../cluster/resources.js";
import { cluster } from "../../cluster/state.js";
import { autoscalersOf, controllerOf, isFinished } from "./target.js";

const CLAIM = "PersistentVolumeClaim";
const REPLACED = new Map([
  ["Pod", ["ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job"]],
  ["ReplicaSet", ["Deployment"]],
  ["EndpointSlice", ["Service"]],
]);
/** What the built-in kinds own. */
const OWNED = new Map([
  ["Deployment", ["ReplicaSet", "Pod"]],
  ["CronJob", ["Job", "Pod"]],
  ["StatefulSet", ["Pod", CLAIM]],
  ...["ReplicaSet", "ReplicationController", "DaemonSet", "Job", "Node"].map((kind) => [kind, ["Pod"]]),
]);
const CONTENT = [...RESOURCES.values()].filter((each) => each.namespaced && each.kind !== "Event").map((each) => each.kind);

const inNamespace = (kind, namespace) => cluster.all(kind).filter((each) => each.metadata.namespace === namespace);
const claimNames = (pod) => (pod.spec.volumes ?? []).map((each) => each.persistentVolumeClaim?.claimName);
const hasEnded = (pod) => ["Succeeded", "Failed"].includes(pod.status?.phase);

/**
 * - `deleted`: the objects that go with it. `unseen`: kinds among them that the user may not see.
 * - `data`: `{claim, fate}` for each bound claim that goes; the fate is "deleted", "kept" or "unknown".
 * - `staying`: objects that belong to it by their use, and are not deleted.
 * - `users`: objects that need it.
 * - `creator`: the controller that will replace it, if any.
 */
export function consequencesOf(object) {
  const kind = resourceOf(object)?.kind;
  const deleted = deletedWith(object, kind);
  const all = [object, ...deleted].filter(resourceOf);
  const claims = all.filter((each) => each.kind === CLAIM && each.spec.volumeName);
  const gone = new Set(all.map((each) => each.metadata.uid));
  return {
    deleted,
    unseen: (kind === "Namespace" ? CONTENT : (OWNED.get(kind) ?? [])).filter(cluster.isForbidden),
    data: claims.map((claim) => ({ claim, fate: fateOfData(claim) })),
    staying: related(object, kind, all).filter((each) => !gone.has(each.metadata.uid)),
    users: usersOf(object, kind),
    creator: creatorOf(object, kind),
  };
}

function deletedWith(object, kind) {
  if (kind === "Namespace") return CONTENT.flatMap((each) => inNamespace(each, object.metadata.name));
  const found = new Map([object, ...(kind === "Node" ? cluster.podsOn(object.metadata.name) : [])].map((each) => [each.metadata.uid, each]));
  // An object goes with its last owner. A Map visits what is added while it is read.
  const goes = (owner, { metadata }) =>
    found.has(owner.uid) || (resourceOf(owner) && !cluster.isForbidden(owner.kind) && cluster.get(owner.kind, metadata.namespace, owner.name)?.metadata.uid !== owner.uid);
  for (const owner of found.values()) {
    for (const each of cluster.ownedBy(owner)) {
      if (each.metadata.ownerReferences.every((other) => goes(other, each))) found.set(each.metadata.uid, each);
    }
  }
  return [...found.values()].slice(1);
}

function fateOfData(claim) {
  const volume = cluster.get("PersistentVolume", "", claim.spec.volumeName);
  if (!volume) return "unknown";
  return volume.spec.persistentVolumeReclaimPolicy === "Retain" ? "kept" : "deleted";
}

function related(object, kind, all) {
  const { name, namespace } = object.metadata;
  if (!namespace || !kind) return [];
  const mounted = new Set(all.filter((each) => each.kind === "Pod").flatMap(claimNames));
  const prefixes = (object.spec?.volumeClaimTemplates ?? []).map((each) => `${each.metadata.name}-${name}-`);
  const isOwn = (claim) => mounted.has(claim) || prefixes.some((each) => claim.startsWith(each) && /^\d+$/.test(claim.slice(each.length)));
  const labels = controllerOf(object) ? undefined : object.spec?.template?.metadata?.labels;
  const selects = ({ spec: { selector = {} } }) => {
    const pairs = Object.entries(selector);
    return labels && pairs.length > 0 && pairs.every(([key, value]) => labels[key] === value);
  };
  return [
    ...inNamespace(CLAIM, namespace).filter((each) => isOwn(each.metadata.name)),
    ...inNamespace("Service", namespace).filter(selects),
    ...autoscalersOf(object),
  ];
}

function usersOf(object, kind) {
  const { name, namespace } = object.metadata;
  if (kind === "Service") return inNamespace("Ingress", namespace).filter((each) => backendsOf(each).includes(name));
  if (kind === "PersistentVolume") return cluster.all(CLAIM).filter((each) => each.spec.volumeName === name);
  const namesIn = NAMES_IN_POD.get(kind);
  return namesIn ? inNamespace("Pod", namespace).filter((pod) => !hasEnded(pod) && namesIn(pod).includes(name)) : [];
}

const NAMES_IN_POD = new Map([
  [CLAIM, claimNames],
  ["ServiceAccount", (pod) => [pod.spec.serviceAccountName]],
  ["ConfigMap", (pod) => sourcesOf(pod, "configMap")],
  ["Secret", (pod) => [...sourcesOf(pod, "secret"), ...(pod.spec.imagePullSecrets ?? []).map((each) => each.name)]],
]);

/** The names in a pod's volumes and variables. `field` is "configMap" or "secret". */
function sourcesOf({ spec }, field) {
  const volumes = (spec.volumes ?? []).flatMap((each) => [each, ...(each.projected?.sources ?? [])]);
  const variables = [...spec.containers, ...(spec.initContainers ?? [])].flatMap(({ env = [], envFrom = [] }) => [
    ...env.map((each) => each.valueFrom?.[`${field}KeyRef`]),
    ...envFrom.map((each) => each[`${field}Ref`]),
  ]);
  return [...volumes.map((each) => each[field]), ...variables].map((each) => each?.name ?? each?.secretName);
}

function backendsOf({ spec }) {
  const paths = (spec.rules ?? []).flatMap((rule) => rule.http?.paths ?? []);
  return [spec.defaultBackend, ...paths.map((each) => each.backend)].map((each) => each?.service?.name);
}

function creatorOf(object, kind) {
  const reference = controllerOf(object);
  if (!reference || !resourceOf(reference) || !REPLACED.get(kind)?.includes(reference.kind)) return null;
  const { namespace } = object.metadata;
  const owner = cluster.get(reference.kind, namespace, reference.name);
  if (owner?.metadata.deletionTimestamp || (kind === "ReplicaSet" && object.spec.replicas === 0)) return null;
  if (reference.kind === "Job" && (hasEnded(object) || (owner && isFinished(owner)))) return null;
  return { kind: reference.kind, metadata: { namespace, name: reference.name } };
}
