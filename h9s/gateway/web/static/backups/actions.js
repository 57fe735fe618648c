// Make a backup, and restore, verify or delete one.

import { OWN_API, objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { button, errorState, loadingState, notice, text } from "../components/basics.js";
import { nameConfirmation, selectField, textField } from "../components/fields.js";
import { confirmAction } from "../components/overlays.js";
import { request } from "../core/api.js";
import { query } from "../core/async.js";
import { h } from "../core/dom.js";
import { bytes, count, dateTime } from "../core/format.js";
import { navigate } from "../core/router.js";
import { create, mayCreate, sentence, timeForName } from "../storage/forms.js";
import { storedParts, totalBytes } from "./parts.js";
import { askRestore, mayRestore } from "./restore.js";

const BACKUP = "ClusterBackup";
const POLL_MS = 2000;

const targetNames = () => cluster.all("BackupTarget").map((each) => each.metadata.name);

export const backUpButton = () =>
  !cluster.isPast &&
  targetNames().length > 0 &&
  mayCreate(BACKUP) &&
  button("Back up now", { kind: "primary", onclick: askBackup });

/** Writes the same object as `howbectl backup create`. */
function askBackup() {
  const values = { name: `manual-${timeForName()}`, targetName: targetNames()[0] };
  const body = () => [
    h(
      "p",
      null,
      "This backs up the whole cluster. Pods pause briefly while their volumes are read. Manual backups are never deleted automatically.",
    ),
    textField("Name", values, "name"),
    selectField(
      "Target",
      values,
      "targetName",
      targetNames().map((name) => [name, name]),
    ),
  ];
  async function action() {
    navigate(objectHref(await create(BACKUP, { name: values.name.trim() }, { targetName: values.targetName })));
  }
  confirmAction({ title: "Back up now", label: "Back up", body, action, isReady: () => Boolean(values.name.trim()) });
}

export function restore(target) {
  if (!target.is(BACKUP) || !mayRestore(target.object)) return null;
  return { label: "Restore", icon: "undo", run: () => askRestore(target.object) };
}

/** Asks for a trial restore, as `howbectl backup verify` does. */
export function verify(target) {
  const { spec, status } = target.object;
  if (!target.is(BACKUP) || !status?.snapshot || spec.remove || !target.may("patch")) return null;
  async function run() {
    await target.patch({ spec: { trial: (spec.trial ?? 0) + 1 } });
    return `Requested a trial restore of ${target.name}. It does not change your data.`;
  }
  return { label: "Verify", icon: "ok", run };
}

/** Deleting only the object would not do: it comes back for as long as the target has the backup. */
export function removeBackup(target) {
  if (!target.is(BACKUP) || target.object.spec.remove || !target.may("patch") || !target.may("delete")) return null;
  return { label: "Delete", icon: "trash", isDangerous: true, run: () => askRemoval(target) };
}

function lossOf(backup) {
  const { spec, status } = backup;
  if (!status?.snapshot) return "This backup is not finished. It is cancelled, and what it has stored is deleted.";
  const parts = storedParts(backup);
  const data = parts.length
    ? `, and ${bytes(totalBytes(parts))} in ${count(parts.length, "volume or image", "volumes or images")}`
    : "";
  return `The backup is deleted for good from the target ${spec.targetName}. It holds the cluster's keys and objects as of ${dateTime(status.startTime)}${data}.`;
}

function askRemoval(target) {
  const name = nameConfirmation(target.name);
  const path = `${OWN_API}/backupremovals/${encodeURIComponent(target.name)}`;
  let decision = null;

  function explanation({ value, error }) {
    if (error) return errorState(error);
    if (!value) return loadingState();
    if (value.refusal) return notice("warning", sentence(value.refusal));
    if (!value.deletesData) return h("p", null, "Only the entry in the list is deleted. No data is lost.");
    return [
      notice("error", text(lossOf(target.object))),
      value.lastComplete &&
        notice(
          "error",
          "This is the last complete backup on its target. Make another one first, unless you are sure that you need none.",
        ),
      name.field(),
    ];
  }

  function Removal(_, signal) {
    decision = query((stop) => request(path, { signal: stop }), signal, { every: POLL_MS });
    return () => h("div", { class: "stack" }, explanation(decision));
  }

  async function action() {
    await (decision.value.deletesData ? target.patch({ spec: { remove: true } }) : target.delete());
    return `Deleting the backup ${target.name}`;
  }
  function isReady() {
    const { value, error } = decision ?? {};
    return Boolean(value && !error && !value.refusal && (!value.deletesData || name.matches()));
  }
  confirmAction({
    title: `Delete the backup ${target.name}?`,
    label: "Delete",
    danger: true,
    body: () => h(Removal),
    action,
    isReady,
  });
}
