// The buttons of a stack and of its services. Each dialog shows the result of a dry run before it acts.

import { may } from "../cluster/permissions.js";
import { RESOURCES } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { button, facts, iconButton, loadingState, notice, text } from "../components/basics.js";
import { nameConfirmation } from "../components/fields.js";
import { confirmAction, toast } from "../components/overlays.js";
import { query } from "../core/async.js";
import { h } from "../core/dom.js";
import { capitalized, capitalizedMessage, listed } from "../core/format.js";
import { href, navigate } from "../core/router.js";
import { losesData } from "../object/actions/consequences.js";
import { giveAccessButton } from "../people/form.js";
import { act } from "./api.js";
import { confirmUpdate } from "./progress.js";

const isRestartable = (service) => !service.stopped && service.kind !== "Job";
const CONTROLS = [
  {
    action: "Start",
    icon: "play",
    applies: (service) => service.stopped,
    about: "Each service gets the number of replicas that it had before.",
  },
  {
    action: "Restart",
    icon: "restart",
    applies: isRestartable,
    about: "The pods are replaced by new ones with the same images. Files that are not in a volume are lost.",
  },
  {
    action: "Pull",
    icon: "download",
    applies: isRestartable,
    about:
      "The nodes pull the images again. Services that have a newer image get new pods, and lose the files that " +
      "are not in a volume. The others keep running.",
  },
  {
    action: "Stop",
    icon: "stop",
    applies: (service) => !service.stopped && service.diagnosis.state !== "Completed",
    about: "The pods are deleted, along with any files that are not in a volume. Named volumes and settings are kept.",
  },
];
// A removal reads all of these kinds.
const MEMBER_KINDS = ["Deployment", "Service", "ConfigMap", "Secret"];

const mayAll = (verb, kinds, { metadata: { namespace } }) =>
  !cluster.isPast && kinds.every((kind) => may(verb, RESOURCES.get(kind), { namespace }));

function offered(stack, services) {
  const kinds = services.map((each) => each.kind);
  if (!mayAll("patch", kinds, stack)) return [];
  return CONTROLS.filter(
    ({ action, applies }) => services.some(applies) && (action !== "Pull" || mayAll("create", ["Pod"], stack)),
  );
}

export function stackButtons(stack) {
  const { services } = stack.status;
  return h(
    "div",
    { class: "row", role: "group", "aria-label": "Actions" },
    offered(stack, services).map((each) =>
      button(each.action, { key: each.action, icon: each.icon, onclick: () => control(stack, each) }),
    ),
    giveAccessButton(stack),
    mayAll("delete", MEMBER_KINDS, stack) &&
      button(services.length ? "Remove" : "Delete volumes", {
        key: "remove",
        icon: "trash",
        onclick: () => remove(stack),
      }),
  );
}

export const serviceButtons = (stack, service) =>
  offered(stack, [service]).map((each) =>
    iconButton(each.icon, `${each.action} ${service.name}`, {
      key: each.action,
      onclick: () => control(stack, each, service.name),
    }),
  );

// A dry run is one short request, so it is not cancelled with its dialog.
const dryRun = (stack, spec) =>
  query((signal) => act(stack, spec, { dryRun: true, signal }), AbortSignal.timeout(30_000));

const preview = ({ value, error }, show) =>
  error
    ? notice("error", text(capitalizedMessage(error.message)))
    : value
      ? [show(value), value.warnings.map((each) => notice("warning", text(`${capitalizedMessage(each)}.`)))]
      : loadingState();

/** Show the warnings that the dry run did not have. */
function warnOfNew({ warnings }, planned) {
  for (const each of warnings) if (!planned.warnings.includes(each)) toast(capitalizedMessage(each), "warning");
}

function control(stack, { action, about }, service) {
  const spec = { action, services: service ? [service] : [] };
  const plan = dryRun(stack, spec);
  const confirmation = nameConfirmation(service ?? stack.metadata.name);
  const needsName = () => plan.value?.losingUnnamedVolumes.length > 0;
  const effect = ({ result, changed }) => text(changed ? `Will be ${result}` : capitalized(result));
  // Only the pull itself finds out which images are new.
  const effects = ({ services }) => action !== "Pull" && facts(services.map((each) => [each.name, effect(each)]));
  // Only a pull is an update, which can take long.
  const confirm = action === "Pull" ? confirmUpdate : confirmAction;
  confirm({
    title: service ? `${action} service ${service}?` : `${action} stack ${stack.metadata.name}?`,
    label: action,
    body: () => [h("p", null, about), preview(plan, effects), needsName() && confirmation.field()],
    isReady: () => Boolean(plan.value) && (!needsName() || confirmation.matches()),
    async action(progress) {
      const done = await act(stack, spec, action === "Pull" ? { progress } : {});
      warnOfNew(done, plan.value);
      const groups = [...Map.groupBy(done.services, (each) => each.result)];
      return groups.map(([result, own]) => `${listed(own.map((each) => each.name))}: ${result}.`).join(" ");
    },
  });
}

/** What deleting a claim does to its files. */
function fateOf({ metadata: { namespace }, status }, name) {
  const folder = status.volumes.find((each) => each.name === name)?.folder;
  if (folder) return ["The folder ", text(folder), " stays on its machine."];
  const volume = cluster.get(
    "PersistentVolume",
    "",
    cluster.get("PersistentVolumeClaim", namespace, name)?.spec.volumeName,
  );
  return volume && !losesData(volume)
    ? "The claim is deleted, but its files stay."
    : "Its data is deleted permanently.";
}

function remove(stack) {
  const { name } = stack.metadata;
  const hasServices = stack.status.services.length > 0;
  const plan = dryRun(stack, { action: "Remove" });
  const confirmation = nameConfirmation(name);
  let deletes = !hasServices;
  const needsName = () => Boolean(plan.value) && (deletes || plan.value.losingUnnamedVolumes.length > 0);

  function volumes({ keptVolumes }) {
    if (!keptVolumes.length) return h("p", null, "It has no named volumes.");
    const box = { type: "checkbox", checked: deletes, onchange: (event) => (deletes = event.target.checked) };
    const fate = (each) => (deletes ? fateOf(stack, each) : "Kept for the next deploy.");
    return [
      hasServices && h("label", { class: "row" }, h("input", box), "Also delete its volumes"),
      h("section", { "aria-label": "Volumes" }, facts(keptVolumes.map((each) => [each, fate(each)]))),
      deletes && notice("error", "Deleted data can only be restored from a snapshot or a backup."),
    ];
  }

  const about =
    "Its services, configs and secrets are deleted. " +
    "Unless a volume stays, so are its stored files, its history and its checkpoints.";
  confirmAction({
    title: hasServices ? `Remove stack ${name}?` : `Delete the volumes of stack ${name}?`,
    label: hasServices ? "Remove" : "Delete volumes",
    danger: true,
    body: () => [hasServices && h("p", null, about), preview(plan, volumes), needsName() && confirmation.field()],
    isReady: () => Boolean(plan.value) && (!needsName() || confirmation.matches()),
    async action() {
      // The gateway refuses if the stack has changed since this dialog was opened.
      const { keptVolumes, checksum } = plan.value;
      const done = await act(stack, {
        action: "Remove",
        deleteVolumes: deletes ? keptVolumes : [],
        ifChecksum: checksum,
      });
      warnOfNew(done, plan.value);
      navigate(href("/stacks"));
      return `Removed stack ${name}${done.keptVolumes.length ? ". Its named volumes were kept." : ""}`;
    },
  });
}
