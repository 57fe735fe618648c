// What follows from deleting an object, as far as the user can see it.

import {
  CONTENT_KINDS,
  autoscalersOf,
  contentOf,
  controllerOf,
  referenceTo,
  resolve,
  servicesSelecting,
  usersOf,
} from "../../cluster/relations.js";
import { resourceOf } from "../../cluster/resources.js";
import { cluster } from "../../cluster/state.js";
import { hasEnded, isFinished } from "../../cluster/status.js";
import { routesTo } from "../../cluster/traffic.js";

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
  ["ReplicaSet", ["Pod"]],
  ["ReplicationController", ["Pod"]],
  ["DaemonSet", ["Pod"]],
  ["Job", ["Pod"]],
  ["Node", ["Pod"]],
]);

const claimNames = (pod) => (pod.spec.volumes ?? []).map((each) => each.persistentVolumeClaim?.claimName);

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
    unseen: (kind === "Namespace" ? CONTENT_KINDS : (OWNED.get(kind) ?? [])).filter(cluster.isForbidden),
    data: claims.map((claim) => ({ claim, fate: fateOfData(claim) })),
    staying: related(object, kind, all).filter((each) => !gone.has(each.metadata.uid)),
    users: needing(object, kind),
    creator: creatorOf(object, kind),
  };
}

function deletedWith(object, kind) {
  if (kind === "Namespace") return contentOf(object.metadata.name).flatMap(([, objects]) => objects);
  const found = new Map(
    [object, ...(kind === "Node" ? cluster.podsOn(object.metadata.name) : [])].map((each) => [each.metadata.uid, each]),
  );
  // An object goes with its last owner. A Map visits what is added while it is read.
  const goes = (owner, { metadata }) =>
    found.has(owner.uid) ||
    (resourceOf(owner) && !cluster.isForbidden(owner.kind) && !resolve(referenceTo(owner, metadata.namespace)));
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
  return losesData(volume) ? "deleted" : "kept";
}

/**
 * Whether a volume's data goes with it. That takes a provisioner, so that of a volume made by hand stays.
 * @param {ApiObject} volume
 */
export const losesData = ({ metadata, spec }) =>
  spec.persistentVolumeReclaimPolicy === "Delete" && Boolean(metadata.annotations?.["pv.kubernetes.io/provisioned-by"]);

function related(object, kind, all) {
  const { name, namespace } = object.metadata;
  if (!namespace || !kind) return [];
  const mounted = new Set(all.filter((each) => each.kind === "Pod").flatMap(claimNames));
  const prefixes = (object.spec?.volumeClaimTemplates ?? []).map((each) => `${each.metadata.name}-${name}-`);
  const isOwn = (claim) =>
    mounted.has(claim) || prefixes.some((each) => claim.startsWith(each) && /^\d+$/.test(claim.slice(each.length)));
  const template = controllerOf(object) ? undefined : object.spec?.template;
  return [
    ...cluster.allIn(CLAIM, namespace).filter((each) => isOwn(each.metadata.name)),
    ...servicesSelecting(namespace, template),
    ...autoscalersOf(object),
  ];
}

function needing(object, kind) {
  const { name } = object.metadata;
  if (kind === "Service") return [...new Set(routesTo(object).map((route) => route.ingress))];
  if (kind === "PersistentVolume") return cluster.all(CLAIM).filter((each) => each.spec.volumeName === name);
  return kind ? usersOf(object) : [];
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
