// An object's tree: from its top owner down to the pods. Each level shows a few objects, the worst first.

import { restartsOf } from "../cluster/containers.js";
import { healthOf, isUnwell } from "../cluster/health.js";
import { WORKLOAD_KINDS, ownersOf, resolve } from "../cluster/relations.js";
import { resourceOf } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { revisionOf, rolloutOf } from "../cluster/status.js";
import { age, card, objectLink, status, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { count, integer } from "../core/format.js";
import { href } from "../core/router.js";

const SHOWN = 6;
const STEP = 25;
const MAX_ROWS = 400;

const isRetired = (object) => object.kind === "ReplicaSet" && !object.spec.replicas && !object.status?.replicas;

function rank(object, path) {
  if (path.has(object.metadata.uid)) return 0;
  return isRetired(object) ? 3 : object.kind === "Pod" && isUnwell(healthOf(object)) ? 1 : 2;
}

// Pods go by name, others from the newest to the oldest.
function isBefore(one, other) {
  if (one.rank !== other.rank) return one.rank < other.rank;
  const [a, b] = [one.object, other.object];
  const newer =
    a.kind !== "Pod" &&
    (revisionOf(a) - revisionOf(b) ||
      Date.parse(a.metadata.creationTimestamp) - Date.parse(b.metadata.creationTimestamp));
  return newer ? newer > 0 : a.metadata.name < b.metadata.name;
}

/** The first `limit` in the order of `isBefore`, without sorting thousands. */
function firstOf(entries, limit) {
  const first = [];
  for (const entry of entries) {
    if (first.length === limit && !isBefore(entry, first.at(-1))) continue;
    first.splice(first.findLastIndex((each) => isBefore(each, entry)) + 1, 0, entry);
    first.length = Math.min(first.length, limit);
  }
  return first;
}

function details(object) {
  if (!object.spec || !resourceOf(object)) return [];
  if (object.kind === "Pod")
    return [
      restartsOf(object) > 0 && count(restartsOf(object), "restart"),
      object.spec.nodeName && `on ${object.spec.nodeName}`,
    ];
  if (!WORKLOAD_KINDS.includes(object.kind)) return [];
  const { ready, wanted } = rolloutOf(object);
  return [
    object.kind === "ReplicaSet" && revisionOf(object) && `version ${revisionOf(object)}`,
    wanted && `${integer(ready)}/${integer(wanted)} ready`,
  ];
}

function row(object, current) {
  const isCurrent = object.metadata.uid === current.metadata.uid;
  const health = (isCurrent || resolve(object)) && healthOf(object);
  return h(
    "div",
    { class: "tree-row", "aria-current": isCurrent ? "true" : null },
    h(
      "span",
      { class: "tree-name" },
      h("span", { class: "muted" }, text(object.kind), " "),
      isCurrent ? text(object.metadata.name) : objectLink(object),
    ),
    h("span", { class: "tree-detail muted" }, text(details(object).filter(Boolean).join(" · "))),
    h("span", { class: "tree-status", title: health?.cause || null }, health?.hasState && status(health)),
    h("span", { class: "tree-age muted" }, object.metadata.creationTimestamp && age(object.metadata.creationTimestamp)),
  );
}

/** Whether there is more to show than the object itself. */
export const hasTree = (object) => ownersOf(object).length > 0 || cluster.ownedBy(object).length > 0;

export function Tree() {
  const limits = new Map();

  function more(uid, hidden, limit) {
    const label = hidden.every(isRetired)
      ? `Show ${count(hidden.length, "earlier version")}`
      : `Show more (${integer(hidden.length)} left)`;
    return h(
      "li",
      { key: "more" },
      h("button", { type: "button", class: "tree-more", onclick: () => limits.set(uid, limit + STEP) }, label),
    );
  }

  function branch(object, context) {
    const { uid } = object.metadata;
    const { current, line, path, seen } = context;
    seen.add(uid);
    // The cache does not have an object of a kind that the page does not follow.
    const next = path.has(uid) && line[line.findIndex((each) => each.metadata.uid === uid) + 1];
    const owned = [...cluster.ownedBy(object), ...(next && !resolve(next) ? [next] : [])].filter(
      (each) => !seen.has(each.metadata.uid),
    );
    const limit = limits.get(uid) ?? SHOWN;
    const entries = owned
      .map((each) => ({ object: each, rank: rank(each, path) }))
      .filter((each) => each.rank < 3 || limits.has(uid));
    const shown = new Set(seen.size < MAX_ROWS ? firstOf(entries, limit).map((each) => each.object) : []);
    const hidden = owned.filter((each) => !shown.has(each));
    const items = [
      [...shown].map((each) => branch(each, context)),
      hidden.length > 0 && seen.size < MAX_ROWS && more(uid, hidden, limit),
    ];
    return h("li", { key: uid }, row(object, current), owned.length > 0 && h("ul", null, items));
  }

  return ({ object }) => {
    const line = [...ownersOf(object), object];
    const context = { current: object, line, path: new Set(line.map((each) => each.metadata.uid)), seen: new Set() };
    const { namespace, name } = object.metadata;
    const hasPods = [...WORKLOAD_KINDS, "Job", "CronJob"].includes(resourceOf(object)?.kind);
    const aside =
      hasPods &&
      h(
        "a",
        { class: "link small", href: href("/pods", { namespace, of: `${object.kind}/${name}` }) },
        "List its pods",
      );
    return card({ title: "Tree", aside }, h("ul", { class: "tree", "aria-label": "Tree" }, branch(line[0], context)));
  };
}
