// The History tab: each change of one object, and the way back to any of its states.

import { objectHref } from "../cluster/resources.js";
import { button, card, emptyState, forbiddenState, loadingState } from "../components/basics.js";
import { perArguments } from "../core/async.js";
import { h } from "../core/dom.js";
import { capitalized } from "../core/format.js";
import { kindName, mayReadHistory } from "../history/api.js";
import { Feed } from "../history/feed.js";
import { Timeline, routineToggle, showsRoutine } from "../history/timeline.js";
import { confirmUndo, mayRestore } from "../history/undo.js";

const EMPTY = {
  icon: "history",
  title: "No changes",
  detail: "It has not been changed for as long as the history reaches back.",
};
const title = (change) => h("span", { class: "history-title strong" }, capitalized(change.verb));

export default function ObjectHistory(_, signal) {
  const feedOf = perArguments(signal, (lifetime, namespace, fields) => new Feed(namespace, fields, lifetime));

  return ({ object }) => {
    const { namespace = "", name } = object.metadata;
    const isAllowed = mayReadHistory(namespace);
    if (!isAllowed) return card({}, isAllowed === false ? forbiddenState("the history") : loadingState());
    const feed = feedOf(namespace, { kind: kindName(object.apiVersion, object.kind), name, status: showsRoutine() });
    const items = feed.items ?? [];
    const actions = (item) => actionsOf(object, item, items[0]);
    return card(
      { title: "Changes", aside: routineToggle("Show status"), flush: true },
      h(Timeline, { feed, items, title, actions, empty: emptyState(EMPTY) }),
    );
  };
}

function actionsOf(object, item, newest) {
  const [change] = item.changes;
  const isGone = newest.changes[0].verb === "deleted";
  const isRestorable = mayRestore({ ...change, verb: isGone ? "deleted" : "changed" });
  const restore = (label, name, revision) =>
    button(label, { kind: "quiet", "aria-label": name, onclick: () => confirmUndo([change], revision) });
  // The revision that deleted an object no longer has it.
  const at = change.verb === "deleted" ? item.revision - 1 : item.revision;
  const canUndo = item === newest && change.verb !== "created";
  return [
    isRestorable && canUndo && restore("Undo…", `Undo revision ${item.revision}`, item.revision - 1),
    isRestorable && item !== newest && change.verb !== "deleted" && restore("Restore…", `Restore revision ${at}`, at),
    h(
      "a",
      { class: "button quiet", href: objectHref(object, null, { at }), "aria-label": `View revision ${at}` },
      "View",
    ),
  ];
}
