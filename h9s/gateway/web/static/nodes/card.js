// One node of the map with its pods, and the details of either.

import { NEARLY_FULL, requestsOf } from "../cluster/capacity.js";
import { restartsOf } from "../cluster/containers.js";
import { healthOf } from "../cluster/health.js";
import { objectHref } from "../cluster/resources.js";
import { age, facts, meter, status, text } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { h } from "../core/dom.js";
import { count, integer, percent } from "../core/format.js";
import { href, route } from "../core/router.js";
import { MEASURES, fractionOf, requestedOn, shadeOf } from "./load.js";

const hrefs = new WeakMap();

/** Each level has its icon. Among many pods, one that is well is a plain square, so that the others stand out. */
export const stateMark = (level, isNamed) =>
  h("span", { class: ["nodes-mark", level, isNamed && "nodes-light"] }, (isNamed || level !== "ok") && icon(level));

/** The square is filled as high as its shade; 0 is an empty one. */
export const loadMark = (shade) => h("span", { class: ["nodes-mark", "nodes-load", `nodes-shade-${shade}`] });

/**
 * `view` has `load`, `measure` (undefined: by state), `isNamed`, and `linkProps(cell)`: what the map adds to the
 * link of a cell, where -1 is the head.
 */
export function nodeCard(group, view) {
  const { name, node, pods, hidden } = group;
  const level = node && healthOf(node).level;
  const cells = pods.map((pod, cell) => h("li", { key: pod.metadata.uid }, podLink(pod, view, view.linkProps(cell))));
  if (hidden) cells.push(h("li", { key: "more" }, moreLink(group, view)));
  return h(
    "section",
    { key: name, class: ["card", "nodes-card", !node && "nodes-unknown", level !== "ok" && level] },
    h(
      "header",
      null,
      h(
        "h2",
        { class: "truncate" },
        h("a", { href: groupHref(group), ...view.linkProps(-1) }, name ? text(name) : "Not on a node"),
      ),
      h("span", { class: "muted small number" }, count(pods.length + hidden, "pod")),
      node && status(healthOf(node)),
    ),
    node && meters(view.load.ofNode(node), view.measure),
    cells.length ? h("ul", { class: "nodes-pods" }, cells) : h("p", { class: "nodes-vacant muted small" }, "No pods"),
  );
}

// Making an address takes longer than all else of a pod's cell.
function hrefOf(pod) {
  if (hrefs.get(pod)?.params !== route.params) hrefs.set(pod, { params: route.params, href: objectHref(pod) });
  return hrefs.get(pod).href;
}

const groupHref = ({ name, node }) => (node ? objectHref(node) : href("/pods", { q: name || "pending" }));

function meters(load, chosen) {
  const line = ([measure, { title }]) => {
    const fraction = Math.min(fractionOf(load, measure), 1);
    const level = fraction >= NEARLY_FULL ? "warning" : measure === chosen ? "info" : "idle";
    return [
      h("span", null, title),
      meter(fraction, title, level),
      h("span", { class: "number" }, `${percent(fraction)} ${load.isMeasured ? "used" : "requested"}`),
    ];
  };
  return h("div", { class: "nodes-meters muted" }, [...MEASURES].map(line));
}

function podLink(pod, { load, measure, isNamed }, props) {
  const { name, namespace } = pod.metadata;
  const { level, label } = healthOf(pod);
  const amount = measure && load.ofPod(pod)?.[measure];
  const figure = measure && (amount === undefined ? "Not measured" : MEASURES.get(measure).format(amount));
  const mark = measure ? loadMark(amount ? shadeOf(amount, measure) : 0) : stateMark(level, isNamed);
  const all = { href: hrefOf(pod), class: ["nodes-pod", !measure && level], ...props };
  if (!isNamed) return h("a", { ...all, "aria-label": `${name}, ${figure || label}` }, mark);
  const detail = h(
    "span",
    { class: "truncate muted" },
    h("span", { class: "nodes-state" }, text(figure || label)),
    " · ",
    namespace,
  );
  return h("a", all, mark, h("span", { class: "truncate strong" }, text(name)), detail);
}

function moreLink(group, { isNamed, linkProps }) {
  const label = `${integer(group.hidden)} more`;
  const props = { href: groupHref(group), class: "nodes-pod", title: label, ...linkProps(group.pods.length) };
  return h("a", { ...props, "aria-label": label }, h("span", { class: "nodes-mark" }, icon("plus")), isNamed && label);
}

/** What shows beside a pod or a node that has the pointer or the focus. */
export function details(object, load) {
  const health = healthOf(object);
  return [
    h("p", { class: "strong" }, text(object.metadata.name)),
    status(health),
    health.cause && h("p", { class: "muted" }, text(health.cause)),
    facts([
      ...(object.kind === "Pod" ? podFacts : nodeFacts)(object, load),
      ["Age", age(object.metadata.creationTimestamp)],
    ]),
  ];
}

function podFacts(pod, load) {
  const restarts = restartsOf(pod);
  return [
    ["Namespace", pod.metadata.namespace],
    ["Image", text(pod.spec.containers.map((each) => each.image).join(", "))],
    ["Restarts", restarts > 0 && integer(restarts)],
    ...amountFacts({ used: load.arePodsMeasured && load.ofPod(pod), requested: requestsOf(pod) }),
  ];
}

function nodeFacts(node, load) {
  const { amounts, capacity, isMeasured } = load.ofNode(node);
  return [
    ["Address", node.status?.addresses?.[0] && text(node.status.addresses[0].address)],
    ...amountFacts({ used: isMeasured && amounts, requested: requestedOn(node), "in all": capacity }),
    ["Taints", node.spec?.taints?.length > 0 && text(node.spec.taints.map((each) => each.key).join(", "))],
  ];
}

function amountFacts(amountsByWord) {
  return [...MEASURES].map(([measure, { title, format }]) => {
    const given = Object.entries(amountsByWord).filter(([, amounts]) => amounts?.[measure]);
    return [
      title,
      given.length > 0 && given.map(([word, amounts]) => h("div", null, `${format(amounts[measure])} ${word}`)),
    ];
  });
}
