// The overview's answer to whether the cluster survives the loss of any one machine.

import { may } from "../cluster/permissions.js";
import { OWN_API, RESOURCES, objectHref } from "../cluster/resources.js";
import { cluster, memoized } from "../cluster/state.js";
import { card, status, text, withCode } from "../components/basics.js";
import { request } from "../core/api.js";
import { perArguments, query, sleep } from "../core/async.js";
import { h } from "../core/dom.js";
import { count } from "../core/format.js";
import { href } from "../core/router.js";
import { findingText, levelOf, titleOf } from "./findings.js";

const LEVELS = { Outage: "error", Degraded: "warning", Notice: "ok" };
/** A plan takes a server's processor, so it waits until the page has loaded and the nodes have settled. */
const [DELAY_MS, POLL_MS] = [1500, 30_000];
const [MOST_FINDINGS, MOST_MACHINES, MOST_NAMES] = [50, 5, 8];
const CONCERNS = {
  Outage: "Losing one machine would cause an outage.",
  Degraded: "Losing one machine would leave some workloads short of pods.",
};

const isUsable = (node) =>
  !node.spec?.unschedulable && node.status?.conditions?.some((each) => each.type === "Ready" && each.status === "True");
const usableNodes = memoized(["Node"], () => cluster.list("Node").filter(isUsable).length);

function line(finding) {
  const advice = h("div", { class: "muted" }, withCode(finding.advice));
  return h(
    "li",
    null,
    status({ level: levelOf(finding), label: `Without ${finding.node}` }),
    h("div", null, h("div", null, text(findingText(finding))), advice),
  );
}

/** A link to the stack that an object belongs to, or else to the object. */
function subjectOf({ group, kind, namespace, name }) {
  const isFollowed = RESOURCES.get(kind)?.group === (group ?? "");
  const stack = isFollowed && cluster.get(kind, namespace, name)?.metadata.labels?.["h9s.io/stack"];
  const reference = { kind, apiVersion: group ? `${group}/v1` : "v1", metadata: { namespace, name } };
  return {
    title: titleOf(stack ? { kind: "Stack", namespace, name: stack } : { kind, namespace, name }),
    href: stack ? href(`/stacks/${namespace}/${encodeURIComponent(stack)}`) : objectHref(reference),
  };
}

/** Names what has findings of one severity. Those about the whole cluster have only their message. */
function affected(findings, severity, label) {
  const chosen = findings.filter((each) => each.severity === severity);
  const subjects = chosen.filter((each) => each.object).map((each) => subjectOf(each.object));
  const distinct = [...new Map(subjects.map((each) => [each.title, each])).values()];
  const links = distinct
    .slice(0, MOST_NAMES)
    .map((each, index) => [index > 0 && ", ", h("a", { href: each.href }, text(each.title))]);
  const more = distinct.length > MOST_NAMES && ` and ${distinct.length - MOST_NAMES} more`;
  return [
    chosen.filter((each) => !each.object).map((each) => h("p", null, text(findingText(each)))),
    links.length > 0 && h("p", null, label, links, more),
  ];
}

function machineLine({ nodes, findings }) {
  const names = [affected(findings, "Outage", "Would stop: "), affected(findings, "Degraded", "Would lack pods: ")];
  return h("li", null, status({ level: levelOf(findings[0]), label: `Without ${nodes[0]}` }), h("div", null, names));
}

function answer({ severity, verdict, notes, losses }) {
  const all = losses.flatMap(({ nodes, findings }) => findings.map((each) => ({ ...each, node: nodes[0] })));
  const findings = Object.keys(LEVELS).flatMap((level) => all.filter((each) => each.severity === level));
  // The findings of a machine begin with the worst.
  const harmful = Object.keys(CONCERNS).flatMap((level) => losses.filter((it) => it.findings[0]?.severity === level));
  return [
    status({ level: LEVELS[severity], label: verdict }),
    harmful.length > 0 &&
      h(
        "ul",
        { class: "overview-problems", "aria-label": "What would be affected" },
        harmful.slice(0, MOST_MACHINES).map(machineLine),
      ),
    harmful.length > MOST_MACHINES && h("p", null, `And ${count(harmful.length - MOST_MACHINES, "more machine")}.`),
    notes.map((note) => h("p", { class: "muted small" }, withCode(note))),
    findings.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, `Details and what to do (${findings.length})`),
        h("ul", { class: "overview-problems" }, findings.slice(0, MOST_FINDINGS).map(line)),
        findings.length > MOST_FINDINGS &&
          h("p", { class: "muted small" }, withCode("Run `howbectl plan --any-node` to see all of them.")),
      ),
  ];
}

/** Returns a function that gives the overview's card; null in the past, or for a user who may not list nodes. */
export function survivalCard(signal) {
  const load = async (own) => {
    await sleep(DELAY_MS, own);
    return request(`${OWN_API}/plans/any-node`, { signal: own });
  };
  const planFor = perArguments(signal, (own, isShown) => isShown && query(load, own, { every: POLL_MS }));
  return () => {
    const plan = planFor(!cluster.isPast && may("list", RESOURCES.get("Node")), usableNodes());
    if (!plan) return null;
    const waiting = { level: "idle", label: plan.error ? `No answer: ${plan.error.message}` : "Checking each machine" };
    const content = plan.error || !plan.value ? status(waiting) : answer(plan.value.status);
    return {
      view: card({ title: "If a machine is lost" }, h("div", { class: "overview-survival" }, content)),
      concern: !plan.error && CONCERNS[plan.value?.status.severity],
      isChecking: !plan.error && !plan.value,
    };
  };
}
