// What the page of a claim shows: its moves, its space, copies and last backup, and its snapshots.

import { lastBackupView } from "../backups/parts.js";
import { RESOURCES } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { condition } from "../cluster/status.js";
import { button, card, facts, notice, text } from "../components/basics.js";
import { toast } from "../components/overlays.js";
import { Table } from "../components/table.js";
import { h } from "../core/dom.js";
import { bytes, capitalized, parseQuantity } from "../core/format.js";
import { AGE, NAME, NONE, STATUS, textColumn } from "../lists/columns.js";
import { copiesOf } from "../lists/copies.js";
import { sizeOf } from "../lists/wording.js";
import { Target } from "../object/actions/target.js";
import { sentence } from "./forms.js";
import { groupRemark, keptRemark, withRemark } from "./origins.js";
import { spaceView } from "./space.js";

const MOVE_STEPS = {
  Measuring: "Its files are being measured.",
  Preparing: "The new volume is being prepared.",
  Stopping: "Its pods are being stopped.",
  Reading: "The old volume is being read.",
  Unpacking: "The new volume is being written.",
  Switching: "Its pods move as soon as that node has a current copy.",
};

/** @param {ApiObject} snapshot */
const archiveSize = ({ status }) => Number(status?.sizeBytes ?? 0);

/**
 * The nodes that have a snapshot, as text.
 * @param {ApiObject} snapshot
 */
export function keepersOf({ spec, status }) {
  return status?.phase === "Ready" ? [...new Set([status.nodeName, spec.nodeName])].filter(Boolean).join(", ") : "";
}

export const SNAPSHOT_COLUMNS = [
  textColumn("Nodes", keepersOf),
  {
    title: "Size",
    class: "number",
    sort: archiveSize,
    cell: (each) => (archiveSize(each) ? bytes(archiveSize(each)) : NONE),
  },
  AGE,
];

const ordersOf = (kind, { metadata }) =>
  cluster.allIn(kind, metadata.namespace).filter(({ spec }) => spec.claimName === metadata.name);

/** The orders to move a claim's volume, without those for an earlier claim of the same name. */
export const movesOf = (claim) =>
  ordersOf("ClaimRestore", claim).filter(
    ({ metadata, spec }) => spec.move && metadata.creationTimestamp >= claim.metadata.creationTimestamp,
  );

export const isMoving = (order) => !["Succeeded", "Failed"].includes(order.status?.phase);

function moveNotice(order) {
  const { spec, status: { phase, message } = {} } = order;
  const place = [spec.storageClassName && `class ${spec.storageClassName}`, spec.nodeName && `node ${spec.nodeName}`];
  const goal = place.filter(Boolean).join(" on ");
  const [level, summary] = {
    Succeeded: [message ? "warning" : "ok", `The volume has moved to ${goal}.`],
    Failed: ["error", `The move to ${goal} failed. The claim keeps its volume.`],
  }[phase] ?? ["busy", `The volume is moving to ${goal}. ${MOVE_STEPS[phase] ?? ""}`];
  // Deleting an order cancels it.
  const target = new Target(order, RESOURCES.get(order.kind));
  const onclick = () => target.delete().catch((error) => toast(capitalized(error.message), "error"));
  return notice(
    level,
    h(
      "div",
      { key: order.metadata.uid, class: "row between" },
      h("div", null, h("p", { class: "strong" }, text(summary)), message && h("p", null, sentence(message))),
      !cluster.isPast && target.may("delete") && button(isMoving(order) ? "Cancel the move" : "Dismiss", { onclick }),
    ),
  );
}

function sizeView(claim) {
  const requested = claim.spec.resources?.requests?.storage;
  const isShort = parseQuantity(requested) > parseQuantity(sizeOf(claim));
  const isFolder = claim.status?.phase === "Bound" && !condition(claim, "Replicated");
  const remark = isFolder ? "Not enforced: the volume can fill its disk" : isShort && `${requested} is requested`;
  return [sizeOf(claim), remark && h("p", { class: "list-cause" }, remark)];
}

function Volume(_, signal) {
  const spaceOf = spaceView(signal);
  return ({ claim }) =>
    card(
      { title: "Volume" },
      facts([
        ["Size", sizeView(claim)],
        ["Space", spaceOf(claim)],
        ["Copies", copiesOf(claim)],
        ["Last backup", lastBackupView(claim)],
      ]),
    );
}

export const volumeCards = (claim) => [
  keptRemark(claim) && notice("info", keptRemark(claim)),
  movesOf(claim).map(moveNotice),
  h(Volume, { key: "volume", claim }),
];

export function snapshotsCard(claim) {
  const rows = ordersOf("ClaimSnapshot", claim);
  const columns = [withRemark(NAME, groupRemark), STATUS, ...SNAPSHOT_COLUMNS];
  const table = h(Table, { label: "Snapshots", rows, columns, pageSize: 10 });
  return rows.length > 0 && card({ title: "Snapshots", flush: true }, table);
}
