// Add a backup target, and change, test or remove one.

import { button, facts, notice, text } from "../components/basics.js";
import { nameConfirmation } from "../components/fields.js";
import { confirmAction, openDialog, toast } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { count } from "../core/format.js";
import { href, navigate } from "../core/router.js";
import { sentence } from "../storage/forms.js";
import {
  credentialFields,
  fieldGroup,
  locationFields,
  newPasswordFields,
  passwordField,
  plainField,
  settingsFields,
} from "./target-fields.js";
import { mayManageTargets, requestRemoval, runTest } from "./target-requests.js";
import { LABELS, RETENTION, credentialsOf, kindOf, required, settingsOf, urlOf, valuesOf } from "./target-values.js";

const TARGET = "BackupTarget";
/** The cluster's defaults, which the form for a new target begins with. */
const DEFAULTS = {
  schedule: "0 3 * * *",
  keepDaily: 7,
  keepWeekly: 4,
  keepMonthly: 6,
  trialDays: 7,
  freezeSeconds: 30,
  timeoutSeconds: 120,
};

/** Scrolls to the end of the dialog when it appears. In a long form, a notice there may be out of sight. */
const inSight = (content) =>
  h("div", { ref: (element) => element.closest("form").scrollIntoView({ block: "end" }) }, content);

/** An error, in which each invalid field has the name that the form gives it. */
function failure(error) {
  const causes = error.status?.details?.causes ?? [];
  const labelOf = (path) => LABELS[path.replace(/^spec\.(settings\.|credentials\.)?/, "")] ?? path;
  const lines = causes.length ? causes.map((each) => `${labelOf(each.field)}: ${each.message}`) : [error.message];
  return notice("error", ...lines.map((line) => h("p", null, sentence(line))));
}

/**
 * A dialog whose button starts a test of the target. `spec()` returns the spec of that BackupTargetAction, and
 * `passed(status)` shows the result. `cancelled` is the message if the dialog is closed during the test.
 */
function askTest({ title, label, fields, spec, passed, cancelled, isReady = () => true }) {
  let isTesting = false;
  const body = () => [
    fields(),
    isTesting &&
      inSight(notice("busy", "The target is being tested from all nodes. If it does not answer, this takes minutes.")),
  ];
  async function action(signal) {
    const wanted = spec();
    isTesting = true;
    const status = await runTest(wanted, signal).finally(() => (isTesting = false));
    if (status) passed(status);
    else toast(cancelled, "warning");
  }
  confirmAction({ title, label, body, action, isReady, failure, showsProgress: true });
}

/** A dialog that stays until it is closed, because a toast is too short for the warnings of a test. */
function showResult(title, { warnings }, ...content) {
  function Result({ close }) {
    return () =>
      h(
        "div",
        { class: "stack dialog-body" },
        h("h2", null, text(title)),
        warnings.map((each) => notice("warning", sentence(each))),
        content,
        h("div", { class: "row end" }, button("Done", { kind: "primary", onclick: close })),
      );
  }
  openDialog(title, Result);
}

function showPassed(title, status) {
  if (status.warnings.length) showResult(title, status);
  else toast(title);
}

/** `isFirst`: whether the cluster has no target yet. */
export const addTargetButton = (isFirst) =>
  mayManageTargets() && button("Add target", { kind: isFirst ? "primary" : undefined, onclick: askTarget });

function askTarget() {
  const values = { name: "", kind: "s3", repeated: "", isStored: false, ...valuesOf(DEFAULTS) };
  let sent = null;
  const fields = () => [
    plainField(values, "name", { placeholder: "offsite" }),
    fieldGroup("Location", locationFields(values), credentialFields(values)),
    fieldGroup("Encryption", newPasswordFields(values)),
    settingsFields(values),
  ];
  function spec() {
    const [name, url] = [required(values, "name"), urlOf(values)];
    if (required(values, "password") !== values.repeated.trim()) throw new Error("The two passwords differ.");
    if (!values.isStored) throw new Error("Store the password outside this cluster, and tick the box that says so.");
    sent = { action: "Add", name, settings: { url, ...settingsOf(values) }, credentials: credentialsOf(values) };
    return sent;
  }
  askTest({
    title: "Add a backup target",
    label: "Test and add",
    fields,
    spec,
    passed: (status) => showAdded(sent, status),
    cancelled: "The test is cancelled. The target is not added, unless it had just passed.",
  });
}

function showAdded({ name, settings, credentials }, status) {
  const secrets = Object.keys(credentials).map((key) => LABELS[key]);
  const empty =
    "It has no backups yet. If you expected some, check the location, and remove this target if it is wrong.";
  showResult(
    `Target ${name} is added`,
    status,
    h("p", null, status.backups ? `It already has ${count(status.backups, "backup")}.` : empty),
    h("p", { class: "strong" }, "Keep these outside the cluster. Without them, nobody can restore anything:"),
    facts([
      [LABELS.url, h("code", null, text(settings.url))],
      ["Credentials", secrets.join(", ")],
    ]),
  );
}

export function changeTargetSettings(target) {
  if (!target.is(TARGET) || !target.may("patch")) return null;
  return { label: "Change settings", icon: "edit", run: () => askSettings(target) };
}

function askSettings(target) {
  const values = valuesOf(target.object.spec);
  const before = settingsOf(values);
  const isLowered = (key) => values[key].trim() !== "" && Number(values[key]) < before[key];
  const deletesMore = () => !values.appendOnly && (before.appendOnly || RETENTION.some(isLowered));
  const body = () => [
    settingsFields(values),
    deletesMore() && notice("warning", "Scheduled backups that these settings do not keep are then deleted for good."),
  ];
  async function action(signal) {
    // Only what was changed is sent, so that a change which somebody else has made meanwhile stays.
    const changes = Object.entries(settingsOf(values)).filter(([key, value]) => value !== before[key]);
    await target.patch({ spec: Object.fromEntries(changes) });
    const saved = `The settings of ${target.name} are saved`;
    if (values.appendOnly === before.appendOnly || !mayManageTargets()) return saved;
    // Only a test shows whether the storage really refuses to delete.
    const status = await runTest({ action: "Test", name: target.name }, signal).catch((error) => {
      throw new Error(`${saved}, but its test has failed: ${error.message}`, { cause: error });
    });
    if (!status) return saved;
    showPassed(saved, status);
  }
  confirmAction({ title: `Change the settings of ${target.name}`, label: "Save", body, action, failure });
}

export function changeTargetCredentials(target) {
  if (!target.is(TARGET) || !mayManageTargets()) return null;
  return { label: "Change credentials", icon: "lock", run: () => askCredentials(target) };
}

function askCredentials({ name, object }) {
  const values = { kind: kindOf(object.spec.url) };
  const fields = () => [
    h("p", null, "Fill in only what changes. The new credentials replace the old ones if they pass the test."),
    credentialFields(values),
    passwordField(values, [
      "This does not change the password of the backups. Add a new one to both repositories with ",
      h("code", null, "restic key add"),
      " first, and store it outside the cluster.",
    ]),
  ];
  askTest({
    title: `Change the credentials of ${name}`,
    label: "Test and save",
    fields,
    spec: () => ({ action: "Test", name, credentials: credentialsOf(values) }),
    passed: (status) => showPassed(`The credentials of ${name} are changed`, status),
    cancelled: "The test is cancelled. The old credentials stay, unless the new ones had just passed.",
    isReady: () => Object.keys(credentialsOf(values)).length > 0,
  });
}

export function testTarget(target) {
  if (!target.is(TARGET) || !mayManageTargets()) return null;
  const { name } = target;
  const run = () =>
    askTest({
      title: `Test the target ${name}`,
      label: "Test",
      fields: () => h("p", null, "All nodes open the target, and h9s looks for new backups of other clusters."),
      spec: () => ({ action: "Test", name }),
      passed: (status) => showPassed(`Target ${name} has passed the test`, status),
      cancelled: "The test goes on. The target's page shows its result.",
    });
  return { label: "Test", icon: "ok", run };
}

/** Deleting only the object would leave the target's password and credentials in the cluster. */
export function removeTarget(target) {
  if (!target.is(TARGET) || !mayManageTargets()) return null;
  return { label: "Remove", icon: "trash", isDangerous: true, run: () => askRemoval(target) };
}

function askRemoval({ name, object }) {
  const confirmation = nameConfirmation(name);
  const body = () => [
    h("p", null, "Its backups are not deleted. They stay at ", h("code", null, text(object.spec.url)), "."),
    notice(
      "warning",
      "No more backups are made there, and the cluster forgets the backup password and the credentials. To restore one of these backups, you need them to add the target again.",
    ),
    confirmation.field(),
  ];
  async function action() {
    await requestRemoval(name);
    navigate(href("/backups"));
    return `Target ${name} is removed. Its backups are still there.`;
  }
  const isReady = confirmation.matches;
  confirmAction({ title: `Remove the target ${name}?`, label: "Remove", danger: true, body, action, isReady });
}
