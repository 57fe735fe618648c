// A stack's checkpoints, the rollback of its data, and the claims that keep what such a rollback has replaced.

import { may } from "../cluster/permissions.js";
import { apiPath, describeResource } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { age, button, card, notice, status, text } from "../components/basics.js";
import { nameConfirmation } from "../components/fields.js";
import { confirmAction } from "../components/overlays.js";
import { Table } from "../components/table.js";
import { request } from "../core/api.js";
import { sleep } from "../core/async.js";
import { h } from "../core/dom.js";
import { bytes, capitalized, dateTime, listed } from "../core/format.js";
import { NAME, NONE, linkTo } from "../lists/columns.js";
import { Target } from "../object/actions/target.js";
import { KEPT_FOR, keptFrom } from "../storage/origins.js";
import { outdateStacks } from "./api.js";
import { asSentence } from "./preview.js";

const GROUPS = describeResource("h9s.io/v1", "SnapshotGroup", "snapshotgroups");
const RESTORES = describeResource("h9s.io/v1", "GroupRestore", "grouprestores");
const LEVELS = { Ready: "ok", Incomplete: "warning", Empty: "idle", Failed: "error" };
const LOOK_MS = 500;

function confirmDeletion({ metadata: { namespace } }, { name, uid, revision, holdsUpdate }) {
  const target = new Target({ kind: GROUPS.kind, metadata: { namespace, name, uid } }, GROUPS);
  const confirmation = nameConfirmation(name);
  confirmAction({
    title: `Delete checkpoint ${name}?`,
    label: "Delete",
    danger: true,
    body: () => [
      notice(
        "error",
        `Its copy of the data from before ${revision ? `revision ${revision}` : "its update"} is deleted for good. `,
        "The volumes keep their data.",
      ),
      holdsUpdate && notice("warning", "An update waits for this checkpoint. It will then begin without one."),
      confirmation.field(),
    ],
    isReady: () => confirmation.matches(),
    async action() {
      await target.delete();
      outdateStacks();
      return `Deleted checkpoint ${name}`;
    },
  });
}

export function checkpointsCard(stack) {
  const { checkpoints = [] } = stack.status;
  if (!checkpoints.length) return null;
  const mayDelete = !cluster.isPast && may("delete", GROUPS, { namespace: stack.metadata.namespace });
  const remark = (content) => h("p", { class: "list-cause" }, content);
  const content = ({ volumes, notes }) => [
    volumes.length ? h("p", null, text(volumes.map((each) => each.name).join(", "))) : NONE,
    notes.map((each) => h("p", { class: "muted small" }, asSentence(each))),
  ];
  const deletion = (each) =>
    button("Delete", {
      icon: "trash",
      "aria-label": `Delete checkpoint ${each.name}`,
      onclick: () => confirmDeletion(stack, each),
    });
  const columns = [
    { title: "Name", cell: (each) => h("span", { class: "strong" }, text(each.name)) },
    { title: "Before revision", cell: (each) => [each.revision || NONE, remark(`Update: ${each.update}`)] },
    { title: "Status", cell: ({ state }) => status({ level: LEVELS[state] ?? "busy", label: state }) },
    { title: "Taken", class: "muted", cell: ({ time }) => (time ? age(time, " ago") : NONE) },
    { title: "Size", class: "number", cell: ({ size }) => (size ? bytes(size) : NONE) },
    { title: "Volumes", class: "wide stacks-changes", cell: content },
    mayDelete && { title: "Actions", class: "stacks-buttons", cell: deletion },
  ];
  const table = { label: "Checkpoints", rows: checkpoints, rowKey: (each) => each.uid, columns };
  return card({ title: "Checkpoints", flush: true }, h(Table, table));
}

export function keptClaimsCard({ metadata: { namespace, name } }) {
  const claims = cluster.allIn("PersistentVolumeClaim", namespace);
  const rows = claims.filter((each) => each.metadata.labels?.[KEPT_FOR] === name);
  const columns = [
    NAME,
    { title: "Former volume of", cell: (each) => linkTo("PersistentVolumeClaim", keptFrom(each), namespace) || NONE },
    { title: "Replaced", class: "muted", cell: (each) => age(each.metadata.creationTimestamp, " ago") },
  ];
  const about = "These claims keep what a rollback with data has replaced. They stay until you open and delete them.";
  return (
    rows.length > 0 &&
    card(
      { title: "Replaced data", flush: true },
      h("p", { class: "muted stacks-fields" }, about),
      h(Table, { label: "Replaced data", rows, columns }),
    )
  );
}

/** What a dry run says about the data. */
export function dataRollbackView({ checkpoint, time, volumes, staying, otherUsers, knowsAllUsers }) {
  const list = (items) =>
    h(
      "ul",
      { class: "stacks-list" },
      items.map((each) => h("li", null, each)),
    );
  const volume = ({ name, size }) => [h("strong", null, text(name)), size > 0 && ` (${bytes(size)})`];
  const instant = [h("strong", null, dateTime(time)), ", ", age(time, " ago")];
  return h(
    "section",
    { class: "stack", "aria-label": "Data" },
    notice(
      "warning",
      h("p", null, "These volumes go back to ", instant, " (checkpoint ", text(checkpoint), "):"),
      list(volumes.map(volume)),
      h("p", null, "All services stop meanwhile. What was written since is kept in new claims, until you delete them."),
    ),
    staying.length > 0 && notice("info", h("p", null, "These do not go back:"), list(staying.map(asSentence))),
    otherUsers.length > 0 &&
      notice("warning", h("p", null, "The data also goes back for others:"), list(otherUsers.map(text))),
    !knowsAllUsers &&
      notice("warning", "You may not list the workloads of other namespaces, which may use this data too."),
  );
}

/** Wait until a restore is over, and return a text that names the kept claims. Throws an Error if it has failed. */
export async function followRestore(namespace, name, progress) {
  progress.isCommitted = true;
  progress.add("Stopping the services, and replacing their volumes.");
  for (;;) {
    const restore = await request(apiPath(RESTORES, namespace, name), { signal: progress.signal }).catch((error) => {
      // The page may be reached through one of the services that stop.
      if (error.isRefusal || progress.signal.aborted) throw error;
    });
    const { phase, message, claims = [] } = restore?.status ?? {};
    if (phase === "Failed") throw new Error(`No volume was replaced, because the restore has failed: ${message}`);
    if (phase === "Succeeded") {
      const kept = claims.map((each) => each.keptName).filter(Boolean);
      return kept.length ? `The replaced data is in ${listed(kept, kept.length)}.` : "";
    }
    await sleep(LOOK_MS, progress.signal);
  }
}

/** While a restore is under way, the stack's diagnosis says so. */
export function failedRestoreNotice({ status: { restore } }) {
  if (restore?.phase !== "Failed") return null;
  return notice(
    "error",
    h("p", { class: "strong" }, "The restore of the data has failed, and no volume was replaced."),
    h("p", null, text(capitalized(restore.message))),
    h("p", null, "Roll back with data again, or deploy the stack to go on with the data as it is."),
  );
}
