// Small pieces that all pages use. Each function returns a node.

import { mayRun } from "../cluster/permissions.js";
import { objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { h } from "../core/dom.js";
import { capitalized, dateTime, duration, percent } from "../core/format.js";
import { href, route, setParams } from "../core/router.js";
import { icon } from "./icons.js";

/**
 * A user's text. Its writing direction cannot reorder what stands around it.
 * @param {Child} value
 */
export const text = (value) => h("bdi", null, value);

/** @type {(object: ApiObject, tab?: string) => VNode} */
export const objectLink = (object, tab) => h("a", { href: objectHref(object, tab) }, text(object.metadata.name));

/** `level` is ok, busy, warning, error or idle. Each has its own shape and colour. */
export const status = ({ level, label }) => h("span", { class: ["status", level] }, icon(level), text(label));

/** How long ago a timestamp of the API was, seen from the time that the page shows. */
export function age(time, suffix = "") {
  if (!time) return "–";
  const seconds = (cluster.now() - new Date(time).getTime()) / 1000;
  return h("time", { datetime: new Date(time).toISOString(), title: dateTime(time) }, duration(seconds) + suffix);
}

/** A bar that is filled to `fraction`. Put the figure beside it as text. */
export function meter(fraction, label, level) {
  const filled = Math.min(Math.max(fraction || 0, 0), 1);
  return h(
    "span",
    { class: ["meter", level], role: "img", "aria-label": `${label}: ${percent(fraction || 0)}` },
    h("span", { style: { width: `${filled * 100}%` } }),
  );
}

/**
 * Other props go to the element.
 * @param {Child} label
 * @param {{kind?: "primary" | "danger" | "quiet", icon?: string} & Props} props
 */
export function button(label, { kind, icon: name, ...props } = {}) {
  return h("button", { type: "button", class: ["button", kind], ...props }, name && icon(name), label);
}

export function iconButton(name, label, props) {
  const attributes = { type: "button", class: "button quiet square", "aria-label": label, title: label };
  return h("button", { ...attributes, ...props }, icon(name));
}

export const backToNow = () => button("Back to now", { onclick: () => setParams({ at: null }) });

export const runLink = () =>
  mayRun(route.params.namespace) && h("a", { class: "button primary", href: href("/run") }, "Run an image");

export function pageHeader(title, subtitle, ...actions) {
  return h(
    "header",
    { class: "page-header" },
    h("div", null, h("h1", null, title), subtitle && h("p", { class: "muted" }, subtitle)),
    h("div", { class: "row" }, actions),
  );
}

/**
 * `aside` stands right of the title. `flush`: the content, such as a table, reaches the edges.
 * @param {{title?: Child, aside?: Child, flush?: boolean}} options
 * @param {...Child} children
 */
export function card({ title, aside, flush }, ...children) {
  return h(
    "section",
    { class: ["card", flush && "flush"] },
    title && h("header", null, h("h2", null, title), aside),
    h("div", { class: "card-body" }, children),
  );
}

/** Pairs of term and value. Pairs without a value are left out. */
export function facts(pairs) {
  const given = pairs.filter((pair) => pair && pair[1] != null && pair[1] !== "" && pair[1] !== false);
  return h(
    "dl",
    { class: "facts" },
    given.map(([term, value]) => h("div", { key: term }, h("dt", null, term), h("dd", null, value))),
  );
}

/** Nothing if there are no values. */
export const chips = (values) =>
  values?.length > 0 &&
  h(
    "ul",
    { class: "chips" },
    values.map((value) => h("li", null, text(value))),
  );

/**
 * @param {Level | "info"} level
 * @param {...Child} children
 */
export function notice(level, ...children) {
  const role = level === "error" ? "alert" : "status";
  return h("div", { class: ["notice", level], role }, icon(level), h("div", null, children));
}

/** @param {{icon?: string, title: Child, detail?: Child, action?: Child}} options */
export function emptyState({ icon: name = "search", title, detail, action }) {
  return h(
    "div",
    { class: "empty" },
    icon(name),
    h("p", { class: "strong" }, title),
    detail && h("p", null, detail),
    action,
  );
}

export function errorState(error, action) {
  const isForbidden = error.code === 403;
  const title = isForbidden ? "You may not see this" : "This could not be loaded";
  return emptyState({
    icon: isForbidden ? "lock" : "warning",
    title,
    detail: text(capitalized(error.message)),
    action,
  });
}

/** `what`: a plural, such as "nodes". */
export function forbiddenState(what) {
  return emptyState({
    icon: "lock",
    title: `You may not see ${what}`,
    detail: "An administrator can bind a role to you.",
  });
}

export function loadingState(label = "Loading") {
  return h("div", { class: "skeleton", role: "status", "aria-label": label }, h("div"), h("div"), h("div"));
}

/** The page's filter. Its text is the URL's parameter `q`. */
export function filterInput(label) {
  const oninput = (event) => setParams({ q: event.target.value });
  const props = { type: "search", "aria-label": label, placeholder: label, value: route.params.q, oninput };
  return h(
    "label",
    { class: "filter" },
    icon("search"),
    h("input", { ...props, "data-filter": true, spellcheck: "false" }),
  );
}

/** A choice among a few `[value, label]` pairs. */
export function segmented(label, options, chosen, onchoose) {
  const option = ([value, name]) =>
    h("button", { type: "button", "aria-pressed": value === chosen, onclick: () => onchoose(value) }, name);
  return h("div", { class: "segmented", role: "group", "aria-label": label }, options.map(option));
}

/** A choice among many `[value, label]` pairs. */
export function select(label, options, chosen, onchoose) {
  return h(
    "select",
    { "aria-label": label, value: chosen, onchange: (event) => onchoose(event.target.value) },
    options.map(([value, name]) => h("option", { key: value, value }, name)),
  );
}

/**
 * Links to the parts of a page.
 * @param {string} label
 * @param {{label: string, href: string, isCurrent: boolean}[]} links
 */
export function tabs(label, links) {
  const link = (each) =>
    h("a", { key: each.label, href: each.href, "aria-current": each.isCurrent ? "page" : null }, each.label);
  return h("nav", { class: "tabs", "aria-label": label }, links.map(link));
}

/** A message of the server, with what it has between backticks as code. */
export const withCode = (message) =>
  text(message.split(/`([^`]+)`/).map((part, index) => (index % 2 ? h("code", null, part) : part)));

/** What a diagnosis advises. If that is to read a log, a link to `logsHref` saves the way to a terminal. */
export function nextStep(health, logsHref = "") {
  if (!health.nextStep) return null;
  const label = h("span", { class: "strong" }, "Next step: ");
  const isLog = logsHref && health.suggestsLog;
  const link = isLog && [" ", h("a", { href: logsHref }, "Read the logs")];
  return h("p", { class: "next-step" }, label, withCode(health.nextStep), link);
}
