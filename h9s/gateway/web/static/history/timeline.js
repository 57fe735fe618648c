// Revisions as a timeline, newest first: for the History page and an object's History tab.

import { cluster } from "../cluster/state.js";
import { button, errorState, loadingState, notice, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { capitalized, clockTime, count, dateTime, integer } from "../core/format.js";
import { route, setParams } from "../core/router.js";
import { authorName, fieldList, verbMark } from "./changes.js";

const STEP = 40;
// The gateway's pages may be empty. So many are read without being asked for.
const AUTOMATIC_PAGES = 10;
const FIRST_CHANGES = 5;
const DAY = new Intl.DateTimeFormat(undefined, { dateStyle: "full" });

/**
 * `feed`: a Feed. `items`: those of its revisions to show. `title(change, item)` and `actions(item)` return nodes.
 * `empty` shows if there are none.
 */
export function Timeline() {
  let [shown, pages, known] = [STEP, AUTOMATIC_PAGES, null];
  const expanded = new Set();

  function entry(item, { title, actions }) {
    const changes = expanded.has(item.revision) ? item.changes : item.changes.slice(0, FIRST_CHANGES);
    const hidden = item.changes.length - changes.length;
    const change = (each) =>
      h("div", { class: "history-change" }, verbMark(each.verb), h("div", null, title(each, item), fieldList(each)));
    return h(
      "li",
      { key: item.revision, class: "history-entry" },
      h(
        "p",
        { class: "history-when" },
        h("time", { datetime: item.time, title: dateTime(item.time) }, clockTime(item.time)),
        h("span", { class: "muted small number" }, `revision ${integer(item.revision)}`),
      ),
      h(
        "div",
        { class: "history-changes" },
        changes.map(change),
        hidden > 0 &&
          button(`Show ${count(hidden, "more object")}`, { kind: "quiet", onclick: () => expanded.add(item.revision) }),
      ),
      h("p", { class: "history-author muted", title: item.author }, "by ", text(authorName(item.author))),
      h("div", { class: "history-actions" }, actions(item)),
    );
  }

  return (props) => {
    const { feed, items, empty } = props;
    if (feed !== known) [shown, pages, known] = [STEP, AUTOMATIC_PAGES, feed];
    if (!feed.items) return feed.error ? errorState(feed.error) : loadingState();
    if (items.length < shown && feed.pages < pages && !feed.error) feed.loadOlder();
    if (!items.length && !feed.hasOlder) return empty;
    if (!items.length && feed.isLoadingOlder && !feed.error) return loadingState();
    const older = () => ([shown, pages] = [Math.min(shown, items.length) + STEP, feed.pages + AUTOMATIC_PAGES]);
    const rows = items
      .slice(0, shown)
      .flatMap((item, index) => [...dividers(item, items[index - 1]), entry(item, props)]);
    return h(
      "div",
      { class: "history-timeline" },
      feed.error && notice("warning", text(capitalized(feed.error.message))),
      h("ol", { "aria-label": "Revisions" }, rows),
      h(
        "div",
        { class: "history-end muted" },
        !items.length && "None of the recent revisions matches.",
        items.length > shown || feed.hasOlder
          ? button("Show older", { onclick: older, "aria-disabled": feed.isLoadingOlder })
          : "The history has nothing older.",
      ),
    );
  };
}

const days = new WeakMap();

function dayOf(item) {
  if (!days.has(item)) days.set(item, DAY.format(new Date(item.time)));
  return days.get(item);
}

function dividers(item, newer) {
  const at = cluster.isPast ? Number(route.params.at) : 0;
  const isShownMoment = item.revision <= at && !(newer?.revision <= at);
  const isNewDay = dayOf(item) !== (newer ? dayOf(newer) : DAY.format(new Date()));
  return [
    isShownMoment &&
      h("li", { key: "at", class: "history-divider shown" }, `You are looking at revision ${integer(at)}`),
    isNewDay && h("li", { key: `day ${item.revision}`, class: "history-divider" }, dayOf(item)),
  ].filter(Boolean);
}

export const showsRoutine = () => route.params.routine === "true";

/** The checkbox for what changes all the time. It is the URL's parameter `routine`. */
export function routineToggle(label) {
  const onchange = (event) => setParams({ routine: event.target.checked ? "true" : null });
  return h(
    "label",
    { class: "history-toggle" },
    h("input", { type: "checkbox", checked: showsRoutine(), onchange }),
    label,
  );
}
