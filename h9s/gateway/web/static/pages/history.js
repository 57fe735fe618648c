// What was changed in the cluster and by whom, and what differs between two moments.

import {
  button,
  card,
  emptyState,
  filterInput,
  forbiddenState,
  loadingState,
  pageHeader,
  segmented,
  tabs,
  text,
} from "../components/basics.js";
import { perArguments } from "../core/async.js";
import { h } from "../core/dom.js";
import { href, route, setParams } from "../core/router.js";
import { historyNamespace, routineFields } from "../history/api.js";
import { changeHref, changeTitle, isDerived, isPerson, isUser, matches } from "../history/changes.js";
import { Compare } from "../history/compare.js";
import { Feed } from "../history/feed.js";
import { Timeline, routineToggle, showsRoutine } from "../history/timeline.js";
import { MAX_OBJECTS, canUndo, confirmUndo } from "../history/undo.js";

const AUTHORS = [
  ["", "By anyone"],
  ["people", "By people"],
];

export default function History() {
  return () => {
    const namespace = historyNamespace();
    const isComparing = route.segments[1] === "compare";
    const links = [
      { label: "Changes", href: href("/history"), isCurrent: !isComparing },
      { label: "Compare", href: href("/history/compare"), isCurrent: isComparing },
    ];
    const where = namespace ? ["the namespace ", text(namespace)] : "the cluster";
    return h(
      "div",
      { class: "stack" },
      pageHeader("History", ["Every change of ", where, ", with its author."]),
      tabs("History", links),
      namespace === undefined && loadingState(),
      namespace === null && card({}, forbiddenState("the history")),
      typeof namespace === "string" && h(isComparing ? Compare : Changes, { namespace }),
    );
  };
}

function Changes(_, signal) {
  const feedOf = perArguments(
    signal,
    (lifetime, namespace, isShown) => new Feed(namespace, routineFields(isShown), lifetime),
  );
  let filtered = { inputs: [], items: [] };

  function itemsOf(...inputs) {
    const [all, by, query, withRoutine] = inputs;
    if (inputs.some((value, index) => value !== filtered.inputs[index])) {
      const isShown = (change, author) => (withRoutine || !isDerived(change, author)) && matches(change, author, query);
      const items = (all ?? [])
        .filter((item) => by !== "people" || isPerson(item.author))
        .map((item) => ({ ...item, changes: item.changes.filter((each) => isShown(each, item.author)) }));
      filtered = { inputs, items: items.filter((item) => item.changes.length) };
    }
    return filtered.items;
  }

  return ({ namespace }) => {
    const { by = "", q } = route.params;
    const feed = feedOf(namespace, showsRoutine());
    const title = (change) => changeTitle(change, { link: changeHref(change, "history"), hasNamespace: !namespace });
    const empty = emptyState({
      icon: "history",
      title: q || by ? "No change matches the filter" : "Nothing has changed yet",
    });
    return h(
      "div",
      { class: "stack" },
      h(
        "div",
        { class: "row between" },
        h(
          "div",
          { class: "row history-filters" },
          filterInput("Filter changes"),
          segmented("Authors", AUTHORS, by, (value) => setParams({ by: value })),
        ),
        routineToggle("Show status, Events, Leases and endpoints"),
      ),
      card(
        { flush: true },
        h(Timeline, { feed, items: itemsOf(feed.items, by, q, showsRoutine()), title, actions, empty }),
      ),
    );
  };
}

function actions({ revision, author, changes }) {
  const [first] = changes;
  // The revision that deleted an object no longer has it.
  const at = first.verb === "deleted" ? revision - 1 : revision;
  // The control plane and the nodes would only do it again.
  const undoable = isUser(author) && changes.length <= MAX_OBJECTS ? changes.filter(canUndo) : [];
  const onclick = () => confirmUndo(undoable, revision - 1);
  return [
    undoable.length > 0 && button("Undo…", { kind: "quiet", "aria-label": `Undo revision ${revision}`, onclick }),
    h(
      "a",
      { class: "button quiet", href: changeHref(first, null, { at }), "aria-label": `View revision ${at}` },
      "View",
    ),
  ];
}
