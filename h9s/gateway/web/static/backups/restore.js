// Restores from a backup. As with `howbectl backup restore`, the cluster makes a plan, and the user confirms it.

import { healthOf } from "../cluster/health.js";
import { may } from "../cluster/permissions.js";
import { RESOURCES, objectHref } from "../cluster/resources.js";
import { STACK_LABEL, cluster } from "../cluster/state.js";
import { button, notice, text } from "../components/basics.js";
import { nameConfirmation, selectField, textField } from "../components/fields.js";
import { confirmAction, toast } from "../components/overlays.js";
import { h, useStyles } from "../core/dom.js";
import { capitalized, dateTime } from "../core/format.js";
import { navigate, route } from "../core/router.js";
import { Target } from "../object/actions/target.js";
import { STACK_KINDS } from "../stacks/api.js";
import { create, sentence } from "../storage/forms.js";
import { isClaim, storedParts } from "./parts.js";
import { stepsOf, wouldReplace } from "./previous-release.js";

await useStyles(new URL("../styles/backups.css", import.meta.url));

const RESTORES = RESOURCES.get("BackupRestore");
// The value is the field of the spec that takes the name.
const SCOPES = [
  ["", "A whole namespace"],
  ["stack", "One stack"],
  ["claimName", "One claim"],
];
const IF_IT_EXISTS = [
  ["", "Stop, and change nothing"],
  ["Keep", "Keep it, and restore only what is missing"],
  ["Replace", "Replace it with what the backup has"],
];
// The types of the steps that a plan shows first, in this order.
const GRAVE_STEPS = ["ReplaceData", "Delete", "Warning", "Replace"];
// In place of the cluster's advice, which names the options of howbectl.
const CHOICES = "Select “Change the choices”, and then replace what exists, keep it, or restore a copy";

export const mayRestore = (backup) =>
  !cluster.isPast &&
  Boolean(backup.status?.snapshot) &&
  !backup.spec.remove &&
  !cluster.isForbidden("BackupRestore") &&
  ["create", "patch", "delete"].every((verb) => may(verb, RESTORES));

export function scopeOf({ namespace, stack, claimName }) {
  if (claimName) return `Claim ${namespace}/${claimName}`;
  if (stack) return `Stack ${stack} in ${namespace}`;
  return namespace ? `Namespace ${namespace}` : "All lost volumes and images";
}

/** The steps of a plan in the cluster's words, with the grave ones first. */
export function stepList(steps) {
  const isGrave = (step) => GRAVE_STEPS.includes(step.type);
  const grave = GRAVE_STEPS.flatMap((type) => steps.filter((step) => step.type === type));
  const ordered = [...grave, ...steps.filter((step) => !isGrave(step))];
  const item = (step) => h("li", { class: isGrave(step) && "backup-grave" }, sentence(step.text));
  return h("ul", { class: "backup-lines", "aria-label": "Steps" }, ordered.map(item));
}

/** The objects that belong to a stack now, as `{stack, namespace}`. */
const stackMembers = () =>
  STACK_KINDS.flatMap((kind) => cluster.all(kind))
    .map(({ metadata }) => ({ stack: metadata.labels?.[STACK_LABEL], namespace: metadata.namespace }))
    .filter((each) => each.stack);

/**
 * The namespace in which a stack runs. If the stack is gone, it is the one that is named after it, as for howbectl.
 * If several namespaces have such a stack, the result is "", because the user has to choose.
 */
function namespaceOfStack(stack) {
  const members = stackMembers().filter((each) => each.stack === stack);
  const namespaces = [...new Set(members.map((each) => each.namespace))];
  if (namespaces.length > 1) return "";
  return (
    namespaces[0] ??
    stack
      .toLowerCase()
      .replace(/[^a-z0-9]/g, "-")
      .replace(/^-+|-+$/g, "")
  );
}

/** Ask what to restore, and then show the plan. `given`: the first values of the form. */
export function askRestore(backup, given = {}) {
  const values = { scope: "", namespace: route.params.namespace ?? "", name: "", existing: "", copyTo: "", ...given };
  const parts = storedParts(backup).filter(isClaim);
  const claims = () => parts.filter((each) => each.namespace === values.namespace.trim()).map((each) => each.name);
  const namespaces = [
    ...parts.map((each) => each.namespace),
    ...cluster.all("Namespace").map((each) => each.metadata.name),
  ];
  const isStack = () => values.scope === "stack";
  const defaultNamespace = () => (isStack() ? namespaceOfStack(values.name.trim()) : "");
  const namespace = () => values.namespace.trim() || defaultNamespace();
  const body = () => [
    h(
      "p",
      null,
      `This backup is from ${dateTime(backup.status.startTime)}. Nothing changes until you have confirmed the plan.`,
    ),
    selectField("What to restore", values, "scope", SCOPES),
    isStack() && textField("Stack", values, "name", { suggestions: stackMembers().map((each) => each.stack) }),
    textField("Namespace", values, "namespace", {
      suggestions: namespaces,
      placeholder: defaultNamespace(),
      hint: isStack() && "This is needed only if the field does not show the stack's namespace.",
    }),
    values.scope === "claimName" && textField("Claim", values, "name", { suggestions: claims() }),
    textField("Restore as a copy in this namespace", values, "copyTo", {
      hint: "This is optional. A copy leaves the original as it is.",
    }),
    selectField("If something exists already", values, "existing", IF_IT_EXISTS),
  ];
  async function action() {
    const spec = {
      backupName: backup.metadata.name,
      namespace: namespace(),
      copyTo: values.copyTo.trim(),
      existing: values.existing,
      ...(values.scope && { [values.scope]: values.name.trim() }),
    };
    showPlan(await create("BackupRestore", { generateName: "restore-" }, spec), () => askRestore(backup, values));
  }
  // An empty namespace or name would widen the restore.
  const isReady = () => Boolean(namespace() && (!values.scope || values.name.trim()));
  confirmAction({ title: `Restore from ${backup.metadata.name}`, label: "Show the plan", body, action, isReady });
}

function showPlan(created, goBack) {
  const { spec } = created;
  const target = new Target(created, RESTORES);
  const current = () => cluster.get("BackupRestore", "", target.name);
  const isPlanned = () => Boolean(current()) && healthOf(current()).label === "Planned";
  const replaces = spec.existing === "Replace";
  const name = nameConfirmation(spec.copyTo ?? spec.claimName ?? spec.stack ?? spec.namespace);
  let isConfirmed = false;

  function content() {
    if (!current()) return notice("warning", "The page does not see this restore. It may have been deleted.");
    const { level, cause } = healthOf(current());
    const conflict = wouldReplace(current().status);
    if (conflict) return notice("error", sentence(`${conflict}. ${CHOICES}. Nothing was restored.`));
    if (level === "error") return notice("error", sentence(cause));
    if (!isPlanned()) return notice("busy", "The cluster is reading the backup to make a plan.");
    const steps = stepsOf(current().status);
    return [
      h("p", null, text(scopeOf(spec)), steps.length ? " will be restored with these steps:" : " needs no changes."),
      steps.length > 0 &&
        h("div", { class: "backup-plan", tabindex: 0, role: "group", "aria-label": "Plan" }, stepList(steps)),
      replaces &&
        notice(
          "error",
          "What is replaced loses all changes since this backup, for good. Pods stop while their volumes are replaced.",
        ),
      replaces && name.field(),
    ];
  }

  // A plan that is not confirmed is deleted with its dialog, so that nobody confirms it when it is out of date.
  function Plan(_, signal) {
    const report = (error) =>
      error.code !== 404 && toast(`The unused plan was not deleted. ${capitalized(error.message)}`, "warning");
    signal.addEventListener("abort", () => isConfirmed || target.delete().catch(report));
    return () =>
      h(
        "div",
        { class: "stack" },
        content(),
        h("div", null, button("Change the choices", { icon: "left", onclick: goBack })),
      );
  }

  async function action() {
    // Deleting a restore cancels it. So it stays even if the answer to this request is lost.
    isConfirmed = true;
    await target.patch({ spec: { confirmed: true } });
    navigate(objectHref(created));
  }
  const isReady = () => isPlanned() && (!replaces || name.matches());
  confirmAction({
    title: `Plan to restore from ${spec.backupName}`,
    label: "Restore",
    danger: replaces,
    body: () => h(Plan),
    action,
    isReady,
  });
}
