// The events of an object and of what it owns.

import { matching } from "../cluster/filter.js";
import { resourceOf } from "../cluster/resources.js";
import { cluster, memoized, withDependents } from "../cluster/state.js";
import { latestFirst } from "../cluster/status.js";
import { card, emptyState, filterInput, forbiddenState } from "../components/basics.js";
import { Table } from "../components/table.js";
import { h } from "../core/dom.js";
import { route } from "../core/router.js";
import { eventColumns, eventText } from "../lists/columns.js";

/** The events of an object and of all below it, the latest first. A namespace has those of its content. */
export const eventsBelow = memoized(["Event", "ReplicaSet", "Job"], (object) => {
  if (resourceOf(object)?.kind === "Namespace") {
    return latestFirst(cluster.all("Event").filter((event) => event.metadata.namespace === object.metadata.name));
  }
  const uids = new Set(withDependents(object).map((each) => each.metadata.uid));
  // An earlier object of the same name had its own. One that is gone is known only by its name.
  const named = cluster.eventsOf(object).filter(({ involvedObject }) => !involvedObject.uid || !object.metadata.uid);
  const byUid = cluster
    .all("Event")
    .filter(({ involvedObject }) => involvedObject?.uid && uids.has(involvedObject.uid));
  return latestFirst(named.concat(byUid));
});

/** A table of `events`, which says what each is about unless all are about `object`. */
export function eventsTable(object, events, empty) {
  const namesObject = events.some(({ involvedObject }) => involvedObject?.kind !== object.kind);
  const columns = eventColumns(namesObject).filter((column) => column?.title !== "Namespace");
  return h(Table, { label: "Events", rows: events, columns, empty });
}

export default function Events() {
  const found = memoized([], (events, query) => matching(events, query, eventText));
  return ({ object }) => {
    if (cluster.isForbidden("Event")) return card({}, forbiddenState("events"));
    const events = eventsBelow(object);
    if (!events.length)
      return card(
        {},
        emptyState({
          icon: "events",
          title: "No events",
          detail: "Nothing has happened lately. Old events are deleted.",
        }),
      );
    return h(
      "div",
      { class: "stack" },
      h("div", { class: "row list-toolbar" }, filterInput("Filter events")),
      card(
        { flush: true },
        eventsTable(object, found(events, route.params.q), emptyState({ title: "Nothing matches" })),
      ),
    );
  };
}
