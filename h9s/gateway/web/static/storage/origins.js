// The claims and snapshots that h9s has made by itself, and what they are for.

import { objectHref } from "../cluster/resources.js";
import { text } from "../components/basics.js";
import { h } from "../core/dom.js";

/** The label of a claim that keeps a volume which a restore has replaced. Its value is the stack, if any. */
export const KEPT_FOR = "h9s.io/kept-for";

/** The claim that had the volume of such a claim before. */
export const keptFrom = (claim) => claim.metadata.annotations?.["h9s.io/kept-from"];

/** What a kept claim is for; nothing for any other claim. */
export const keptRemark = (claim) =>
  keptFrom(claim) && ["Keeps the volume that ", h("code", null, text(keptFrom(claim))), " had before a restore."];

/**
 * A link to the SnapshotGroup, such as a stack's checkpoint, that a snapshot is a part of; nothing without one.
 * @param {ApiObject} snapshot
 */
export function groupLink({ metadata: { namespace, ownerReferences = [] } }) {
  const owner = ownerReferences.find((each) => each.kind === "SnapshotGroup" && each.controller);
  if (!owner) return null;
  const group = { apiVersion: owner.apiVersion, kind: owner.kind, metadata: { namespace, name: owner.name } };
  return h("a", { href: objectHref(group) }, text(owner.name));
}

/** What a member of a group is; nothing for any other snapshot. */
export const groupRemark = (snapshot) => groupLink(snapshot) && ["Part of the group ", groupLink(snapshot)];

/** A column like `column`, with a remark below each cell that has one. */
export const withRemark = (column, remarkOf) => ({
  ...column,
  cell: (object) => [column.cell(object), remarkOf(object) && h("p", { class: "list-cause" }, remarkOf(object))],
});
