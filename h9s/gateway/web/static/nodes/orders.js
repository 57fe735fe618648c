// Reboots and drills. The page writes a Maintenance, which the cluster carries out, and shows its status.
// It also shows and stops the upgrades that `h9s upgrade --all` has started.

import { may } from "../cluster/permissions.js";
import { apiPath } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { age, button, card, facts, notice, select, status, text, withCode } from "../components/basics.js";
import { confirmAction } from "../components/overlays.js";
import { Table } from "../components/table.js";
import { request } from "../core/api.js";
import { h } from "../core/dom.js";
import { capitalized, listed } from "../core/format.js";
import { href, navigate, route } from "../core/router.js";
import { FIELD_MANAGER } from "../object/actions/target.js";
import { ORDERS, awayText, levelOfOrder, queryOrders } from "../overview/drill.js";
import { levelOf, titleOf } from "../overview/findings.js";
import { checkbox, confirmWithPlan } from "./plan.js";

const POLL_MS = 2000;
/** An order that no server has accepted within this time never runs. */
const ANSWER_MS = 60_000;
/** For this long, the last result stays above the map. */
const RECENT_MS = 3_600_000;
const DURATIONS = [
  ["20", "20 seconds"],
  ["60", "1 minute"],
  ["180", "3 minutes"],
  ["300", "5 minutes"],
];
/** The label of the machines that are done, by the action. A drill has only one machine. */
const DONE = { Reboot: "Rebooted", Upgrade: "Upgraded" };

/** Only a user with all rights may write a Maintenance. */
const mayOrder = () => !cluster.isPast && may("*", { group: "*", plural: "*" });

async function order(spec) {
  const metadata = { generateName: `${spec.action.toLowerCase()}-` };
  const body = { apiVersion: ORDERS.apiVersion, kind: ORDERS.kind, metadata, spec };
  const made = await request(apiPath(ORDERS), { method: "POST", query: { fieldManager: FIELD_MANAGER }, body });
  navigate(href("/nodes", { maintenance: made.metadata.name }));
}

/** Without a name, it asks about all machines. */
function askToReboot(name) {
  const choices = {};
  const steps = name
    ? "The machine is drained, rebooted and uncordoned."
    : "One machine at a time is drained, rebooted and uncordoned. If one does not come back, the others are left alone.";
  confirmWithPlan({
    plan: name ? `reboot-${name}` : "reboot",
    title: `Reboot ${name ?? "all machines"}?`,
    label: "Reboot",
    name: name ?? "all machines",
    choices,
    intro: () => [
      h("p", null, steps, " The cluster does this itself, so you can close the page."),
      h("p", null, "Whatever you allow in this dialog also applies to pods that start before their machine reboots."),
      h(
        "div",
        null,
        checkbox(choices, "ifRequired", "Reboot only if required, for example by a new kernel"),
        checkbox(
          choices,
          "ignoreUnready",
          "Do not wait for unhealthy workloads (",
          h("code", null, "--ignore-unready"),
          ")",
        ),
      ),
    ],
    heading: (machine) => (choices.ifRequired ? `If ${machine} has to reboot` : `While ${machine} reboots`),
    action: () => order({ action: "Reboot", machines: name ? [name] : [], ...choices }),
  });
}

function askToDrill(name) {
  let seconds = "60";
  const duration = () => select("Duration", DURATIONS, seconds, (chosen) => (seconds = chosen));
  confirmWithPlan({
    plan: `drill-${name}`,
    title: `Cut ${name} off in a drill?`,
    label: "Start the drill",
    name,
    choices: {},
    isOutage: true,
    intro: () => [
      h(
        "p",
        null,
        "A drill is a real outage. The machine is cut off from the cluster and its clients, and h9s measures what ",
        "happens to your applications. SSH stays open, and the network returns by itself.",
      ),
      h("label", { class: "field" }, "Duration", duration()),
    ],
    heading: () => `While ${name} is cut off`,
    action: () => order({ action: "Drill", machines: [name], cutSeconds: Number(seconds) }),
  });
}

/** The actions of a node. */
export const reboot = (target) =>
  target.is("Node") && mayOrder() ? { label: "Reboot", icon: "restart", run: () => askToReboot(target.name) } : null;
export const drill = (target) =>
  target.is("Node") && mayOrder() ? { label: "Drill", icon: "bolt", run: () => askToDrill(target.name) } : null;

export const rebootAllButton = () =>
  mayOrder() && button("Reboot machines", { icon: "restart", onclick: () => askToReboot() });

const isActive = ({ status: state }) => !state?.phase || state.phase === "Running";
const changedAt = ({ metadata, status: state }) => Date.parse(state?.since ?? metadata.creationTimestamp);

function askToCancel({ metadata: { name }, spec }) {
  const what = spec.action.toLowerCase();
  const patch = { type: "application/merge-patch+json", body: { spec: { cancelled: true } } };
  const away = spec.action === "Upgrade" ? "restarting with the new version" : "rebooting or cut off";
  confirmAction({
    title: `Stop the ${what}?`,
    label: `Stop the ${what}`,
    body: () => h("p", null, `A machine that is ${away} comes back first. No other machine is touched.`),
    action: () =>
      request(apiPath(ORDERS, "", name), { method: "PATCH", ...patch, query: { fieldManager: FIELD_MANAGER } }),
  });
}

function stateOf(each) {
  const { phase, step, message } = each.status ?? {};
  if (phase) {
    const level = levelOfOrder(each);
    return { level, label: level === "warning" ? "Not as planned" : (isActive(each) && step) || phase, message };
  }
  return Date.now() - changedAt(each) > ANSWER_MS
    ? { level: "error", label: "Expired", message: "No server has accepted it. Run `h9s doctor` on the servers." }
    : { level: "busy", label: "Pending", message: "Waiting for a server to accept it." };
}

const resultName = (each) => [
  text(titleOf(each)),
  each.difference && h("p", null, status({ level: "warning", label: capitalized(each.difference) })),
];
const RESULT_COLUMNS = [
  { title: "Object", class: "wide", cell: resultName },
  { title: "Planned", cell: (each) => text(each.planned) },
  { title: "Observed", cell: (each) => text(each.observed || "Unknown") },
  { title: "Down for", class: "number", cell: (each) => (each.observed ? awayText(each) : "–") },
  { title: "Measured by", class: "wide muted", cell: (each) => text(each.method) },
];

function orderCard(each) {
  const { metadata, spec, status: { done = [], remaining = [], predictions = [], results = [] } = {} } = each;
  const [state, doneLabel] = [stateOf(each), DONE[spec.action]];
  const stop = spec.cancelled ? "Stopping" : mayOrder() && button("Stop", { onclick: () => askToCancel(each) });
  const aside = isActive(each) ? stop : h("span", { class: "muted" }, age(changedAt(each), " ago"));
  const expected = (it) => it.machine === remaining[0] && it.severity !== "Notice";
  const names = (machines) => machines.length > 0 && text(machines.join(", "));
  return h(
    "div",
    { key: metadata.uid, class: "maintenance-order" },
    card(
      { title: text(`${spec.action} of ${listed(spec.machines ?? []) || "all machines"}`), aside, flush: true },
      h(
        "div",
        { class: "maintenance-plan" },
        h("div", { role: "status" }, status(state), h("p", null, withCode(state.message ?? ""))),
        doneLabel &&
          done.length + remaining.length > 0 &&
          facts([
            ["Wheel", spec.wheel && text(spec.wheel.file)],
            [doneLabel, names(done)],
            [isActive(each) ? "Remaining" : "Not finished", names(remaining)],
          ]),
        isActive(each) && predictions.filter(expected).map((it) => notice(levelOf(it), "Expected: ", text(it.message))),
      ),
      results.length > 0 &&
        h(Table, { label: `Results of ${metadata.name}`, rows: results, columns: RESULT_COLUMNS, rowKey: titleOf }),
    ),
  );
}

/** Returns a function that gives `current`, the cards of running and recent orders, and `earlier`, the others. */
export function orderCards(signal) {
  const orders = queryOrders(signal, POLL_MS);
  return () => {
    const { value, error } = orders(route.params.maintenance) ?? {};
    const all = (value?.items ?? []).toSorted((one, other) => changedAt(other) - changedAt(one));
    const isCurrent = (each, index) =>
      isActive(each) ||
      each.metadata.name === route.params.maintenance ||
      (index === 0 && Date.now() - changedAt(each) < RECENT_MS);
    const earlier = all.filter((each, index) => !isCurrent(each, index));
    const stale = "The progress cannot be read at the moment, but the cluster continues. ";
    return {
      current: [
        error && all.some(isActive) && notice("warning", stale, text(capitalized(error.message))),
        all.filter(isCurrent).map(orderCard),
      ],
      earlier:
        earlier.length > 0 &&
        h(
          "details",
          { class: "maintenance-earlier" },
          h("summary", null, `Earlier reboots, drills and upgrades (${earlier.length})`),
          h("div", { class: "stack" }, earlier.map(orderCard)),
        ),
    };
  };
}
