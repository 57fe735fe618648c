// The overview's answer to whether the cluster survives the loss of any one machine.

import { may } from "../cluster/permissions.js";
import { OWN_API, RESOURCES } from "../cluster/resources.js";
import { cluster, memoized } from "../cluster/state.js";
import { card, status, text } from "../components/basics.js";
import { request } from "../core/api.js";
import { perArguments, query, sleep } from "../core/async.js";
import { h } from "../core/dom.js";
import { count } from "../core/format.js";

const LEVELS = { Outage: "error", Degraded: "warning", Notice: "ok" };
/** A plan takes a server's processor, so it waits until the page has loaded and the nodes have settled. */
const [DELAY_MS, POLL_MS] = [1500, 30_000];
const MOST_FINDINGS = 50;

const isUsable = (node) =>
  !node.spec?.unschedulable && node.status?.conditions?.some((each) => each.type === "Ready" && each.status === "True");
const usableNodes = memoized(["Node"], () => cluster.list("Node").filter(isUsable).length);

function line({ node, severity, object, message, advice }) {
  const subject = object && `${object.kind} ${object.name}${object.namespace && ` in ${object.namespace}`} `;
  return h(
    "li",
    null,
    status({ level: severity === "Notice" ? "idle" : LEVELS[severity], label: `Without ${node}` }),
    h("div", null, h("div", null, text(subject), text(message)), h("div", { class: "muted" }, text(advice))),
  );
}

function answer({ severity, verdict, notes, losses }) {
  const all = losses.flatMap(({ nodes, findings }) => findings.map((each) => ({ ...each, node: nodes[0] })));
  const findings = Object.keys(LEVELS).flatMap((level) => all.filter((each) => each.severity === level));
  return [
    status({ level: LEVELS[severity], label: verdict }),
    notes.map((note) => h("p", { class: "muted small" }, note)),
    findings.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, count(findings.length, "consequence", "consequences")),
        h("ul", { class: "overview-problems" }, findings.slice(0, MOST_FINDINGS).map(line)),
        findings.length > MOST_FINDINGS && h("p", { class: "muted small" }, "howbectl plan --any-node shows all."),
      ),
  ];
}

/** Returns a function that gives the card; nothing in the past, or for a user who may not list nodes. */
export function survivalCard(signal) {
  const load = async (own) => {
    await sleep(DELAY_MS, own);
    return request(`${OWN_API}/plans/any-node`, { signal: own });
  };
  const planFor = perArguments(signal, (own, isShown) => isShown && query(load, own, { every: POLL_MS }));
  return () => {
    const plan = planFor(!cluster.isPast && may("list", RESOURCES.get("Node")), usableNodes());
    if (!plan) return null;
    const waiting = { level: "idle", label: plan.error ? `No answer: ${plan.error.message}` : "Trying each machine" };
    const content = plan.error || !plan.value ? status(waiting) : answer(plan.value.status);
    return card({ title: "If a machine is lost" }, h("div", { class: "overview-survival" }, content));
  };
}
