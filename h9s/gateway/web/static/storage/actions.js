// Grow a claim, make it replicated, and take a snapshot. The cluster checks each order, and carries it out.

import { objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { condition } from "../cluster/status.js";
import { notice, text, withCode } from "../components/basics.js";
import { selectField, textField } from "../components/fields.js";
import { confirmAction } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { bytes, parseQuantity } from "../core/format.js";
import { navigate } from "../core/router.js";
import { classOf, sizeOf } from "../lists/wording.js";
import { isMoving, movesOf } from "./cards.js";
import { create, mayCreate, timeForName } from "./forms.js";

const CLAIM = "PersistentVolumeClaim";
const REPLICATED_CLASS = "replicated";
const NODE_OFFER = "h9s.io/replication";
const GIB = 2 ** 30;
// This leaves room in a snapshot's name for the time.
const LONGEST_PREFIX = 200;

const isBound = (target) => target.is(CLAIM) && target.object.status?.phase === "Bound";
const isReplicated = (claim) => Boolean(condition(claim, "Replicated")) || classOf(claim) === REPLICATED_CLASS;

/** Only for replicated claims, because the size of other volumes is not enforced. */
export function grow(target) {
  if (!target.is(CLAIM) || !isReplicated(target.object) || !target.may("patch")) return null;
  return { label: "Grow", icon: "plus", run: () => askSize(target) };
}

function askSize(target) {
  const size = () => parseQuantity(sizeOf(target.object));
  const values = { size: String(Math.ceil((2 * size()) / GIB)) };
  const storage = () => `${values.size.trim()}Gi`;
  const isReady = () => /^\d+(\.\d+)?Gi$/.test(storage()) && parseQuantity(storage()) > size();
  const body = () => [
    h(
      "p",
      null,
      "The volume grows while its pods keep running. It takes its full size on both nodes, and can never shrink.",
    ),
    textField("New size in GiB", values, "size", {
      hint: `Enter a number. The volume has ${bytes(size())} now, and the new size must be larger.`,
    }),
  ];
  async function action() {
    await target.patch({ spec: { resources: { requests: { storage: storage() } } } });
    return `Requested ${bytes(parseQuantity(storage()))} for ${target.name}`;
  }
  confirmAction({ title: `Grow the volume ${target.name}`, label: "Grow", body, action, isReady });
}

/** Says which nodes take no copy, and why, if fewer than two do. The cluster still decides. */
function lackOfNodes() {
  const nodes = cluster.all("Node");
  const refusals = nodes.flatMap(({ metadata }) => {
    const why = refusalIn(metadata.annotations?.[NODE_OFFER]);
    return why ? [h("li", null, text(metadata.name), ": ", withCode(why))] : [];
  });
  if (cluster.isForbidden("Node") || nodes.length - refusals.length >= 2) return null;
  const list = refusals.length > 0 && h("ul", null, refusals);
  return notice("warning", h("p", null, "Fewer than two nodes can store a copy."), list);
}

function refusalIn(offer) {
  try {
    const { problem, fence_problem: fenceProblem } = JSON.parse(offer);
    return String(problem || fenceProblem || "");
  } catch {
    // The annotation is missing or damaged.
    return "it has not reported its room for replicated volumes";
  }
}

/** Writes the same order as `howbectl volume move --class replicated`. */
export function makeReplicated(target) {
  const { name, namespace } = target.object.metadata;
  if (!isBound(target) || isReplicated(target.object) || !mayCreate("ClaimRestore", namespace)) return null;
  if (movesOf(target.object).some(isMoving)) return null;
  const body = () => [
    h(
      "p",
      null,
      "The files move to a volume that has a copy on two nodes, so that they survive the loss of one. The nodes need DRBD.",
    ),
    h("p", null, "Unlike a local volume, it cannot hold more than its size. You can grow it later."),
    notice(
      "warning",
      "The pods that use this volume stop while its files are copied. If the move fails, they go on with the old volume.",
    ),
    lackOfNodes(),
  ];
  async function action() {
    const spec = { claimName: name, move: true, storageClassName: REPLICATED_CLASS };
    await create("ClaimRestore", { generateName: "move-", namespace }, spec);
    navigate(objectHref(target.object));
  }
  const label = "Make replicated";
  return {
    label,
    icon: "copy",
    run: () => confirmAction({ title: `Make the volume ${name} replicated`, label, body, action }),
  };
}

/** Writes the same order as `howbectl volume snapshot`. */
export function takeSnapshot(target) {
  if (!isBound(target) || !mayCreate("ClaimSnapshot", target.object.metadata.namespace)) return null;
  return { label: "Take snapshot", icon: "history", run: () => askSnapshot(target.object) };
}

function askSnapshot(claim) {
  const { name: claimName, namespace } = claim.metadata;
  const values = { name: `${claimName.slice(0, LONGEST_PREFIX)}-${timeForName()}`, node: "" };
  const nodes = () => cluster.all("Node").map(({ metadata }) => [metadata.name, metadata.name]);
  const nodeLabel = "Also keep it on this node";
  const body = () => [
    h("p", null, "A snapshot saves the volume's files as they are now. Its pods are paused meanwhile."),
    textField("Name", values, "name"),
    cluster.isForbidden("Node")
      ? textField(nodeLabel, values, "node", { hint: "This is optional." })
      : selectField(nodeLabel, values, "node", [["", "No other node"], ...nodes()]),
    !values.node && notice("info", "Without a second node, the snapshot is lost together with the volume's node."),
  ];
  async function action() {
    await create("ClaimSnapshot", { name: values.name.trim(), namespace }, { claimName, nodeName: values.node.trim() });
    navigate(objectHref(claim));
  }
  const isReady = () => Boolean(values.name.trim());
  confirmAction({ title: `Take a snapshot of ${claimName}`, label: "Take snapshot", body, action, isReady });
}
