// The first tab of an object: what matters for its kind, its tree, its latest events and its details.

import { conditionsOf } from "../cluster/health/verdict.js";
import { WORKLOAD_KINDS, podSpecOf } from "../cluster/relations.js";
import { objectHref, resourceOf } from "../cluster/resources.js";
import { age, card, chips, facts, text } from "../components/basics.js";
import { lazy } from "../components/lazy.js";
import { h } from "../core/dom.js";
import { dateTime } from "../core/format.js";
import { pairsOf } from "../lists/wording.js";
import { eventsBelow, eventsTable } from "./events.js";
import * as cards from "./summary/cards.js";
import { containersCard } from "./summary/containers.js";
import { factsOf } from "./summary/facts.js";
import { otherCards } from "./summary/other.js";
import { Values } from "./summary/values.js";
import { Tree, hasTree } from "./tree.js";

const Traffic = lazy(() => import("./traffic.js"));
const LATEST_EVENTS = 5;
const MAX_ANNOTATION = 300;
const BOOKKEEPING = /^deployment\.kubernetes\.io\/|\/last-applied-configuration$/;

// By kind: the cards above the tree.
const LEADING = new Map([
  ...WORKLOAD_KINDS.map((kind) => [kind, ({ object }) => [cards.rollout(object)]]),
  ["Job", ({ object }) => [cards.completions(object)]],
  ["Service", (props) => [h(Traffic, props)]],
  ["Ingress", (props) => [h(Traffic, props)]],
  ["Node", ({ object }) => [cards.requests(object), cards.podsOnNode(object)]],
  ["Namespace", ({ object }) => cards.content(object)],
  ["ResourceQuota", ({ object }) => [cards.quota(object)]],
  ["ConfigMap", (props) => [h(Values, props), cards.users(props.object)]],
  ["Secret", (props) => [h(Values, props), cards.users(props.object)]],
  ["ServiceAccount", ({ object }) => [cards.users(object)]],
  ["PersistentVolumeClaim", ({ object }) => [cards.users(object)]],
  ...["Pod", "CronJob", "PersistentVolume", "StorageClass", "HorizontalPodAutoscaler", "PodDisruptionBudget"].map(
    (kind) => [kind, () => []],
  ),
]);

function latestEvents(object) {
  const events = eventsBelow(object);
  const aside =
    events.length > LATEST_EVENTS && h("a", { class: "link small", href: objectHref(object, "events") }, "All events");
  return (
    events.length > 0 &&
    card({ title: "Latest events", aside, flush: true }, eventsTable(object, events.slice(0, LATEST_EVENTS)))
  );
}

function details(object) {
  const { creationTimestamp: created, finalizers } = object.metadata;
  const common = [
    ["Created", created && [age(created, " ago"), h("p", { class: "muted small" }, dateTime(created))]],
    ["Finalizers", finalizers?.length > 0 && chips(finalizers)],
  ];
  return card({ title: "Details" }, facts([...factsOf(object), ...common]));
}

function conditions(object) {
  const item = ({ type, status, reason, message, lastTransitionTime: since }) =>
    h(
      "li",
      null,
      h(
        "p",
        { class: "summary-condition" },
        text(type),
        h("span", { class: "strong" }, text(String(status))),
        h("span", { class: "muted" }, Date.parse(since) ? age(since) : ""),
      ),
      (message || reason) && h("p", { class: "muted small" }, text(String(message || reason))),
    );
  const found = conditionsOf(object).slice(0, 30);
  return found.length > 0 && card({ title: "Conditions" }, h("ul", { class: "summary-list" }, found.map(item)));
}

function labels({ metadata }) {
  const pairs = pairsOf(metadata.labels);
  return pairs.length > 0 && card({ title: "Labels" }, chips(pairs));
}

function annotations({ metadata }) {
  const entries = Object.entries(metadata.annotations ?? {}).filter(([key]) => !BOOKKEEPING.test(key));
  const cut = (value) => (value.length > MAX_ANNOTATION ? `${value.slice(0, MAX_ANNOTATION)}…` : value);
  const item = ([key, value]) =>
    h("li", null, h("p", { class: "muted small" }, text(key)), h("p", null, text(cut(value))));
  return entries.length > 0 && card({ title: "Annotations" }, h("ul", { class: "summary-list" }, entries.map(item)));
}

export default function Summary() {
  return ({ object, resource }) => {
    const kind = resourceOf(object)?.kind;
    const main = [
      h("div", { class: "stack summary-leading" }, LEADING.get(kind)?.({ object, resource }) ?? otherCards(object)),
      hasTree(object) && h(Tree, { object }),
      kind && podSpecOf(object) && containersCard(object),
      latestEvents(object),
    ];
    const side = [details(object), conditions(object), labels(object), annotations(object)];
    return h(
      "div",
      { class: "summary" },
      h("div", { class: "stack summary-main" }, main),
      h("div", { class: "stack summary-side" }, side),
    );
  };
}
