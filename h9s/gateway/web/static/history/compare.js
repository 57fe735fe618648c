// What differs between two moments, field by field, and the undo of any of it.

import { button, card, emptyState, errorState, filterInput, loadingState, notice, text } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { perArguments, query } from "../core/async.js";
import { h } from "../core/dom.js";
import { clockTime, count, dateTime, integer } from "../core/format.js";
import { route, setParams } from "../core/router.js";
import { findPoint, listPage, routineFields } from "./api.js";
import { authorName, changeHref, changeTitle, fieldList, isDerived, isUser, matches, verbMark } from "./changes.js";
import { routineToggle, showsRoutine } from "./timeline.js";
import { MAX_OBJECTS, canUndo, confirmUndo } from "./undo.js";

const STEP = 50;
const MAX_ITEMS = 5000;

// What people have written comes before what controllers have made of it.
function rankOf({ change, author }) {
  if (isDerived(change, author)) return 3;
  if (change.controller) return 2;
  return isUser(author) ? 0 : 1;
}

const isSelectable = ({ change, author }) => !isDerived(change, author) && canUndo(change);

async function compare(namespace, from, to, withRoutine, signal) {
  const points = await Promise.all([findPoint(from, signal), findPoint(to, signal)]);
  const [start, end] = points.toSorted((a, b) => a.revision - b.revision);
  const fields = { from: start.revision, to: end.revision, ...routineFields(withRoutine) };
  let [items, token] = [[], ""];
  do {
    const page = await listPage("diffs", namespace, fields, { continue: token, signal });
    [items, token] = [items.concat(page.items), page.metadata.continue];
  } while (token && items.length < MAX_ITEMS);
  if (!withRoutine) items = items.filter((item) => !isDerived(item.change, item.author));
  items.sort((a, b) => rankOf(a) - rankOf(b) || b.revision - a.revision);
  return { start, end, items, isComplete: !token };
}

export function Compare(_, signal) {
  let run = 0;
  const drafts = new Map();
  const comparison = perArguments(signal, (lifetime, namespace, from, to, withRoutine) => ({
    result: query(() => compare(namespace, from, to, withRoutine, lifetime), lifetime),
    selected: new Set(),
    shown: STEP,
  }));
  const chosen = (name) => route.params[name] || (name === "from" ? (route.params.at ?? "10m") : "now");

  function onsubmit(event) {
    event.preventDefault();
    setParams(Object.fromEntries([...drafts].map(([name, value]) => [name, value.trim()])));
    drafts.clear();
    run += 1;
  }

  function moment(name, label, point) {
    const oninput = (event) => drafts.set(name, event.target.value);
    const props = {
      id: `history-${name}`,
      value: drafts.get(name) ?? chosen(name),
      oninput,
      autocomplete: "off",
      spellcheck: "false",
    };
    const when = point?.time ? `${dateTime(point.time)} · ` : "";
    return h(
      "div",
      { class: "field" },
      h("label", { for: props.id }, label),
      h("input", { ...props, "aria-describedby": "history-hint" }),
      h("span", { class: "muted small number" }, point ? `${when}revision ${integer(point.revision)}` : "\u00a0"),
    );
  }

  return ({ namespace }) => {
    const state = comparison(namespace, chosen("from"), chosen("to"), showsRoutine(), run);
    const { value } = state.result;
    const form = h(
      "form",
      { class: "history-moments", onsubmit },
      moment("from", "From", value?.start),
      icon("arrow"),
      moment("to", "To", value?.end),
      button("Compare", { type: "submit" }),
      h(
        "p",
        { id: "history-hint", class: "muted small" },
        "A revision, a time ago such as 10m or 2h, a time such as 2026-11-20T10:00Z, or now.",
      ),
    );
    return h(
      "div",
      { class: "stack" },
      card({}, form),
      h(
        "div",
        { class: "row between" },
        filterInput("Filter differences"),
        routineToggle("Show status, Events, Leases and endpoints"),
      ),
      differences(state, !namespace, () => (run += 1)),
    );
  };
}

function differences(state, hasNamespace, reload) {
  const { value, error } = state.result;
  if (!value) return card({ flush: true }, error ? errorState(error) : loadingState());
  const items = value.items.filter((item) => matches(item.change, item.author, route.params.q));
  if (!items.length) {
    const title = value.items.length ? "No difference matches the filter" : "Nothing differs";
    return card(
      { flush: true },
      emptyState({ icon: "history", title, detail: "What was changed and changed back does not count." }),
    );
  }
  const changes = items.filter((item) => state.selected.has(item)).map((item) => item.change);
  const isReady = changes.length > 0 && changes.length <= MAX_OBJECTS;
  const onclick = () => isReady && confirmUndo(changes, value.start.revision, reload);
  const label = changes.length ? `Undo ${count(changes.length, "object")}…` : "Undo selected…";
  const undoButton = button(label, {
    kind: isReady ? "primary" : undefined,
    icon: "undo",
    "aria-disabled": !isReady,
    onclick,
  });
  const counts = [...Map.groupBy(items, (item) => item.change.verb)].map(
    ([verb, all]) => `${integer(all.length)} ${verb}`,
  );
  const visible = items.slice(0, state.shown);
  return card(
    { title: counts.join(" · "), aside: visible.some(isSelectable) && undoButton, flush: true },
    changes.length > MAX_OBJECTS && notice("warning", `One undo takes at most ${MAX_OBJECTS} objects.`),
    !value.isComplete &&
      notice(
        "info",
        `Only the first ${integer(value.items.length)} objects are shown. Choose a namespace or a shorter time.`,
      ),
    h(
      "ul",
      { class: "history-timeline", "aria-label": "Differences" },
      visible.map((item) => difference(item, state.selected, hasNamespace)),
    ),
    items.length > visible.length &&
      h("div", { class: "history-end" }, button("Show more", { onclick: () => (state.shown += STEP) })),
  );
}

function difference(item, selected, hasNamespace) {
  const { change } = item;
  const onchange = (event) => (event.target.checked ? selected.add(item) : selected.delete(item));
  const box = {
    type: "checkbox",
    "aria-label": `Select ${change.kind} ${change.name}`,
    checked: selected.has(item),
    onchange,
  };
  return h(
    "li",
    { key: `${change.namespace}/${item.metadata.name}`, class: "history-difference" },
    h("span", null, isSelectable(item) && h("input", box)),
    h(
      "div",
      { class: "history-change" },
      verbMark(change.verb),
      h("div", null, changeTitle(change, { link: changeHref(change, "history"), hasNamespace }), fieldList(change, 8)),
    ),
    h(
      "p",
      { class: "history-author muted", title: item.author },
      "last written by ",
      text(authorName(item.author)),
      h("time", { datetime: item.time }, ` at ${clockTime(item.time)}`),
    ),
  );
}
