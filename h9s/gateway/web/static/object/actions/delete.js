// Deletes an object, after a confirmation that names what goes with it.

import { lastBackupOf } from "../../backups/parts.js";
import { may } from "../../cluster/permissions.js";
import { controllerOf } from "../../cluster/relations.js";
import { RESOURCES, apiPath, describeResource } from "../../cluster/resources.js";
import { cluster, memoized } from "../../cluster/state.js";
import { age, notice, text } from "../../components/basics.js";
import { nameConfirmation } from "../../components/fields.js";
import { confirmAction } from "../../components/overlays.js";
import { request } from "../../core/api.js";
import { query } from "../../core/async.js";
import { h } from "../../core/dom.js";
import { count, integer } from "../../core/format.js";
import { groupLink, keptFrom } from "../../storage/origins.js";
import { consequencesOf, losesData } from "./consequences.js";

const SYSTEM_NAMESPACES = ["default", "h9s-system", "kube-node-lease", "kube-public", "kube-system"];
const MOST_NAMES = 6;
const MOST_ROWS = 4;
const DATA = [
  ["deleted", "error", "The data of ", " is deleted for good."],
  ["unknown", "warning", "The data of ", " is deleted for good, unless the volume's reclaim policy is Retain."],
  ["kept", "info", "The data of ", " stays in its volume."],
];

const isDefinition = ({ resource }) => resource.name === "customresourcedefinitions.apiextensions.k8s.io";

export function deletion(target) {
  const isPermanent =
    (target.is("Namespace") && SYSTEM_NAMESPACES.includes(target.name)) ||
    target.resource.name === "clusternetworks.h9s.io";
  // A backup, a target and a sync have actions of their own, which delete what belongs to them too.
  if (isPermanent || target.is("ClusterBackup", "BackupTarget", "Sync") || !target.may("delete")) return null;
  return { label: "Delete", icon: "trash", isDangerous: true, run: () => ask(target) };
}

function ask(target) {
  const consequences = memoized([...RESOURCES.keys()], consequencesOf);
  const name = nameConfirmation(target.name);
  const needsName = () =>
    target.is("Namespace", "Node", "PersistentVolumeClaim", "ClaimSnapshot") ||
    isDefinition(target) ||
    (target.is("PersistentVolume") && losesData(target.object)) ||
    consequences(target.object).data.some(({ fate }) => fate !== "kept");
  const body = () => [explanation(target, consequences(target.object)), needsName() && name.field()];
  async function action() {
    const answer = await target.delete();
    return `${answer.metadata?.deletionTimestamp ? "Deleting" : "Deleted"} ${target.title}`;
  }
  const isReady = () => !needsName() || name.matches();
  confirmAction({ title: `Delete ${target.title}?`, label: "Delete", danger: true, body, action, isReady });
}

function explanation(target, { deleted, unseen, data, staying, users, creator }) {
  const dataNotice = ([fate, level, before, after]) => {
    const claims = data.filter((each) => each.fate === fate).map((each) => each.claim);
    return (
      claims.length > 0 && notice(level, before, claims.length > 1 ? "the claims " : "the claim ", names(claims), after)
    );
  };
  const parts = [
    DATA.map(dataNotice),
    target.is("ClaimSnapshot") &&
      notice("error", "The files in this snapshot are deleted for good. The claim keeps its data."),
    groupLink(target.object) &&
      notice("warning", "It is a part of the group ", groupLink(target.object), ", which is then incomplete."),
    keptFrom(target.object) &&
      notice(
        "warning",
        "It may have the only copy of what was written to ",
        text(keptFrom(target.object)),
        " before its data went back.",
      ),
    lastBackups(data.filter(({ fate }) => fate !== "kept").map(({ claim }) => claim)),
    group("Deleted with it", deleted),
    isDefinition(target) && h(DefinedObjects, { definition: target.object }),
    group("Still used by", users),
    group("Not deleted", staying),
    creator && notice("info", `${creator.kind} `, text(creator.metadata.name), " will create a new one."),
    unseen.length > 0 && notice("warning", `You may not see all that goes with it: ${unseen.map(plural).join(", ")}.`),
    remarks(target, users).map((each) => h("p", { class: "muted" }, text(each))),
  ].flat();
  const nothing = "The page knows of nothing that goes with it.";
  return h("div", { class: "stack" }, parts.some(Boolean) ? parts : h("p", null, nothing));
}

/** What is left of these claims after their data is deleted. */
function lastBackups(claims) {
  if (!claims.length || cluster.isForbidden("ClusterBackup") || cluster.isForbidden("BackupTarget")) return null;
  const describe = (backup) =>
    backup
      ? [text(backup.metadata.name), ", made ", age(backup.status.startTime, " ago"), ". Later changes are lost."]
      : "No backup was made of this claim.";
  return section(
    "Last backup",
    claims.map((claim) => row(claim.metadata.name, describe(lastBackupOf(claim)))),
  );
}

function remarks(target, users) {
  const { object, name } = target;
  const finalizers = (object.metadata.finalizers ?? []).filter((each) => !each.startsWith("kubernetes.io/pv"));
  const isUsed = users.length > 0;
  return [
    target.is("Namespace") && "All else in the namespace goes too, such as roles, events and custom objects.",
    target.is("Node") &&
      "Pods that have a controller start again elsewhere. Data on its disk stays there. If its howbelet still runs, the node registers again.",
    target.is("Pod") && !controllerOf(object) && "It has no controller, so nothing will replace it.",
    target.is("Pod") &&
      object.spec.volumes?.some((each) => each.emptyDir) &&
      "The files in its emptyDir volumes are lost.",
    target.is("ReplicaSet") &&
      controllerOf(object) &&
      object.spec.replicas === 0 &&
      "Its revision can no longer be rolled back to.",
    target.is("PersistentVolumeClaim") &&
      isUsed &&
      "It goes as soon as no pod uses it. New pods that need it cannot start.",
    target.is("PersistentVolume") && isUsed && "It stays until its claim is deleted.",
    target.is("PersistentVolume") &&
      (losesData(object)
        ? "Its data is deleted for good."
        : "Its data stays on the node's disk, without a volume that leads to it."),
    target.is("BackupRestore") &&
      (object.spec.confirmed && !["Succeeded", "Failed"].includes(object.status?.phase)
        ? "This cancels the restore. What it has changed so far stays changed."
        : "Only this entry is deleted. No data is lost."),
    target.is("ConfigMap", "Secret") &&
      isUsed &&
      "Pods keep running, but a container that needs it cannot start again.",
    target.is("Service") && "Its name and its address stop leading to pods. The pods keep running.",
    ((target.is("ServiceAccount") && name === "default") || (target.is("ConfigMap") && name === "kube-root-ca.crt")) &&
      "The cluster will create a new one.",
    finalizers.length > 0 && `It stays until these finalizers are removed: ${finalizers.join(", ")}.`,
  ].filter(Boolean);
}

const plural = (kind) => (kind.endsWith("s") ? `${kind}es` : `${kind.replace(/y$/, "ie")}s`);

/** The first names, with commas. */
function names(objects, total = objects.length) {
  const first = objects
    .map((each) => each.metadata.name)
    .sort()
    .slice(0, MOST_NAMES);
  return [
    first.map((name, index) => [index > 0 && ", ", text(name)]),
    total > first.length && ` and ${integer(total - first.length)} more`,
  ];
}

function section(title, rows) {
  // A long list scrolls by itself, so that the warning above it and the buttons stay in view.
  const list = h("dl", rows.length > MOST_ROWS ? { class: "long", tabindex: 0 } : null, rows);
  return h("section", { class: "actions-group", "aria-label": title }, h("h3", null, title), list);
}

const row = (term, content) => h("div", { key: term }, h("dt", null, text(term)), h("dd", null, content));

function group(title, objects) {
  // What people have made comes before what controllers have.
  const isDerived = ([, own]) => own.every(controllerOf);
  const kinds = [...Map.groupBy(objects, (each) => each.kind)].sort(
    (a, b) => Number(isDerived(a)) - Number(isDerived(b)),
  );
  return (
    kinds.length > 0 &&
    section(
      title,
      kinds.map(([kind, own]) => row(count(own.length, kind, plural(kind)), names(own))),
    )
  );
}

/** The objects of a CustomResourceDefinition's kind, which the page does not follow. */
function DefinedObjects({ definition: { spec } }, signal) {
  const version = spec.versions.find((each) => each.served);
  const resource = describeResource(
    `${spec.group}/${version?.name}`,
    spec.names.kind,
    spec.names.plural,
    spec.scope === "Namespaced",
  );
  let listing = null;
  return () => {
    if (version && may("list", resource))
      listing ??= query(() => request(apiPath(resource), { query: { limit: 100 }, signal }), signal);
    const { items, metadata } = listing?.value ?? {};
    const known = items?.length
      ? [names(items, items.length + (metadata.remainingItemCount ?? 0))]
      : "There are none now.";
    return section("Deleted with it", [row(`Every ${resource.kind}`, items ? known : "In all namespaces.")]);
  };
}
