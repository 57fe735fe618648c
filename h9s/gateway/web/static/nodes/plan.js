// The dialog that shows the gateway's plan of a drain, a reboot or a drill, and asks before it starts.

import { OWN_API } from "../cluster/resources.js";
import { notice, status, text, withCode } from "../components/basics.js";
import { nameConfirmation } from "../components/fields.js";
import { confirmAction } from "../components/overlays.js";
import { send } from "../core/api.js";
import { query } from "../core/async.js";
import { h, useStyles } from "../core/dom.js";
import { count } from "../core/format.js";
import { findingText, levelOf } from "../overview/findings.js";

await useStyles(new URL("../styles/maintenance.css", import.meta.url));

/** By the option that accepts the risk: what happens, and the flag that messages of the server name. */
const RISKS = {
  deleteEmptyDirData: ["The data in the emptyDir volumes of these pods is deleted", "--delete-emptydir-data"],
  force: ["These pods have no controller, so they are deleted and not recreated", "--force"],
  allowLastCopy: ["These claims have no other usable copy, so their pods stop", "--allow-last-copy"],
};

/** A checkbox that sets `choices[name]`. */
export function checkbox(choices, name, ...label) {
  const onchange = (event) => (choices[name] = event.target.checked);
  return h(
    "label",
    { class: "maintenance-choice" },
    h("input", { type: "checkbox", checked: choices[name], onchange }),
    h("span", null, label),
  );
}

const nameList = (names) =>
  h(
    "ul",
    { class: "maintenance-names" },
    names.map((name) => h("li", null, text(name))),
  );

function consequences({ losses, evicted, notes }, heading) {
  const line = (finding) =>
    h(
      "li",
      null,
      status({ level: levelOf(finding), label: findingText(finding) }),
      finding.advice && h("p", { class: "muted small" }, withCode(finding.advice)),
    );
  const machine = ({ nodes, findings }) =>
    h(
      "section",
      null,
      h("h3", null, text(heading(nodes[0]))),
      findings.length ? h("ul", null, findings.map(line)) : status({ level: "ok", label: "Nothing stops or pauses." }),
    );
  return h(
    "div",
    { class: "maintenance-plan" },
    losses.map(machine),
    evicted.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, count(evicted.length, "pod is", "pods are"), " evicted"),
        nameList(evicted),
      ),
    notes.map((note) => h("p", { class: "muted small" }, withCode(note))),
  );
}

/**
 * `choices` collects the options that the user ticks, for `action` to send. With `choices.ifRequired`, a machine may
 * be skipped, so its refusals are only warnings. Before anything is lost, the user must type `name`.
 * @param {object} options
 * @param {string} options.plan The name of the Plan.
 * @param {string} options.title
 * @param {string} options.label
 * @param {string} options.name
 * @param {Fields} options.choices
 * @param {() => Child} options.intro
 * @param {(machine: string) => string} options.heading
 * @param {() => unknown} options.action
 * @param {boolean} [options.isOutage] It has no options that accept risks, and always needs the name.
 * @param {boolean} [options.isPlanOptional] It may start although no plan could be made.
 */
export function confirmWithPlan(options) {
  const { title, label, name, choices, action, isOutage } = options;
  const confirmation = nameConfirmation(name);
  let [plan, closed] = [null, null];
  const risks = () => Object.entries(plan.value?.atRisk ?? {}).filter(([, names]) => names.length);
  const isRefused = () => plan.value?.refusals?.length > 0 && !(choices.ifRequired && plan.value.losses.length);
  const needsName = () => isOutage || choices.deleteEmptyDirData || choices.force;

  function isReady() {
    if (!plan?.value) return Boolean(plan?.error && options.isPlanOptional);
    const isAccepted = isOutage || choices.ifRequired || risks().every(([option]) => choices[option]);
    return !isRefused() && isAccepted && (!needsName() || confirmation.matches());
  }

  function risk([option, names]) {
    const [consequence, flag] = RISKS[option];
    const consent = !isOutage && checkbox(choices, option, "Allow this (", h("code", null, flag), ")");
    return notice("warning", h("p", null, `${consequence}:`), nameList(names), consent);
  }

  function outcome({ value, error }) {
    if (error)
      return notice(options.isPlanOptional ? "warning" : "error", "No plan could be made: ", withCode(error.message));
    if (!value) return h("p", { role: "status" }, status({ level: "busy", label: "Making a plan" }));
    return [
      value.refusals?.map((each) => notice(isRefused() ? "error" : "warning", "Refused: ", withCode(each))),
      value.losses.length > 0 && consequences(value, options.heading),
      !isRefused() && [risks().map(risk), needsName() && confirmation.field()],
    ];
  }

  // The plans of 50 machines take longer than `request` waits.
  const load = async (signal) =>
    (await (await send(`${OWN_API}/plans/${encodeURIComponent(options.plan)}`, { signal })).json()).status;

  // The user has agreed to lose what the dialog listed, not what has arrived while it was open.
  async function act() {
    if (choices.deleteEmptyDirData || choices.force) {
      const seen = risks().flatMap(([, names]) => names);
      plan.value = await load(closed).catch((error) => {
        throw closed.aborted ? new Error("Cancelled. Nothing was started.") : error;
      });
      if (risks().some(([, names]) => names.some((each) => !seen.includes(each))))
        throw new Error("More pods are affected than before. Check the list again.");
      if (!isReady()) throw new Error("The plan or your choices have changed. Check them again.");
    }
    return action();
  }

  function Body(_, signal) {
    [plan, closed] = [query(load, signal), signal];
    return () => h("div", { class: "stack" }, options.intro(), outcome(plan));
  }

  confirmAction({ title, label, danger: true, body: () => h(Body), action: act, isReady });
}
