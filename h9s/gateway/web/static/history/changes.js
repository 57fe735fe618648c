// How one change of an object looks: what was done, by whom, and its fields before and after.

import { hasWords } from "../cluster/filter.js";
import { objectHref } from "../cluster/resources.js";
import { text } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { h, useStyles } from "../core/dom.js";
import { capitalized, count } from "../core/format.js";

await useStyles(new URL("../styles/history.css", import.meta.url));

const ICONS = { created: "plus", deleted: "minus", changed: "edit", replaced: "restart", unchanged: "ok" };
const DERIVED_KINDS = ["Endpoints", "EndpointSlice", "ControllerRevision", "ImagePin", "ImagePull", "StandbyImageSet"];
const FIRST_FIELDS = 4;
const SHORT_VALUE = 60;
const CONTEXT_LINES = 2;

export const isPerson = (author) => /^(admin|user)\/(?!system:)/.test(author);

export const isUser = (author) => /^(admin|user)\//.test(author);

/** Whether the control plane has only computed the object from others. People may write these kinds too. */
export const isDerived = (change, author) => DERIVED_KINDS.includes(change.kind) && !isUser(author);

/** "alice", "scheduler", "node n1". */
export function authorName(author) {
  return author ? author.replace(/^(admin|user|component)\//, "").replace(/^node\//, "node ") : "an unknown author";
}

/** The address of the page of a change's object. */
export function changeHref({ apiVersion, kind, namespace, name }, tab, params) {
  return objectHref({ apiVersion, kind, metadata: { namespace, name } }, tab, params);
}

export const verbMark = (verb) => h("span", { class: ["history-verb", verb] }, icon(ICONS[verb]));

/**
 * "Changed Deployment web in shop". `link`: the name's address, if it is one.
 * @param {Fields} change
 * @param {{verb?: string, link?: string, hasNamespace?: boolean}} options
 */
export function changeTitle(change, { verb = capitalized(change.verb), link, hasNamespace } = {}) {
  return h(
    "span",
    { class: "history-title" },
    `${verb} ${change.kind} `,
    h(link ? "a" : "span", { class: "strong", href: link }, text(change.name)),
    hasNamespace && change.namespace && h("span", { class: "muted" }, " in ", text(change.namespace)),
  );
}

/** The first fields of a change, and the others on demand. */
export function fieldList({ fields = [], moreFields = 0 }, first = FIRST_FIELDS) {
  if (!fields.length) return null;
  const list = (some) => h("dl", { class: "history-fields" }, some.map(field));
  const rest = fields.slice(first);
  const omitted = moreFields > 0 && h("p", { class: "muted small" }, `${count(moreFields, "more field")} not shown`);
  return [
    list(fields.slice(0, first)),
    rest.length > 0
      ? h(
          "details",
          { class: "history-more" },
          h("summary", null, count(rest.length, "more field")),
          list(rest),
          omitted,
        )
      : omitted,
  ];
}

function field({ path, before, after, truncated }) {
  const [old, now] = [valueText(before), valueText(after)];
  const isLong = [old, now].some((value) => value?.length > SHORT_VALUE || value?.includes("\n"));
  return h(
    "div",
    { class: isLong ? "long" : null },
    h("dt", null, text(path)),
    h(
      "dd",
      null,
      isLong ? lines(old, now) : inline(old, now),
      truncated && h("span", { class: "muted" }, "Only the beginning is compared."),
    ),
  );
}

const spoken = (word) => h("span", { class: "visually-hidden" }, `${word} `);

function inline(old, now) {
  const side = (tag, value) => (value === undefined ? h("i", { class: "muted" }, "unset") : h(tag, null, text(value)));
  return [
    side("del", old),
    h("span", { class: "muted", "aria-hidden": true }, "→"),
    spoken("becomes"),
    side("ins", now),
  ];
}

function valueText(value) {
  if (value === undefined || (typeof value === "string" && value !== "")) return value;
  const short = JSON.stringify(value);
  return short.length > SHORT_VALUE ? JSON.stringify(value, null, 2) : short;
}

/** Two long values from the first to the last line that differs, with a little context. */
function lines(before, after) {
  const [old, now] = [before?.split("\n") ?? [], after?.split("\n") ?? []];
  const shorter = Math.min(old.length, now.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === now[head]) head += 1;
  while (head + tail < shorter && old.at(-1 - tail) === now.at(-1 - tail)) tail += 1;
  const block = (tag, word, some) => some.length > 0 && h(tag, null, word && spoken(word), text(some.join("\n")));
  return [
    block("span", "", old.slice(Math.max(head - CONTEXT_LINES, 0), head)),
    block("del", "removed:", old.slice(head, old.length - tail)),
    block("ins", "added:", now.slice(head, now.length - tail)),
    block("span", "", old.slice(old.length - tail).slice(0, CONTEXT_LINES)),
  ];
}

/** Whether each word of `query` occurs in the change or its author. */
export function matches(change, author, query) {
  if (!query) return true;
  const paths = change.fields?.map((each) => each.path) ?? [];
  return hasWords([change.verb, change.kind, change.namespace, change.name, author, ...paths], query);
}
